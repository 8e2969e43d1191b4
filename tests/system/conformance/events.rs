//! Reading a breaker's state, and the listener.

use std::time::Duration;

use breaker_client::CallReport;
use breaker_tests::harness::{Agent, policy};

use super::application::{Application, Language, rejection};

pub(crate) fn the_state_and_its_changes_need_no_call(language: Language) {
    let mut agent = Agent::alone(&policy("recovery_timeout: 10m"));
    agent.ctl(&["force-open", "search"]).well();
    let mut application = Application::connected(language, &agent);
    application.ask("listen");
    assert_eq!([application.ask("state pay"), application.ask("state search/a")], ["closed", "forced_open"]);
    for service in ["pay", "search/a"] {
        let status = application.status(&agent, service);
        assert_eq!((status.granted, status.rejected, status.in_flight), (0, 0, 0));
    }

    assert_eq!(application.call("pay", "ok"), "ok");
    application.flush();
    for service in ["unused", "pay"] {
        agent.report(&[service], &CallReport::failure("connect"), 10);
    }
    assert_eq!(application.events(1), "pay:closed>open");
    assert_eq!(application.ask("state pay"), "open");
    rejection(&application.ask("call cart,pay ok 2"));
    assert_eq!(application.ask("fallback pay a ok 1 own"), "own");
    assert_eq!(application.events(3), "pay:rejected pay:rejected pay:rejected");
    agent.ctl(&["force-close", "pay"]).well();
    assert_eq!(application.events(1), "pay:open>closed");

    agent.kill();
    application.until_state("pay", "unknown");
    agent.start_again();
    agent.ctl(&["force-open", "pay"]).well();
    assert_eq!(application.events(1), "pay:closed>forced_open");

    application.ask("unlisten");
    application.until_rejected("pay");
    agent.ctl(&["force-close", "pay"]).well();
    application.until_state("pay", "closed");
    assert_eq!(application.ask("events"), "none");
    application.ask("listen");
    application.finish();
}

pub(crate) fn an_idle_breaker_reads_half_open_once_a_probe_is_due(language: Language) {
    let mut agent = Agent::alone(
        "circuit_breaker: {recovery_timeout: 10m}\nservices: {idle: {circuit_breaker: {recovery_timeout: 3s}}}",
    );
    // A listener can miss a brief state.
    let mut application = Application::with_local_breaker(language, &agent.socket(), Duration::from_secs(3));
    agent.report(&["pay"], &CallReport::failure("connect"), 10);
    application.until_state("pay", "open");
    agent.report(&["idle"], &CallReport::failure("connect"), 10);
    application.until_state("idle", "half_open");
    assert_eq!(agent.service("idle").state, breaker_client::wire::State::Open, "the agent has seen no demand");

    application.ask("listen");
    assert_eq!(application.ask("state pay"), "open");
    agent.kill();
    application.until_state("pay", "half_open");
    assert_eq!(application.call("pay", "fail"), "failed");
    assert_eq!(application.events(3), "pay:open>half_open pay:half_open>open pay:open>half_open");
}
