//! The client library against a real agent: calls guarded, the agent lost and found again.

use std::time::Duration;

use breaker_agent::core::name::ServiceName;
use breaker_client::testing::FakeAgent;
use breaker_client::wire::{CallReport, State};
use breaker_client::{CallError, Client, Connector, Options, Standing};
use breaker_tests::harness::{Agent, LONG_WINDOW, PATIENCE, Patience, counting_policy, eventually, flush, policy};

use crate::clock::StoppedClock;
use crate::scenarios::agent_loss;

fn client(agent: &Agent) -> Client {
    // Without the agent's page, which `page` tries.
    let options = Options { seed: 7, use_page: false, ..Options::with_deadline(PATIENCE) };
    Client::connect_with(Connector::path(&agent.socket()), &options)
}

fn classify(ended: &Result<u32, &'static str>) -> CallReport {
    match ended {
        Ok(_) => CallReport::success(),
        Err(kind) => CallReport::failure(*kind),
    }
}

async fn call(client: &Client, ends: Result<u32, &'static str>) -> Result<u32, CallError<&'static str>> {
    client.call("demo", async move { ends }, classify).await
}

#[tokio::test]
async fn calls_are_counted_as_they_end_and_rejected_when_open() {
    let agent = Agent::alone(&counting_policy("failure_threshold: 3, recovery_timeout: 1m, timeout: 50ms"));
    let client = client(&agent);
    assert_eq!(call(&client, Ok(42)).await, Ok(42));
    assert_eq!(call(&client, Err("connect")).await, Err(CallError::Failed("connect")));
    let never = client.call("demo", std::future::pending::<Result<u32, &str>>(), classify).await;
    assert_eq!(never, Err(CallError::Timeout(Duration::from_millis(50))), "the policy's own timeout");
    let window = eventually("the reports to arrive", || async {
        let window = agent.service("demo").window;
        (window.total == 3).then_some(window)
    });
    let window = window.await;
    assert_eq!((window.failed, window.timeouts, window.consecutive_failures), (2, 1, 2), "{window:?}");

    assert!(call(&client, Err("http_503")).await.is_err());
    let rejected = eventually("the breaker to open", || async {
        match call(&client, Ok(1)).await {
            Err(CallError::Rejected(rejected)) => Some(rejected),
            _ => None,
        }
    });
    let rejected = rejected.await;
    let why = rejected.rejection().expect("the agent itself rejected it");
    assert_eq!((why.state, why.reason.code.as_str()), (State::Open, "consecutive_failures"));
    assert!(rejected.retry_after().is_some_and(|wait| wait <= Duration::from_secs(60)));
    assert!(client.counters().rejected >= 1 && client.counters().unguarded == 0, "{:?}", client.counters());
}

#[tokio::test]
async fn a_permit_dropped_or_lost_with_its_process_counts_nowhere() {
    let agent = Agent::alone(&counting_policy("failure_threshold: 1"));
    let client = client(&agent);
    let permit = client.acquire("demo").await.expect("allowed");
    assert_eq!(permit.standing(), &Standing::Allowed);
    drop(permit);
    let kept = client.acquire("demo").await.expect("allowed");
    let mut other = agent.connect();
    other
        .send(breaker_client::wire::Request::Acquire {
            service: "demo".to_owned(),
            timeout_us: None,
            hold: breaker_client::wire::Hold::Connection,
            pick: breaker_client::wire::Pick::Agent,
        })
        .expect("it is sent");
    other.receive().expect("it is answered");
    drop(other);
    eventually("all but one permit to be back", || async { (agent.service("demo").in_flight == 1).then_some(()) })
        .await;
    kept.success();
    eventually("the report", || async { (agent.service("demo").window.total == 1).then_some(()) }).await;
    assert_eq!(agent.counter("permits_out"), 0);
}

#[test]
fn an_agent_killed_and_back_again_costs_no_call() {
    agent_loss::an_agent_killed_and_back_again_costs_no_call();
}

#[test]
fn an_agent_that_does_not_answer_costs_the_deadline_and_no_more() {
    agent_loss::an_agent_that_does_not_answer_costs_the_deadline_and_no_more();
}

#[tokio::test]
async fn a_blip_while_the_agent_is_away_does_not_trip_it_on_return() {
    let mut agent = Agent::alone(&policy(LONG_WINDOW));
    agent.kill();
    // The client keeps outcomes only for some seconds.
    let (_clock, client) = (StoppedClock::new(), client(&agent));
    for result in [vec![Err("connect"); 90], vec![Ok(1); 30]].concat() {
        assert_eq!(call(&client, result).await.is_ok(), result.is_ok());
    }
    client.acquire("an invalid name").await.expect("unguarded").success();
    assert_eq!(client.counters().reports_lost, 90);
    agent.start_again();
    flush(&client).await;
    let status = agent.service("demo");
    assert_eq!((status.state, status.window.total, status.window.failed), (State::Closed, 30, 0));
}

#[tokio::test]
async fn an_ignored_database_error_counts_only_if_it_is_listed() {
    let agent = Agent::alone(&counting_policy("exceptions: [sql_40001]"));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let fail = async |state| client.acquire("db").await.expect("closed").report(CallReport::of_sqlstate(state, ""));
    let patience = Patience::new("calls that the page decides");
    while client.counters().by_page < 20 {
        patience.check();
        fail("23505").await;
    }
    fail("40001").await;
    flush(&client).await;
    assert_eq!(agent.service("db").window.failed, 1);
}

#[tokio::test]
async fn a_bad_classifier_affects_only_its_call() {
    let agent = Agent::alone(&counting_policy("max_concurrent: 1"));
    let client = client(&agent);
    let service = client.service("demo");
    let panicking =
        async move { service.call(async { Ok::<(), ()>(()) }, |_| panic!("a bug in the classifier")).await };
    assert!(tokio::spawn(panicking).await.expect_err("the caller sees the panic").is_panic());
    for kind in ["", "a\tb\n", "\u{1f}", "ö".repeat(9_000).leak()] {
        assert_eq!(call(&client, Err(kind)).await, Err(CallError::Failed(kind)));
    }
    eventually("the four failures", || async { (agent.service("demo").window.failed == 4).then_some(()) }).await;
}

#[tokio::test]
async fn the_fake_rejects_the_names_that_the_agent_rejects() {
    let (fake, long) = (FakeAgent::new(), "a".repeat(201));
    let client = fake.client();
    let plain = ["", "GET /users", "/api", "api/", "http://pay", "pay*", "a/b/c/d", "a/b/c/d/e", &long, &long[1..]];
    let unicode = [
        "größe",
        "pay\u{200b}",
        "ö\u{200b}",
        "a\u{200d}b",
        "a\u{2800}",
        "a\u{fdd0}",
        "\u{2764}\u{fe0f}",
        "1\u{fe0f}\u{20e3}",
    ];
    for name in plain.into_iter().chain(unicode) {
        let is_invalid = ServiceName::parse(name).is_err();
        let permit = client.acquire(name).await.expect("it is not open");
        let says_why = matches!(permit.standing(), Standing::Unguarded(why) if why.to_string().contains("not a valid"));
        let panics = std::panic::catch_unwind(|| fake.open_after(name, 1)).is_err();
        assert_eq!((says_why, panics), (is_invalid, is_invalid), "{name:?}");
    }
}
