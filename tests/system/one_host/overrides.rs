//! What an operator can do to a service.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, counting_policy, policy};

#[test]
fn json_command_is_applied_only_if_all_its_fields_are_known() {
    let agent = Agent::alone("");
    let send = |fields: &str| {
        let (mut stream, mut answer) = (UnixStream::connect(agent.socket()).unwrap(), Vec::new());
        stream.write_all(b"BRKD\x01\x80\x01\x80").unwrap();
        writeln!(stream, r#"{{"command": "override", "service": "pay", "scope": "host", {fields}}}"#).unwrap();
        stream.read_to_end(&mut answer).unwrap();
        serde_json::from_slice::<serde_json::Value>(&answer[8..]).unwrap()
    };
    assert_eq!(send(r#""action": "force_open""#)["Ok"]["applied"], 1);
    assert_eq!(send(r#""action": "force_close", "zone": "a""#)["Err"]["code"], "invalid_argument");
    assert_eq!(agent.service("pay").state, State::ForcedOpen);
}

#[test]
fn forced_open_rejects_says_why_and_ends_in_half_open() {
    let agent = Agent::alone(&policy("recovery_timeout: 1m"));
    agent.ctl(&["force-open", "demo", "--for", "1h", "--reason", "deploy of shop"]).well();
    let held = agent.service("demo");
    let operator = held.operator.expect("an operator did it");
    assert_eq!((held.state, operator.reason.as_deref()), (State::ForcedOpen, Some("deploy of shop")));
    assert_eq!(operator.uid, rustix::process::geteuid().as_raw());
    assert!(operator.ends_in_ms.is_some_and(|ms| (3_000_000..=3_600_000).contains(&ms)), "{operator:?}");
    let rejected = agent.ctl(&["check", "demo"]);
    assert_eq!(rejected.code, 10);
    let why = format!("set by an operator (uid {}: deploy of shop)", operator.uid);
    assert!(rejected.out.starts_with(&format!("rejected: demo is forced-open: {why}; retry after")), "{rejected:?}");
    assert_eq!(agent.ctl(&["run", "demo", "--", "true"]).code, 75);
    assert!(agent.ctl(&["status", "demo"]).well().out.contains("deploy of shop"));

    agent.end_open("demo");
    for _ in 0..3 {
        assert_eq!(agent.ctl(&["run", "demo", "--", "true"]).code, 0);
    }
    assert_eq!(agent.service("demo").state, State::Closed);
}

#[test]
fn disabled_lets_all_through_and_records_nothing() {
    let agent = Agent::alone(&policy("failure_threshold: 2"));
    agent.ctl(&["disable", "demo"]).well();
    for _ in 0..5 {
        assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
    }
    let held = agent.service("demo");
    assert_eq!((held.state, held.window.total, held.rejected), (State::Disabled, 0, 0), "{held:?}");
    assert_eq!(held.operator.expect("an operator did it").ends_in_ms, None);
    agent.ctl(&["reset", "demo"]).well();
    assert_eq!(agent.service("demo").state, State::Closed);
}

/// What an operator says of a path holds for that path, whatever becomes of the service above it.
#[test]
fn a_disabled_path_lets_all_through_though_its_parent_is_open() {
    let agent = Agent::alone(&policy("failure_threshold: 2, recovery_timeout: 1m"));
    agent.ctl(&["disable", "shop/refunds"]).well();
    for _ in 0..5 {
        assert_eq!(agent.ctl(&["run", "shop/refunds", "--", "false"]).code, 1);
    }
    assert_eq!(agent.service("shop").window.total, 0, "nothing of it is recorded");
    for _ in 0..2 {
        assert_eq!(agent.ctl(&["run", "shop", "--", "false"]).code, 1);
    }
    let sibling = agent.ctl(&["run", "shop/orders", "--", "true"]);
    assert!(sibling.code == 75 && sibling.err.contains("rejected: parent shop is open"), "{sibling:?}");
    assert_eq!(agent.ctl(&["check", "shop/refunds"]).code, 0);
    assert_eq!(agent.ctl(&["run", "shop/refunds", "--", "false"]).code, 1);
    agent.ctl(&["force-open", "shop"]).well();
    assert_eq!(agent.ctl(&["run", "shop/refunds", "--", "true"]).code, 75, "the override rejects all paths below it");
}

#[test]
fn metrics_only_records_and_never_rejects() {
    let agent = Agent::alone(&counting_policy("failure_threshold: 2"));
    agent.ctl(&["metrics-only", "demo", "--for", "1h"]).well();
    for _ in 0..5 {
        assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
    }
    let held = agent.service("demo");
    assert_eq!((held.state, held.window.failed, held.rejected), (State::MetricsOnly, 5, 0), "{held:?}");
    assert!(agent.counter("conditions_exceeded") >= 1);
    agent.ctl(&["force-close", "demo"]).well();
    let closed = agent.service("demo");
    assert_eq!((closed.state, closed.window.total), (State::Closed, 0), "{closed:?}");
}

#[test]
fn force_close_and_reset_close_and_only_reset_forgets_the_backoff() {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 1m"));
    let open_for = || {
        assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
        let opened = agent.service("demo");
        assert_eq!(opened.state, State::Open, "{opened:?}");
        (opened.retry_after_ms.expect("it is Open") + opened.since_ms + 500) / 1_000
    };
    assert_eq!(open_for(), 60);
    agent.ctl(&["force-close", "demo"]).well();
    assert_eq!(agent.ctl(&["check", "demo"]).code, 0);
    assert_eq!(open_for(), 120, "the second trip in a row");
    agent.ctl(&["reset", "demo"]).well();
    assert_eq!(open_for(), 60);
}
