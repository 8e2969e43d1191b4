//! An agent that is absent, hung or restarted, and an application that pauses or ends.

use std::thread;
use std::time::Duration;

use breaker_client::CallReport;
use breaker_tests::harness::{Agent, Plan, policy, wait_for};
use rustix::process::Signal;

use super::application::{Application, Language, rejection, start};

pub(crate) fn without_an_agent_calls_are_allowed_until_one_starts(language: Language) {
    let plan = Plan::new("late", &policy("")).flags(&["--gossip-listen", "off"]);
    let mut application = Application::start(language, &plan.socket());
    // A call that waited for the deadline would never return.
    assert_eq!(application.ask("call pay ok 200"), "ok");
    assert_eq!(application.ask("call search fail 20"), "failed", "the local breaker is off by default");
    assert_eq!(application.times_logged("unguarded"), 1, "{}", application.log());

    let agent = plan.start();
    agent.ctl(&["force-open", "pay"]).well();
    application.until_rejected("pay");
    application.finish();
}

pub(crate) fn a_hung_agent_blocks_no_call_and_its_rejection_expires(language: Language) {
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "pay"]).well();
    let mut application = Application::with_default_deadline(language, &agent.socket());
    application.until_rejected("pay");
    application.flush();
    // With this deadline, a busy agent can cause a warning too.
    let earlier = application.log().matches("unguarded").count();
    agent.signal(Signal::STOP);
    assert_eq!(application.call("search", "ok"), "ok");
    wait_for("the rejection to expire", || (application.call("pay", "ok") == "ok").then_some(()));
    assert_eq!(application.ask("call pay ok 20"), "ok");
    assert!(application.times_logged("unguarded") <= earlier + 1, "{}", application.log());

    agent.signal(Signal::CONT);
    application.until_rejected("pay");
    agent.signal(Signal::STOP);
    application.finish();
}

pub(crate) fn after_a_restart_calls_are_guarded_again(language: Language) {
    let (mut agent, mut application) = start(language, "");
    assert_eq!(application.ask("burst pay 3"), "3");
    agent.ctl(&["force-open", "search"]).well();
    application.until_rejected("search");
    agent.kill();
    wait_for("the rejection to end", || (application.call("search", "ok") == "ok").then_some(()));

    agent.start_again();
    application.ask("release");
    application.until_rejected("search");
    agent.report(&["pay"], &CallReport::failure("connect"), 10);
    application.until_rejected("pay");
}

pub(crate) fn a_paused_application_keeps_its_rejections(language: Language) {
    let (agent, mut application) = start(language, "");
    agent.ctl(&["force-open", "pay"]).well();
    application.until_rejected("pay");
    application.flush();
    application.signal(Signal::STOP);
    // Four heartbeats.
    thread::sleep(Duration::from_secs(2));
    application.signal(Signal::CONT);
    for _ in 0..20 {
        rejection(&application.call("pay", "ok"));
    }
}

pub(crate) fn outcomes_are_flushed_at_exit(language: Language) {
    let (agent, mut application) = start(language, "");
    application.ask("call pay fail 3");
    application.ask("call pay ok 500");
    application.finish();
    wait_for("all outcomes", || Some(agent.service("pay").window).filter(|of| (of.total, of.failed) == (503, 3)));
}

pub(crate) fn the_calls_of_a_killed_application_are_released(language: Language) {
    // A limit would show the hang before the calls are old enough to count as timeouts.
    let (agent, mut application) = start(language, "adaptive_concurrency: off");
    application.ask("call pay ok 20");
    application.flush();
    assert_eq!(application.ask("burst pay 7"), "7");
    wait_for("the calls to be in flight", || (agent.service("pay").in_flight == 7).then_some(()));
    wait_for("the calls to hang", || {
        agent.cluster_view().services.iter().any(|row| row.cause.as_deref() == Some("hanging calls")).then_some(())
    });
    drop(application);
    wait_for("the calls to time out", || {
        Some(agent.service("pay")).filter(|of| (of.in_flight, of.window.timeouts) == (0, 7))
    });
}
