//! `breakerctl` when its caller, its agent or the service goes away.

use std::process::Stdio;
use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Timing, Web, WebHealth, counting_policy, policy, wait_for};

/// Killed, not ended: nothing of it is left that could say good-bye.
pub(crate) fn killed_client_releases_its_permit() -> [Timing; 1] {
    let agent = Agent::alone(&policy("max_concurrent: 1, half_open: {permit_lease: 1h}"));
    let mut holds = agent.ctl_command(&["run", "reports", "--", "cat"]);
    // The call lasts for as long as we keep the other end.
    let mut holds = holds.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("it starts");
    let input = holds.stdin.take();
    wait_for("the call", || (agent.service("reports").in_flight == 1).then_some(()));
    assert_eq!(agent.ctl(&["run", "reports", "--", "true"]).code, 75, "there is one slot");
    holds.kill().expect("it runs");
    let killed = Instant::now();
    wait_for("the slot", || (agent.service("reports").in_flight == 0).then_some(()));
    let took = killed.elapsed();
    agent.ctl(&["run", "reports", "--", "true"]).well();
    holds.wait().expect("it was ours");
    drop(input);
    [Timing { step: "the release", took, limit: Duration::from_secs(1) }]
}

pub(crate) fn without_an_agent_run_warns_and_runs_and_everything_else_says_so() -> [Timing; 1] {
    let mut agent = Agent::alone("");
    agent.kill();
    let began = Instant::now();
    for words in [
        &["status"][..],
        &["check", "demo"],
        &["report", "demo", "success"],
        &["members"],
        &["watch"],
        &["reset", "demo"],
    ] {
        let ended = agent.ctl(words);
        assert_eq!(ended.code, 12, "{words:?}: {ended:?}");
        assert!(ended.err.contains("cannot reach the agent") && ended.err.contains("breakerd"), "{ended:?}");
        let ended = agent.ctl(&[&["--format", "json"], words].concat());
        assert_eq!((ended.code, ended.json()["exit"].as_i64()), (12, Some(12)), "{words:?}: {ended:?}");
    }
    let ended = agent.ctl(&["run", "demo", "--", "sh", "-c", "echo ran; exit 5"]);
    assert_eq!((ended.code, ended.out.as_str()), (5, "ran\n"), "{ended:?}");
    assert!(ended.err.contains("warning") && ended.err.contains("unguarded"), "{ended:?}");
    // A dead socket is detected without waiting for the deadline.
    [Timing { step: "all commands", took: began.elapsed(), limit: Duration::from_secs(10) }]
}

pub(crate) fn a_stopped_agent_costs_the_command_line_its_deadline_and_no_more() -> [Timing; 1] {
    let agent = Agent::alone("");
    agent.signal(rustix::process::Signal::STOP);
    let began = Instant::now();
    let ended = agent.ctl(&["--deadline", "200ms", "run", "demo", "--", "echo", "ran"]);
    let took = began.elapsed();
    agent.signal(rustix::process::Signal::CONT);
    assert_eq!((ended.code, ended.out.as_str()), (0, "ran\n"), "{ended:?}");
    assert!(ended.err.contains("did not respond within 200ms"), "{ended:?}");
    [Timing { step: "the command", took, limit: Duration::from_secs(5) }]
}

pub(crate) fn real_service_gets_no_excess_calls_during_outage_and_recovery(
    recovery: Duration,
    when_back: impl FnOnce(&Agent),
) -> [Timing; 1] {
    let keys =
        format!("failure_threshold: 4, recovery_timeout: {}s, success_threshold: 2, ramp: off", recovery.as_secs());
    let agent = Agent::alone(&counting_policy(&keys));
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
    when_back(&agent);
    wait_for("the end of Open", || (agent.call("shop", &web).code == 0).then_some(()));
    let took = returned.elapsed();
    assert_eq!(agent.call("shop", &web).well().out, "well\n");
    assert_eq!(agent.service("shop").state, State::Closed);
    assert_eq!(web.requests(), 5);
    [Timing { step: "the first probe", took, limit: recovery + Duration::from_secs(2) }]
}
