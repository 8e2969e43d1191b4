//! The manual's walk: a command that really fails opens its breaker, and one that succeeds closes it again.

use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Timing, Web, WebHealth, policy, wait_for};
use breaker_tests::timed;

/// Long beside the few processes that are started while the breaker must be Open.
const RECOVERY: Duration = Duration::from_secs(5);

#[test]
fn ten_failures_in_a_row_open_the_breaker_and_three_successes_close_it_again() {
    let agent = Agent::alone(&policy("recovery_timeout: 5s, ramp: off"));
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

    wait_for("the probes", || (agent.service("demo").state == State::HalfOpen).then_some(()));
    for _ in 0..3 {
        assert_eq!(agent.service("demo").state, State::HalfOpen);
        assert_eq!(agent.ctl(&["run", "demo", "--", "true"]).code, 0);
    }
    let closed = agent.service("demo");
    assert_eq!((closed.state, closed.window.total), (State::Closed, 0), "closed with an empty window: {closed:?}");
    assert_eq!((closed.granted, closed.rejected), (13, 3), "{closed:?}");
}

fn real_service_gets_no_excess_calls_during_outage_and_recovery() -> [Timing; 1] {
    let agent = Agent::alone(&policy("failure_threshold: 4, recovery_timeout: 5s, success_threshold: 2, ramp: off"));
    let mut web = Web::start();
    assert_eq!(agent.call("shop", &web).well().out, "well\n");

    web.be(WebHealth::Failing);
    for _ in 0..2 {
        assert_eq!(agent.call("shop", &web).code, 22, "the status for a failed request");
    }
    web.stop();
    for _ in 0..2 {
        assert_eq!(agent.call("shop", &web).code, 7, "the status for a refused connection");
    }
    assert_eq!(web.requests(), 3);
    let opened = agent.service("shop");
    assert_eq!((opened.state, opened.window.failed), (State::Open, 4), "{opened:?}");

    web.be(WebHealth::Well);
    web.start_again();
    assert_eq!(agent.call("shop", &web).code, 75, "the service is well, and nobody knows yet");
    assert_eq!(web.requests(), 3, "a rejected call does not happen");
    let returned = Instant::now();
    wait_for("the end of Open", || (agent.call("shop", &web).code == 0).then_some(()));
    let took = returned.elapsed();
    assert_eq!(agent.call("shop", &web).well().out, "well\n");
    assert_eq!(agent.service("shop").state, State::Closed);
    assert_eq!(web.requests(), 5);
    [Timing { step: "the first probe", took, limit: RECOVERY + Duration::from_secs(2) }]
}

#[test]
fn one_failed_probe_opens_again_for_twice_as_long() {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 2s"));
    assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
    wait_for("the probes", || (agent.service("demo").state == State::HalfOpen).then_some(()));
    assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
    let opened = agent.service("demo");
    let left = opened.retry_after_ms.expect("it is Open") + opened.since_ms;
    assert_eq!(opened.state, State::Open);
    assert!((3_999..=4_001).contains(&left), "{left} ms in all: {opened:?}");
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

timed!(real_service_gets_no_excess_calls_during_outage_and_recovery);
