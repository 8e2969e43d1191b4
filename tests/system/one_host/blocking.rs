//! Fallbacks, retries, states, events and the local breaker of the blocking client. The conformance suite has the async one.

use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use breaker_client::blocking::{Client, Service};
use breaker_client::fallback::Answer;
use breaker_client::testing::FakeAgent;
use breaker_client::{BreakerEvent, CallError, CallReport, Connector, LocalBreaker, Options, RetryPolicy, State};
use breaker_tests::harness::{Agent, PATIENCE, policy, wait_for};

fn connect(agent: &Agent, options: &Options) -> Client {
    Client::connect_with(Connector::path(&agent.socket()), options).expect("a thread starts")
}

fn classify(result: &Result<u32, ()>) -> CallReport {
    result.map_or_else(|()| CallReport::failure("connect"), |_| CallReport::success())
}

#[test]
fn fallbacks_and_the_local_breaker_outlast_the_agent() {
    let mut agent = Agent::alone(&policy("fallback: {strategy: cached_response, max_age: 10m}"));
    let client = connect(&agent, &Options::with_deadline(PATIENCE))
        .with_local_breaker(LocalBreaker::new(2, Duration::from_secs(600)));
    let pay = client.service("pay");
    let guarded = pay.with_fallback().or_policy(size_of_val).or_services(&["spare"]).or_degraded(|| Some(3));
    assert_eq!(guarded.call("a", |_| Ok(1), classify), Ok(Answer::Fresh(1)));
    agent.kill();
    wait_for("the local breaker to open", || {
        assert!(matches!(guarded.call("a", |_| Err(()), classify), Ok(Answer::Cached(1, _))));
        pay.state().filter(|state| *state == State::Open)
    });
    assert_eq!(pay.acquire().unwrap_err().rejection().unwrap().reason.code, "local_breaker");
    let nested = |service: &Service| service.call(|| Ok(2), classify).map_err(drop);
    assert_eq!(guarded.call("b", nested, classify), Ok(Answer::Alternative(2, "spare".to_owned())));
    assert_eq!(guarded.call("b", |_| Err(()), classify), Ok(Answer::Degraded(3)));
}

#[test]
fn a_retry_waits_as_the_service_asks_or_is_not_made() {
    let pay = FakeAgent::new().blocking_client().unwrap().service("pay");
    for (wait, expected) in [(Duration::from_millis(100), 3), (Duration::from_millis(1_001), 1)] {
        let mut attempts = Vec::new();
        let call = || {
            attempts.push(Instant::now());
            Err::<(), _>(7)
        };
        let result =
            pay.call_with_retry(RetryPolicy::default(), call, |_| CallReport::failure("busy").retry_after(wait));
        assert_eq!((result, attempts.len()), (Err(CallError::Failed(7)), expected));
        assert!(attempts.windows(2).all(|pair| pair[1] - pair[0] >= wait));
    }
}

#[test]
fn a_listener_can_use_the_client_and_gets_rejections_on_the_callers_thread() {
    let fake = FakeAgent::new();
    let client = fake.blocking_client().unwrap();
    let (pay, (record, events), caller) = (client.service("pay"), channel(), thread::current().id());
    let inner = pay.clone();
    let listener = move |event: BreakerEvent<'_>| {
        assert!(inner.acquire().is_err() && inner.state() == Some(State::Open));
        record.send((matches!(event, BreakerEvent::Rejected { .. }), thread::current().id() == caller)).unwrap();
    };
    client.set_listener(listener).unwrap();
    assert_eq!(pay.state(), Some(State::Closed));
    fake.open_breaker("pay");
    assert_eq!(events.recv_timeout(PATIENCE), Ok((false, false)));
    assert!(pay.acquire().is_err());
    client.remove_listener();
    assert_eq!(events.iter().collect::<Vec<_>>(), [(true, true)]);
}

#[test]
fn the_state_is_the_same_without_shared_memory() {
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "pay"]).well();
    agent.ctl(&["disable", "search"]).well();
    for use_page in [true, false] {
        let client = connect(&agent, &Options { use_page, ..Options::with_deadline(PATIENCE) });
        let states = ["pay/a", "search", "größe/a", "a b*"].map(|name| client.service(name).state());
        assert_eq!(states, [Some(State::ForcedOpen), Some(State::Disabled), Some(State::Closed), None]);
    }
}
