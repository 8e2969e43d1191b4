//! A guard keeps its slot of `max_concurrent`, and lends it to its inner calls.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use breaker_client::{CallReport, Client, Connector, Options};
use breaker_tests::harness::{Agent, PATIENCE, flush, policy};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The names of the guards, from the outermost.
const SHAPES: [&[&str]; 6] = [
    &["db", "db"],
    &["db", "db", "db"],
    &["db", "db/a"],
    &["db/a", "db"],
    &["db", "db/a", "db/a"],
    &["db", "db", "db/a"],
];

/// Returns a client that knows the limit of one call.
async fn start(has_agent: bool) -> (Agent, Client) {
    let mut agent =
        Agent::alone(&policy("max_concurrent: 1, failure_threshold: off, failure_criteria: {error_rate: off}"));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    for name in ["db", "db/a"] {
        // A call that cannot wait would reserve the slot against those that can.
        client.clone().with_wait(PATIENCE).acquire(name).await.unwrap().success();
        flush(&client).await;
    }
    if !has_agent {
        agent.kill();
        client.flush_timeout(PATIENCE).await.expect_err("there is no agent");
    }
    (agent, client)
}

/// Runs `work` inside guards, which must all allow it.
async fn within(client: &Client, names: &[&str], work: impl Future<Output = ()>) {
    let work = async {
        work.await;
        Ok::<(), ()>(())
    };
    let middle = async {
        let Some(name) = names.get(1) else { return work.await };
        client.call(name, work, |_| CallReport::success()).await.map_err(drop)
    };
    client
        .call(names[0], middle, |_| CallReport::success())
        .await
        .unwrap_or_else(|error| panic!("{names:?}: {error:?}"));
}

async fn is_free(client: &Client, name: &str) -> bool {
    // The page then shows all reports.
    client.flush_timeout(PATIENCE).await.ok();
    let service = client.service(name);
    tokio::spawn(async move { service.acquire().await.is_ok() }).await.unwrap()
}

#[tokio::test]
async fn the_slot_stays_taken_between_inner_calls() {
    for has_agent in [true, false] {
        let (_agent, client) = start(has_agent).await;
        for names in SHAPES {
            let (inner, outer) = names.split_last().unwrap();
            let transaction = async {
                for report in [CallReport::failure("connect"), CallReport::success(), CallReport::success()] {
                    client.call(inner, ready(Ok::<(), ()>(())), |_| report).await.expect("it borrows the slot");
                    assert!(!is_free(&client, names[0]).await, "{names:?}, agent: {has_agent}");
                }
            };
            within(&client, outer, transaction).await;
            assert!(is_free(&client, names[0]).await, "{names:?}, agent: {has_agent}");
        }
    }
}

#[tokio::test]
async fn waiting_inner_calls_take_turns_while_other_guards_wait() {
    for has_agent in [true, false] {
        let (_agent, client) = start(has_agent).await;
        for names in SHAPES {
            let (inner, outer) = names.split_last().unwrap();
            let request = |(client, connection): (Client, Arc<Semaphore>)| async move {
                let query = || async {
                    let _connection =
                        connection.try_acquire().unwrap_or_else(|_| panic!("{names:?}, agent: {has_agent}"));
                    tokio::time::sleep(Duration::from_millis(5)).await;
                };
                let call = || Box::pin(within(&client, std::slice::from_ref(inner), query()));
                let fan_out = async {
                    tokio::join!(call(), call(), call(), call(), call());
                    call().await;
                };
                within(&client, outer, Box::pin(fan_out)).await;
            };
            let shared = (client.clone().with_wait(PATIENCE), Arc::new(Semaphore::new(1)));
            std::iter::repeat_n(shared, 3).map(request).collect::<JoinSet<()>>().join_all().await;
        }
    }
}

#[tokio::test]
async fn no_call_is_honoured_beside_the_borrower_of_the_slot() {
    for has_agent in [true, false] {
        let (_agent, client) = start(has_agent).await;
        let patient = client.clone().with_wait(PATIENCE);
        let transaction = async {
            let first = client.acquire("db").await.unwrap();
            let second = patient.acquire("db");
            let (second, ()) = tokio::join!(second, async { first.success() });
            client.acquire("db").await.expect_err("the slot is lent");
            second.unwrap().failure("connect");
            client.acquire("db").await.expect("a rollback").success();
        };
        within(&client, &["db"], transaction).await;
    }
}

#[tokio::test]
async fn a_cancelled_guard_leaves_its_slot_to_a_running_borrower() {
    for has_agent in [true, false] {
        let (_agent, client) = start(has_agent).await;
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let transaction = async {
            client.acquire("db").await.unwrap().failure("connect");
            sender.send(client.acquire("db").await.unwrap()).unwrap();
            pending::<()>().await;
        };
        let borrower = tokio::select! {
            () = within(&client, &["db"], transaction) => unreachable!("it never ends"),
            borrower = receiver => borrower.unwrap(),
        };
        assert!(!is_free(&client, "db").await);
        borrower.success();
        assert!(is_free(&client, "db").await);
    }
}
