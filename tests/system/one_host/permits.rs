//! Permits of `check`: they outlive their connection, are used once, and run out with their lease.

use std::process::Stdio;
use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, LONG_WINDOW, counting_policy, policy, wait_for};

use crate::scenarios::commands;

fn check(agent: &Agent) -> String {
    let document = agent.ctl(&["--format", "json", "check", "demo"]).well().json();
    document["permit"].as_str().expect("a permit is a string of digits").to_owned()
}

#[test]
fn a_permit_outlives_its_connection_and_is_used_once() {
    let agent = Agent::alone(&counting_policy("failure_threshold: off"));
    let text = agent.ctl(&["check", "demo"]).well().out;
    assert!(text.starts_with("allowed, permit ") && text.contains("breakerctl report demo OUTCOME --permit"), "{text}");
    let permit = check(&agent);
    assert_eq!(agent.counter("permits_out"), 2, "the processes that asked are gone, their permits are not");
    let report = |permit: &str| agent.ctl(&["report", "demo", "failure", "--kind", "http_503", "--permit", permit]);
    assert_eq!(report(&permit).well().out, "counted\n");
    let again = report(&permit);
    assert_eq!(again.code, 14, "{again:?}");
    let window = agent.service("demo").window;
    assert_eq!((window.total, window.failed), (1, 1), "{window:?}");
}

#[test]
fn killed_client_releases_its_permit() {
    commands::killed_client_releases_its_permit();
}

/// The service never answered anybody, and this caller has waited long enough to say so.
#[test]
fn client_killed_during_a_long_call_counts_as_a_timeout() {
    let agent = Agent::alone(&policy(LONG_WINDOW));
    let mut hangs = agent.ctl_command(&["run", "reports", "--", "cat"]);
    let mut hangs = hangs.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("it starts");
    let input = hangs.stdin.take();
    wait_for("the call", || (agent.service("reports").in_flight == 1).then_some(()));
    let begun = Instant::now();
    wait_for("a while", || (begun.elapsed() > Duration::from_millis(500)).then_some(()));
    hangs.kill().expect("it runs");
    let window = wait_for("the end", || Some(agent.service("reports")).filter(|service| service.in_flight == 0)).window;
    assert_eq!((window.total, window.timeouts), (1, 1), "{window:?}");
    hangs.wait().expect("it was ours");
    drop(input);
}

/// Probes of a service whose calls take longer than a permit is good for.
#[test]
fn good_probes_that_take_longer_than_the_lease_bring_the_service_back() {
    let keys = "failure_threshold: 1, recovery_timeout: 100ms, success_threshold: 2, half_open: {permit_lease: 100ms}";
    let agent = Agent::alone(&policy(keys));
    assert_eq!(agent.ctl(&["run", "reports", "--", "false"]).code, 1);
    wait_for("the probes", || (agent.service("reports").state == State::HalfOpen).then_some(()));
    let mut probes: Vec<_> = (0..2)
        .map(|_| {
            let mut probe = agent.ctl_command(&["run", "reports", "--", "cat"]);
            probe.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("it starts")
        })
        .collect();
    wait_for("both calls", || (agent.service("reports").in_flight == 2).then_some(()));
    let begun = Instant::now();
    wait_for("the end of their leases", || (begun.elapsed() > Duration::from_millis(300)).then_some(()));
    for probe in &mut probes {
        drop(probe.stdin.take());
        assert!(probe.wait().expect("it was ours").success());
    }
    assert!(matches!(agent.service("reports").state, State::Closed | State::Ramping));
}

#[test]
fn expired_lease_in_closed_counts_nothing_and_invalidates_its_permit() {
    let agent = Agent::alone(&policy("half_open: {permit_lease: 300ms}"));
    let permit = check(&agent);
    // A closed breaker sets no timer for a lease. Expired permits are found when other permits are granted.
    let mut other = agent.connect();
    wait_for("the end of the lease", || {
        other.call("other");
        (other.counter("permits_out") == 0).then_some(())
    });
    let late = agent.ctl(&["report", "demo", "failure", "--permit", &permit]);
    assert_eq!(late.code, 14, "{late:?}");
    assert!(late.err.contains("expired"), "{late:?}");
    assert_eq!(agent.service("demo").window.total, 0);
}

#[test]
fn a_lease_that_runs_out_in_half_open_is_a_failed_probe() {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 10m, half_open: {permit_lease: 300ms}"));
    assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
    agent.end_open("demo");
    check(&agent);
    let reopened = wait_for("the end of the lease", || {
        let service = agent.service("demo");
        (service.state == State::Open).then_some(service)
    });
    let reason = reopened.reason.expect("there is one");
    assert!(reason.text.contains("lease"), "{reason:?}");
}

#[test]
fn a_report_from_an_earlier_state_is_dropped() {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 1m"));
    let permit = check(&agent);
    assert_eq!(agent.ctl(&["run", "demo", "--", "false"]).code, 1);
    agent.ctl(&["reset", "demo"]).well();
    let late = agent.ctl(&["report", "demo", "failure", "--permit", &permit]).well();
    assert!(late.out.starts_with("not counted"), "{late:?}");
    assert_eq!(agent.service("demo").state, State::Closed, "late bad news opens nothing");
}
