//! Waiting calls when the agent or the client stops.

use std::time::Duration;

use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::{Agent, PATIENCE, flush, policy};
use tokio::task::JoinSet;

fn forced_open() -> Agent {
    let agent = Agent::alone(&policy(""));
    agent.ctl(&["force-open", "pay"]).well();
    agent
}

/// Starts waiting calls, of which each returns whether it was allowed.
async fn queue(client: &Client, calls: usize) -> JoinSet<bool> {
    let service = client.service("pay").with_wait(Duration::from_secs(3_600));
    let mut waiters = JoinSet::new();
    let (begun, mut all_begun) = tokio::sync::mpsc::channel::<()>(1);
    for (service, begun) in std::iter::repeat_n((service, begun), calls) {
        waiters.spawn(async move {
            drop(begun);
            service.acquire().await.is_ok()
        });
    }
    all_begun.recv().await;
    flush(client).await;
    waiters
}

#[tokio::test]
async fn stopping_the_background_task_rejects_all_waiting_calls() {
    let agent = forced_open();
    let (client, task) = Client::unspawned(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let task = tokio::spawn(task);
    let waiters = queue(&client, 300).await;
    task.abort();
    assert!(!tokio::time::timeout(PATIENCE, waiters.join_all()).await.unwrap().contains(&true));
}

#[tokio::test]
async fn a_waiting_call_reconnects_however_long_the_backoff_has_grown() {
    let mut agent = Agent::alone(&policy(""));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    agent.kill();
    for _ in 0..10 {
        client.flush_timeout(PATIENCE).await.expect_err("there is no agent");
    }
    agent.start_again();
    agent.ctl(&["force-open", "pay"]).well();
    tokio::time::sleep(Duration::from_millis(100)).await;
    client.with_wait(Duration::from_millis(1)).acquire("pay").await.expect_err("the agent decides");
}
