//! Single calls and bursts, in each state of a breaker.

use std::process::Stdio;
use std::thread;
use std::time::Duration;

use breaker_client::{CallReport, Connector, Options, State, blocking};
use breaker_tests::harness::{Agent, Folder, PATIENCE, wait_for};

use super::application::{Application, Language, rejection, start};

/// Asks for many permits, and uses none.
pub(crate) fn create_demand(agent: &Agent, service: &str) {
    let options = Options::with_deadline(PATIENCE);
    let client = blocking::Client::connect_with(Connector::path(&agent.socket()), &options).unwrap();
    (0..1_000).for_each(|_| drop(client.service(service).acquire()));
    client.flush_timeout(PATIENCE).unwrap();
}

pub(crate) fn a_rejection_has_its_reason_and_when_to_retry(language: Language) {
    let (agent, mut application) = start(language, "recovery_timeout: 1h");
    assert_eq!(application.ask("call größe fail 10"), "failed");
    assert_eq!(application.status(&agent, "größe").state, State::Open);
    // A client of the page gets the reason in the background.
    let answer =
        wait_for("the reason", || Some(application.call("größe/a", "ok")).filter(|of| of.contains("in a row")));
    let (retry_ms, message) = rejection(&answer);
    assert!((3_000_000..=3_600_000).contains(&retry_ms), "{answer}");
    assert!(message.starts_with("calls to größe are rejected: 10 failures in a row (limit 10)"), "{answer}");
}

pub(crate) fn a_caller_that_waits_for_the_retry_hint_is_allowed(language: Language) {
    let (agent, mut application) = start(language, "recovery_timeout: 2s");
    application.trip(&agent, "pay");
    // A call that comes too late is a probe, whose failure starts a longer wait.
    let mut hint_ms = || {
        application.flush();
        Some(application.call("pay", "fail")).filter(|answer| answer != "failed").map(|answer| rejection(&answer).0)
    };
    let left_ms = wait_for("the hint to count down", || {
        let first_ms = hint_ms()?;
        thread::sleep(Duration::from_millis(200));
        hint_ms().filter(|left_ms| left_ms + 100 < first_ms)
    });
    // The application rounds the hint down.
    thread::sleep(Duration::from_millis(left_ms + 1));
    assert_eq!(application.call("pay", "ok"), "ok");
}

pub(crate) fn a_trip_reaches_a_client_that_reports_no_failure(language: Language) {
    let (agent, mut application) = start(language, "");
    application.ask("call pay/a ok 20");
    agent.ctl(&["force-open", "pay", "--reason", "wrong prices"]).well();
    application.flush();
    rejection(&application.ask("call pay/a ok 30"));
    assert_eq!(application.status(&agent, "pay/a").rejected, 30);
    agent.ctl(&["force-close", "pay"]).well();
    application.flush();
    assert_eq!(application.call("pay/a", "ok"), "ok");
}

pub(crate) fn failures_between_successes_trip_nothing(language: Language) {
    let (agent, mut application) = start(language, "failure_criteria: {error_rate: off}");
    for _ in 0..20 {
        application.ask("call pay fail 4");
        application.ask("call pay ok 1");
    }
    assert_eq!(application.counted(&agent, "pay"), (100, 80));
    assert_eq!(agent.service("pay").state, State::Closed);
}

pub(crate) fn every_call_of_a_tight_loop_is_counted(language: Language) {
    let (agent, mut application) = start(language, "");
    application.ask("call pay ok 20000");
    let status = application.status(&agent, "pay");
    assert_eq!((status.granted, status.window.total, status.in_flight), (20_000, 20_000, 0));
    assert!(agent.counter("requests") < 4_000, "most calls need no request");
    rejection(&application.ask("call pay fail 1000"));
}

pub(crate) fn a_burst_of_first_calls_gets_past_no_rejection(language: Language) {
    let (agent, mut application) = start(language, "");
    agent.report(&["pay"], &CallReport::failure("connect"), 10);
    assert_eq!(application.ask("burst search 300"), "300");
    assert_eq!(application.ask("burst pay 300"), "0");
    application.ask("release");
    assert_eq!(application.counted(&agent, "search"), (300, 0));
}

pub(crate) fn a_burst_keeps_to_the_limit_on_calls_in_flight(language: Language) {
    let (_agent, mut application) = start(language, "max_concurrent: 5");
    for _ in 0..2 {
        assert_eq!(application.ask("burst pay 200"), "5");
        application.ask("release");
        application.flush();
    }
}

pub(crate) fn a_burst_takes_only_the_probes_and_the_service_recovers(language: Language) {
    let (agent, mut application) = start(language, "recovery_timeout: 300ms, ramp: off, half_open: {permits: 2}");
    application.trip(&agent, "pay");
    let probes = wait_for("a probe", || Some(application.ask("burst pay 100")).filter(|calls| calls != "0"));
    assert!(["1", "2"].contains(&probes.as_str()), "{probes}");
    application.ask("release");
    wait_for("the recovery", || {
        application.call("pay", "ok");
        (agent.service("pay").state == State::Closed).then_some(())
    });
}

pub(crate) fn calls_from_before_a_trip_do_not_count_after_it(language: Language) {
    let (agent, mut application) = start(language, "");
    application.ask("call pay ok 20");
    application.flush();
    assert_eq!(application.ask("burst pay 12"), "12");
    for verb in ["force-open", "force-close"] {
        agent.ctl(&[verb, "pay"]).well();
        application.flush();
    }
    application.ask("release");
    let status = application.status(&agent, "pay");
    assert_eq!((status.window.total, status.dropped), (0, 12));
}

pub(crate) fn the_timeout_of_the_policy_applies(language: Language) {
    let (agent, mut application) = start(language, "timeout: 50ms");
    application.ask("call pay slow 3");
    assert_eq!(application.status(&agent, "pay").window.timeouts, 3);
}

pub(crate) fn a_drill_rejects_calls(language: Language) {
    let agent = Agent::alone("drills: on");
    let mut application = Application::start(language, &agent.socket());
    application.ask("call pay ok 20");
    let mut drill = agent.ctl_command(&["drill", "pay", "--for", "10m"]).stderr(Stdio::null()).spawn().unwrap();
    let answer = application.until_rejected("pay");
    drill.kill().unwrap();
    drill.wait().unwrap();
    assert!(answer.contains("drill"), "{answer}");
}

pub(crate) fn the_test_double_needs_no_agent(language: Language) {
    let folder = Folder::new();
    let mut application = Application::start(language, &folder.join("none.sock"));
    for command in ["fake", "call pay,pay ok 1", "open pay"] {
        assert_eq!(application.ask(command), "ok");
    }
    assert_eq!(rejection(&application.call("pay/a", "ok")).0, 30_000);
    assert_eq!(application.call("payments", "ok"), "ok");
    application.ask("close pay");
    application.ask("open-after pay 3");
    assert_eq!([application.call("pay", "timeout"), application.ask("call pay fail 2")], ["failed", "failed"]);
    rejection(&application.call("pay", "ok"));
    application.flush();
    assert_eq!(application.ask("inspect pay"), "success,timeout,failure,failure 1");
    assert!(!application.log().contains("unguarded"));
}

pub(crate) fn a_tight_loop_of_failures_is_stopped_within_ten_calls(language: Language) {
    let (agent, mut application) = start(language, "failure_threshold: 5");
    application.ask("call pay ok 5");
    application.flush();
    application.ask("call pay fail 1000");
    let rejected = application.status(&agent, "pay").rejected;
    assert!(rejected >= 985, "{rejected}");
}
