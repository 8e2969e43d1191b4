//! The breaker in the process, which decides while no agent answers.

use std::time::Duration;

use breaker_tests::harness::{Folder, Plan, policy, wait_for};
use rustix::process::Signal;

use super::application::{Application, Language, rejection};
use super::retries::retry;
use super::service::Service;

pub(crate) fn the_local_breaker_decides_only_while_no_agent_answers(language: Language) {
    let plan = Plan::new("late", &policy("failure_threshold: off, failure_criteria: {error_rate: off}"));
    let plan = plan.flags(&["--gossip-listen", "off"]);
    let mut application = Application::with_local_breaker(language, &plan.socket(), Duration::from_secs(600));
    let hung = Service::start().address;
    for _ in 0..5 {
        application.ask(&format!("impatient http://{hung}/silent 1200"));
    }
    // On a busy machine, a single cancellation can take long enough to count.
    for calls in
        ["pay cancelled 20", "pay ok 1", "pay,pay fail 4", "pay ok 1", "pay fail 4", "pay ignored 1", "pay timeout 4"]
    {
        application.ask(&format!("call {calls}"));
        assert_eq!(application.ask("state pay"), "closed", "after {calls}");
    }
    assert_eq!(application.ask("burst pay 3"), "3");
    assert_eq!(application.call("pay", "fail"), "failed");
    application.ask("release");
    let answer = application.call("pay", "ok");
    let (retry_ms, message) = rejection(&answer);
    assert!((500_000..=600_000).contains(&retry_ms), "{answer}");
    assert!(message.starts_with("calls to pay are rejected") && message.contains("local breaker"), "{answer}");
    assert_eq!([application.ask("state pay"), application.call("search", "ok")], ["open", "ok"]);
    application.until_state(&hung.to_string(), "open");

    let agent = plan.start();
    wait_for("the agent to decide", || (application.call("pay", "ok") == "ok").then_some(()));
    application.flush();
    assert_eq!(application.ask("call pay fail 8"), "failed");

    agent.signal(Signal::STOP);
    let answer = wait_for("a rejection", || Some(application.call("pay", "fail")).filter(|answer| answer != "failed"));
    assert!(answer.contains("local breaker"), "{answer}");
    assert_eq!(application.call(&hung.to_string(), "ok"), "ok", "the earlier state is discarded");
    agent.signal(Signal::CONT);
    wait_for("the agent to decide again", || (application.call("pay", "ok") == "ok").then_some(()));
}

pub(crate) fn the_local_breaker_allows_one_probe_after_each_wait(language: Language) {
    let (folder, wait) = (Folder::new(), Duration::from_millis(500));
    let application = &mut Application::with_local_breaker(language, &folder.join("none.sock"), wait);
    let until = |application: &mut Application, command: &str, answer: &str| {
        wait_for(command, || (application.ask(command) == answer).then_some(()));
    };
    let service = Service::start();
    // The first cancellation loads code, and could take long enough to count.
    application.call("search", "cancelled");
    application.ask("listen");
    for name in ["pay", "stuck", &service.address.to_string()] {
        assert_eq!(application.ask(&format!("call {name} fail 5")), "failed");
    }
    // A rejection cancels the probe of each of these.
    let shapes = ["fan-out URL/ok plain", "fan-out URL/ok guarded", "detached URL/ok"].map(|command| {
        let address = Service::start().address;
        application.ask(&format!("call {address} fail 5"));
        command.replace("URL", &format!("http://{address}"))
    });
    until(application, "call pay fail 1", "failed");
    until(application, "burst stuck 10", "1");
    let probe = wait_for("a probe", || Some(retry(application, &service, "status/503", 3)).filter(|of| of.1 > 0));
    assert_eq!(probe, ("503".to_owned(), 1));

    shapes.iter().for_each(|command| until(application, command, "200"));

    until(application, "call pay cancelled 1", "failed");
    assert_eq!(application.call("pay,pay", "twice"), "ok", "the slot is free, and the guards share it");
    until(application, "call stuck ignored 1", "failed");
    assert_eq!([application.ask("burst pay 10"), application.ask("burst stuck 10")], ["10", "10"]);

    let mut changes = Vec::new();
    while changes.last().is_none_or(|last: &String| !last.ends_with(">closed")) {
        let events = application.events();
        changes.extend(
            events.split(' ').filter_map(|of| of.strip_prefix("pay:")).filter(|of| of.contains('>')).map(str::to_owned),
        );
    }
    assert_eq!(changes, ["closed>open", "open>half_open", "half_open>open", "open>half_open", "half_open>closed"]);
}

pub(crate) fn an_abandoned_call_counts_only_if_the_service_seems_to_hang(language: Language) {
    let (folder, service) = (Folder::new(), Service::start());
    let application =
        &mut Application::with_local_breaker(language, &folder.join("none.sock"), Duration::from_secs(600));
    let name = &service.address.to_string();
    let abandon = |application: &mut Application, ms: u32| {
        let before = service.requests();
        for _ in 0..5 {
            application.ask(&format!("impatient http://{name}/silent {ms}"));
        }
        wait_for("the requests", || (service.requests() == before + 5).then_some(()));
    };
    let state_afterwards = |application: &mut Application| {
        wait_for("the callers to give up", || service.is_idle().then_some(()));
        application.ask(&format!("state {name}"))
    };
    // The first requests load code.
    assert_eq!(application.ask(&format!("fan-out http://{name}/ok plain")), "200");

    application.ask(&format!("burst {name} 1"));
    abandon(application, 1_000);
    application.call(name, "ok");
    assert_eq!(state_afterwards(application), "closed", "another call was answered meanwhile");

    application.ask("release");
    abandon(application, 500);
    assert_eq!(state_afterwards(application), "closed", "the last answer took a second");

    assert_eq!(application.call(name, "ok"), "ok");
    abandon(application, 500);
    application.until_state(name, "open");
}
