//! Applications in namespaces.

use breaker_tests::harness::{Agent, policy, wait_for};

use super::application::{Application, Language, rejection};

pub(crate) fn a_namespace_separates_services_unless_they_are_shared(language: Language) {
    let sharing = |service: &str| {
        let defaults = policy("sliding_window: {size: 10m}, recovery_timeout: 10m");
        format!("{defaults}\nservices: {{{service}: {{circuit_breaker: {{shared: true}}}}}}")
    };
    let agent = Agent::alone(&sharing("db"));
    let [mut test, mut live] = ["test", "live"].map(|name| Application::in_namespace(language, &agent.socket(), name));
    test.ask("call api fail 10");
    test.ask("call db fail 10");
    test.flush();
    let answer = wait_for("the reason", || Some(test.call("api/a", "ok")).filter(|of| of.contains("in a row")));
    assert!(rejection(&answer).1.starts_with("calls to api are rejected"), "{answer}");
    live.until_rejected("db");
    live.ask("call api ok 5000");
    assert_eq!(live.counted(&agent, "live*api"), (5_000, 0));
    assert!(agent.counter("requests") < 2_500, "most calls need no request");

    assert_eq!(live.ask("burst api 3"), "3");
    live.flush();
    agent.ctl(&["force-open", "api"]).well();
    agent.plan().folder().write("config.yaml", sharing("api"));
    agent.ctl(&["reload"]).well();
    live.until_rejected("api");
    wait_for("calls to a database of its own", || {
        (live.call("db", "ok") == "ok" && live.counted(&agent, "live*db").0 > 0).then_some(())
    });
    let before = agent.service("live*api");
    assert_eq!((before.in_flight, before.window.failed), (0, 0));
}

pub(crate) fn an_invalid_namespace_is_logged_and_shares_nothing(language: Language) {
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "api"]).well();
    let mut application = Application::in_namespace(language, &agent.socket(), "a b");
    assert_eq!(application.ask("call api ok 20"), "ok");
    wait_for("the warning", || application.log().contains("invalid namespace").then_some(()));
    application.finish();
    assert_eq!(agent.service("api").rejected, 0);
}
