//! The manual's walk: a command that really fails opens its breaker, and one that succeeds closes it again.

use std::time::Duration;

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, policy};

use crate::scenarios::commands;

#[test]
fn ten_failures_in_a_row_open_the_breaker_and_three_successes_close_it_again() {
    let agent = Agent::alone(&policy("recovery_timeout: 10m, ramp: off"));
    assert!(agent.ctl(&["status"]).well().out.contains("No service has been called"));
    for _ in 0..10 {
        assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1, "the command's own status");
    }

    let rejected = agent.ctl(&["check", "demo"]);
    assert_eq!(rejected.code, 10, "{rejected:?}");
    assert!(rejected.out.starts_with("rejected: demo is open: 10 failures in a row"), "{rejected:?}");
    assert!(rejected.out.contains("retry after"), "{rejected:?}");
    let rejected = agent.ctl(&["run", "demo", "--", "echo", "ran"]);
    assert_eq!((rejected.code, rejected.out.as_str()), (75, ""), "{rejected:?}");
    let fallback = agent.ctl(&["run", "demo", "--fallback", "echo cached; exit 4", "--", "echo", "ran"]);
    assert_eq!((fallback.code, fallback.out.as_str()), (4, "cached\n"), "{fallback:?}");
    let shown = agent.ctl(&["status"]).well().out;
    assert!(shown.contains("demo") && shown.contains("open") && shown.contains("next probe in"), "{shown}");

    agent.end_open("demo");
    for _ in 0..3 {
        assert_eq!(agent.service("demo").state, State::HalfOpen);
        assert_eq!(agent.ctl(&["run", "demo", "--", "true"]).code, 0);
    }
    let closed = agent.service("demo");
    assert_eq!((closed.state, closed.window.total), (State::Closed, 0), "closed with an empty window: {closed:?}");
    assert_eq!((closed.granted, closed.rejected), (13, 3), "{closed:?}");
}

#[test]
fn real_service_gets_no_excess_calls_during_outage_and_recovery() {
    commands::real_service_gets_no_excess_calls_during_outage_and_recovery(Duration::from_mins(10), |agent| {
        agent.end_open("shop");
    });
}

#[test]
fn one_failed_probe_opens_again_for_twice_as_long() {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 10m"));
    assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
    agent.end_open("demo");
    assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
    let opened = agent.service("demo");
    let left = opened.retry_after_ms.expect("it is Open") + opened.since_ms;
    assert_eq!(opened.state, State::Open);
    assert!((1_199_999..=1_200_001).contains(&left), "{left} ms in all: {opened:?}");
    assert_eq!(opened.reason.expect("there is one").code, "probe_failed");
}

#[test]
fn a_path_counts_for_itself_and_for_what_is_above_it() {
    let agent = Agent::alone(&policy("failure_threshold: 3, recovery_timeout: 1m"));
    for instance in ["10.0.0.5:80", "10.0.0.6:80", "10.0.0.7:80"] {
        assert_eq!(agent.ctl(&["run", &format!("shop/{instance}"), "--", "false"]).code, 1);
    }
    let rejected = agent.ctl(&["check", "shop/10.0.0.8:80"]);
    assert_eq!(rejected.code, 10, "{rejected:?}");
    assert!(rejected.out.starts_with("rejected: parent shop is open"), "{rejected:?}");
    assert_eq!(agent.service("shop/10.0.0.5:80").state, State::Closed);
}
