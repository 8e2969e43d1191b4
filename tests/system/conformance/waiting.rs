//! The option `wait`.

use std::time::{Duration, Instant};

use breaker_tests::harness::{Agent, policy, wait_for};
use rustix::process::Signal;

use super::application::{Application, Language, start};
use super::workers;

pub(crate) fn results(application: &mut Application, calls: usize) -> String {
    let is_complete = |results: &String| results != "-" && results.split(' ').count() == calls;
    wait_for("the calls to be decided", || Some(application.ask("queued")).filter(is_complete))
}

fn assert_all_allowed(application: &mut Application, calls: usize) {
    let results = results(application, calls);
    assert!(results.split(' ').all(|result| result.parse::<usize>().is_ok()), "{results}");
}

fn until_waiting(agent: &Agent, calls: u32) {
    let text = format!("and {calls} more calls are waiting for a permit");
    let status = || agent.ctl(&["status"]).well().out.split_whitespace().collect::<Vec<_>>().join(" ");
    wait_for(&text, || status().contains(&text).then_some(()));
}

pub(crate) fn forced_open(language: Language, agent: Agent) -> (Agent, Application) {
    agent.ctl(&["force-open", "pay"]).well();
    let mut application = Application::connected(language, &agent);
    application.until_state("pay", "forced_open");
    (agent, application)
}

pub(crate) fn waiting_calls_are_shown_and_released_in_order(language: Language) {
    let (agent, mut application) = forced_open(language, Agent::alone(&policy("max_concurrent: 1")));
    for (calls, wait_ms) in [(2, 630_000), (4, 600_000), (6, 660_000)] {
        application.ask(&format!("queue pay 2 {wait_ms}"));
        until_waiting(&agent, calls);
    }
    assert_eq!(application.ask("queued"), "-");
    assert_eq!(application.call("stock", "ok"), "ok");
    agent.ctl(&["force-close", "pay"]).well();
    assert_eq!(results(&mut application, 6), "630000 630000 600000 600000 660000 660000");
    let status = application.status(&agent, "pay");
    assert_eq!((status.granted, status.rejected), (6, 0));
}

pub(crate) fn a_wait_that_runs_out_counts_as_one_rejection(language: Language) {
    let (agent, mut application) = forced_open(language, Agent::alone(&policy("")));
    let began = Instant::now();
    application.ask("queue pay 3 1000");
    assert_eq!(results(&mut application, 3), "operator operator operator");
    assert!(began.elapsed() >= Duration::from_secs(1));
    let rejected = wait_for("the count", || Some(application.status(&agent, "pay").rejected).filter(|of| *of >= 3));
    assert_eq!(rejected, 3);
}

pub(crate) fn waiting_calls_supply_the_probes(language: Language) {
    let (agent, mut application) =
        start(language, "recovery_mode: adaptive, recovery_timeout: 30s, adaptive_concurrency: on");
    application.flush();
    application.ask("call pay fail 10");
    wait_for("the trip", || application.ask("state pay").ends_with("open").then_some(()));
    application.ask("queue pay 12 600000");
    assert_all_allowed(&mut application, 12);
    assert_eq!(application.status(&agent, "pay").rejected, 0);
}

pub(crate) fn calls_wait_for_a_worker_and_for_a_slot(language: Language) {
    let agent = Agent::alone("services: {limited: {circuit_breaker: {max_concurrent: 2}}}");
    let mut application = Application::with_workers(language, &agent.socket(), "8");
    for (service, room, total) in [("pay", "6", 2), ("limited", "2", 4)] {
        application.ask(&format!("call {service} ok 30"));
        application.flush();
        assert_eq!(application.ask(&format!("burst {service} {room}")), room);
        let before = application.ask("queued");
        application.ask(&format!("queue {service} 2 600000"));
        until_waiting(&agent, 2);
        assert_eq!(application.ask("queued"), before);
        application.ask("release");
        assert_all_allowed(&mut application, total);
        assert_eq!(application.status(&agent, service).rejected, 0);
    }
    assert_eq!(application.times_logged("waiting calls hold"), 1, "{}", application.log());
}

pub(crate) fn a_short_wait_lasts_through_a_pause(language: Language) {
    let (_agent, mut application) = workers::start(language, &policy(""), "8", &["pay"]);
    assert_eq!(application.ask("burst pay 6"), "6");
    let began = Instant::now();
    application.ask("queue pay 1 100");
    assert_eq!(results(&mut application, 1), "pool_full");
    assert!(began.elapsed() >= Duration::from_millis(2_900), "{:?}", began.elapsed());
}

pub(crate) fn a_short_wait_holds_no_worker_in_a_hang(language: Language) {
    let (agent, mut application) = workers::start(language, &policy(""), "8", &["pay"]);
    workers::assert_hang_stops_at_the_share(&mut application);
    application.ask("queue pay 3 3000");
    assert_eq!(results(&mut application, 3), "pool_full pool_full pool_full");
    assert!(!application.log().contains("waiting calls hold"), "{}", application.log());
    wait_for("the count", || (application.status(&agent, "pay").rejected == 6).then_some(()));
}

pub(crate) fn a_short_wait_ends_after_a_trip_by_timeouts(language: Language) {
    let (_agent, mut application) = start(language, "recovery_mode: fixed, recovery_timeout: 20m");
    application.flush();
    application.ask("call pay timeout 10");
    application.until_state("pay", "open");
    let mut calls = 0;
    wait_for("the hang to outlast a pause", || {
        application.ask("queue pay 1 3000");
        calls += 1;
        results(&mut application, calls).ends_with("pool_full").then_some(())
    });
}

pub(crate) fn a_job_leaves_the_last_slot_to_another_process(language: Language) {
    let (agent, mut job) = start(language, "max_concurrent: 1, adaptive_concurrency: on");
    let mut web = Application::connected(language, &agent);
    job.flush();
    job.ask("queue pay 1 600000");
    assert_all_allowed(&mut job, 1);
    let mut calls = 1;
    let mut job_calls = |wait_ms: u32| {
        job.ask(&format!("queue pay 1 {wait_ms}"));
        calls += 1;
        results(&mut job, calls).rsplit(' ').next().unwrap().to_owned()
    };
    // The slot is kept only for a short time after the other process's call.
    wait_for("the job to leave the slot", || {
        (web.call("pay", "ok") == "ok").then(|| web.flush())?;
        (job_calls(500) == "waiting_turn").then_some(())
    });
    assert_eq!(job_calls(600_000), "600000");
}

pub(crate) fn waiting_calls_leave_gradually_without_an_agent(language: Language) {
    let (agent, mut application) = forced_open(language, Agent::alone(&policy("")));
    application.ask("queue pay 30 600000");
    until_waiting(&agent, 30);
    let began = Instant::now();
    agent.signal(Signal::KILL);
    assert_all_allowed(&mut application, 30);
    assert!(began.elapsed() >= Duration::from_millis(650), "{:?}", began.elapsed());
}
