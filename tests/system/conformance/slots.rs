//! Nested guards under `max_concurrent`: the outer guard keeps its slot, and lends it to one inner call at a time.

use breaker_client::State;
use breaker_tests::harness::{Agent, wait_for};

use super::application::{Application, Language, NO_TRIPS, start};
use super::workload::{until_idle, waiting};

/// The steps inside a guard of `pay`.
const INNER_CALLS: [&str; 5] =
    ["guard:pay:0", "guard:pay/a:0", "guard:pay:WAIT", "guard:pay/a:WAIT", "guard:pay/a:0 guard:pay/a/b:0"];

fn with_one_slot(language: Language) -> (Agent, Application) {
    let (agent, mut application) = start(language, &format!("{NO_TRIPS}, max_concurrent: 1"));
    application.flush();
    (agent, application)
}

fn assert_slot_is_kept(application: &mut Application) {
    for inner in INNER_CALLS {
        for between in ["linger:ok", "linger:fail", "repeat:ok", "repeat:fail"] {
            let steps = format!("guard:pay:0 {between} {inner}");
            application.work(1, &steps);
            let progress = application.until(&steps, |now| now.held + now.results.len() == 1);
            assert_eq!(progress.held, 1, "{steps}: {progress:?}");
            assert_ne!(application.call("pay", "ok"), "ok", "{steps}: another call took the slot");
            application.ask("proceed");
            assert_eq!(application.until_ended(1).results, ["ok"], "{steps}");
            application.until_room_for(1);
        }
    }
}

pub(crate) fn an_outer_guard_keeps_its_slot(language: Language) {
    let (agent, mut application) = with_one_slot(language);
    assert_slot_is_kept(&mut application);
    until_idle(&agent);
}

pub(crate) fn an_outer_guard_keeps_its_slot_without_an_agent(language: Language) {
    let (mut agent, mut application) = with_one_slot(language);
    application.learn_limits(&["pay", "pay/a", "pay/a/b"]);
    agent.kill();
    application.until_state("pay", "unknown");
    application.until_room_for(1);
    assert_slot_is_kept(&mut application);
}

pub(crate) fn waiting_inner_calls_take_turns_ahead_of_other_outer_guards(language: Language) {
    let (agent, mut application) = with_one_slot(language);
    for inner in ["guard:pay:WAIT", "guard:pay/a:WAIT", "guard:pay/a:WAIT guard:pay/a/b:WAIT"] {
        application.work(3, &format!("guard:pay:WAIT parallel:5 {inner}"));
        application.until(inner, |now| now.held > 0 && waiting(&agent) >= 2);
        application.ask("proceed");
        let progress = application.until(inner, |now| now.results.len() == 3);
        assert_eq!((progress.sent, progress.peak, progress.count("ok")), (15, 1, 3), "{inner}: {progress:?}");
        until_idle(&agent);
    }
}

pub(crate) fn a_rollback_uses_the_slot_and_is_not_rejected(language: Language) {
    let (agent, mut application) = with_one_slot(language);
    application.work(3, "guard:pay:WAIT repeat:fail guard:pay:0");
    assert_eq!(application.until_settled(&agent, 3).held, 1);
    application.ask("proceed");
    let progress = application.until_ended(3);
    assert_eq!((progress.sent, progress.peak, progress.count("ok")), (6, 1, 3), "{progress:?}");

    let (agent, mut application) = start(language, "failure_threshold: 3, max_concurrent: 1");
    application.flush();
    assert_eq!(application.ask("transaction pay 5"), "ok");
    assert_eq!(application.status(&agent, "pay").state, State::Open);
    agent.ctl(&["force-close", "pay"]).well();
    application.until_room_for(1);
}

pub(crate) fn a_rollback_never_runs_beside_a_parallel_inner_call(language: Language) {
    let (agent, mut application) = with_one_slot(language);
    application.work(2, "guard:pay:WAIT parallel:3 repeat:fail guard:pay:WAIT");
    application.ask("proceed");
    let progress = application.until_ended(2);
    assert_eq!((progress.sent, progress.peak, progress.count("ok")), (12, 1, 2), "{progress:?}");
    until_idle(&agent);
}

pub(crate) fn a_killed_application_releases_the_slot_of_its_outer_guard(language: Language) {
    let (agent, mut application) = with_one_slot(language);
    let is_slot_free = || agent.ctl_command(&["run", "pay", "--", "true"]).output().unwrap().status.success();
    application.work(1, "guard:pay:WAIT linger:fail guard:pay:0");
    application.until("the inner call to end", |now| now.held == 1);
    application.flush();
    assert!(!is_slot_free());
    drop(application);
    wait_for("the slot", || is_slot_free().then_some(()));
}
