//! Choosing among the instances of a service.

use breaker_client::State;
use breaker_tests::harness::{Agent, wait_for};

use super::application::{Application, Language, start};

/// Makes 30 choices, and returns how many took `a`, `b` and `c`, and how many were rejected.
fn choose(application: &mut Application, bad: &str, order: &str) -> [usize; 4] {
    let answer = application.ask(&format!("choose api a,b,c {bad} {order} 30"));
    ["a", "b", "c", "rejected"].map(|word| answer.split(' ').filter(|chosen| *chosen == word).count())
}

/// Waits until `a` gets no more than a trickle. Returns the number of calls until then.
fn until_avoided(application: &mut Application, order: &str) -> u64 {
    let mut calls = 0;
    wait_for("calls to avoid the dead instance", || {
        let rounds = [(); 2].map(|()| choose(application, "a", order));
        assert!(rounds.iter().all(|[.., rejected]| *rejected == 0), "{rounds:?}");
        calls += 60;
        rounds.iter().all(|[dead, ..]| *dead <= 1).then_some(calls)
    })
}

pub(crate) fn a_dead_instance_is_avoided_and_trips_nothing(language: Language) {
    let (agent, mut application) = start(language, "failure_threshold: 1");
    application.flush();
    let calls = until_avoided(&mut application, "any");
    let status = application.status(&agent, "api");
    assert_eq!((status.state, status.granted), (State::Closed, calls));
    wait_for("a trip", || (choose(&mut application, "a,b,c", "any")[3] > 0).then_some(()));
}

pub(crate) fn a_forced_open_instance_is_never_chosen(language: Language) {
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "api/a"]).well();
    let mut application = Application::connected(language, &agent);
    assert!(matches!(choose(&mut application, "-", "any"), [0, (1..), (1..), 0]));
    assert_eq!(choose(&mut application, "-", "ordered"), [0, 30, 0, 0]);
    agent.ctl(&["force-open", "api/b"]).well();
    agent.ctl(&["force-open", "api/c"]).well();
    wait_for("rejections", || (choose(&mut application, "-", "any") == [0, 0, 0, 30]).then_some(()));
}

pub(crate) fn an_ordered_list_leaves_only_a_failing_primary(language: Language) {
    let (_agent, mut application) = start(language, "");
    application.flush();
    assert_eq!(application.ask("choose api a,b,c a ordered 2"), "a a");
    assert_eq!(choose(&mut application, "-", "ordered"), [30, 0, 0, 0]);
    until_avoided(&mut application, "ordered");
    assert!(matches!(choose(&mut application, "a", "ordered"), [_, (20..), 0, 0]));
}

pub(crate) fn without_an_agent_a_process_avoids_a_dead_instance(language: Language) {
    let socket = Agent::alone("").socket();
    for order in ["any", "ordered"] {
        until_avoided(&mut Application::start(language, &socket), order);
    }
}
