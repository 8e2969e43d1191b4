//! The breaker in the process, which decides while no agent answers.

use std::thread;
use std::time::{Duration, Instant};

use breaker_tests::harness::{Folder, Plan, policy, wait_for};
use rustix::process::Signal;

use super::application::{Application, Language, rejection};
use super::retries::retry;
use super::service::Service;

/// The shortest time after which an abandoned call counts as a timeout. A slow answer raises it, up to the longest.
const HANG_MIN: Duration = Duration::from_millis(90);
const HANG_MAX: Duration = Duration::from_secs(1);

/// A busy process can give a request up before it has begun, so five of them may not be enough.
fn abandon_until_open(application: &mut Application, service: &Service) {
    wait_for("abandoned requests to open the breaker", || {
        for _ in 0..5 {
            application.ask(&format!("impatient http://{}/silent 500", service.address));
        }
        thread::sleep(Duration::from_millis(600));
        (application.ask(&format!("state {}", service.address)) == "open").then_some(())
    });
}

pub(crate) fn the_local_breaker_decides_only_while_no_agent_answers(language: Language) {
    let plan = Plan::new("late", &policy("failure_threshold: off, failure_criteria: {error_rate: off}"));
    let plan = plan.flags(&["--gossip-listen", "off"]);
    let mut application = Application::with_local_breaker(language, &plan.socket(), Duration::from_secs(600));
    let hung = Service::start();
    abandon_until_open(&mut application, &hung);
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

    let agent = plan.start();
    wait_for("the agent to decide", || (application.call("pay", "ok") == "ok").then_some(()));
    application.flush();
    assert_eq!(application.ask("call pay fail 8"), "failed");

    agent.signal(Signal::STOP);
    let answer = wait_for("a rejection", || Some(application.call("pay", "fail")).filter(|answer| answer != "failed"));
    assert!(answer.contains("local breaker"), "{answer}");
    assert_eq!(application.call(&hung.address.to_string(), "ok"), "ok", "the earlier state is discarded");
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

    let cancelled_after = wait_for("a cancelled probe", || {
        let began = Instant::now();
        (application.call("pay", "cancelled") == "failed").then(|| began.elapsed())
    });
    // The slot is free, and the guards share it. Only a probe that has hung may open the breaker again.
    let has_reopened = application.call("pay,pay", "twice") != "ok";
    assert!(!has_reopened || cancelled_after >= HANG_MIN, "{cancelled_after:?}");
    until(application, "call pay,pay twice 1", "ok");
    until(application, "call stuck ignored 1", "failed");
    assert_eq!([application.ask("burst pay 10"), application.ask("burst stuck 10")], ["10", "10"]);

    let mut changes = Vec::new();
    while changes.last().is_none_or(|last: &String| !last.ends_with(">closed")) {
        let events = application.events(1);
        changes.extend(
            events.split(' ').filter_map(|of| of.strip_prefix("pay:")).filter(|of| of.contains('>')).map(str::to_owned),
        );
    }
    let failed_probes = "half_open>open open>half_open ".repeat(1 + usize::from(has_reopened));
    assert_eq!(changes.join(" "), format!("closed>open open>half_open {failed_probes}half_open>closed"));
}

pub(crate) fn an_abandoned_call_counts_only_if_the_service_seems_to_hang(language: Language) {
    let (folder, service) = (Folder::new(), Service::start());
    let application =
        &mut Application::with_local_breaker(language, &folder.join("none.sock"), Duration::from_secs(600));
    let hold_five = |application: &mut Application, name: &str| {
        application.ask(&format!("work 5 cancellable guard:{name}:0"));
        application.until("the calls", |now| now.held == 5);
    };
    let state_after_abandoning = |application: &mut Application, name: &str| {
        application.ask("cancel");
        application.until_ended(5);
        application.ask(&format!("state {name}"))
    };

    application.ask("burst slow 1");
    hold_five(application, "busy");
    thread::sleep(HANG_MAX);
    application.call("busy", "ok");
    assert_eq!(state_after_abandoning(application, "busy"), "closed", "another call was answered meanwhile");

    application.ask("release");
    let began = Instant::now();
    hold_five(application, "slow");
    thread::sleep(2 * HANG_MIN);
    let state = state_after_abandoning(application, "slow");
    assert!(state == "closed" || began.elapsed() >= HANG_MAX, "the last answer took a second");

    assert_eq!(application.call("hung", "ok"), "ok");
    hold_five(application, "hung");
    thread::sleep(HANG_MAX);
    assert_eq!(state_after_abandoning(application, "hung"), "open");

    // These requests are given up before the longest time, which a quick answer must lower.
    assert_eq!(application.call(&service.address.to_string(), "ok"), "ok");
    abandon_until_open(application, &service);
}
