//! Calls in flight: which ones count, and the limit while they are overdue.

use breaker_client::State;
use breaker_tests::harness::wait_for;

use super::application::{Language, rejection, start};
use super::service::Service;

/// The application makes no further call, as when all its threads wait.
pub(crate) fn a_total_hang_is_limited_before_any_call_fails(language: Language) {
    let (agent, mut application) = start(language, "adaptive_concurrency: on");
    application.ask("call pay ok 200");
    application.flush();
    // A slow burst meets the limit before its end.
    assert_ne!(application.ask("burst pay 30"), "0");
    wait_for("the limit", || agent.ctl(&["status", "pay"]).out.contains("overdue").then_some(()));

    // This takes the trial call. A flush brings the decision.
    let answer = wait_for("a rejection", || {
        application.flush();
        application.ask("burst pay 5");
        Some(application.call("pay", "ok")).filter(|answer| answer.contains("overdue"))
    });
    rejection(&answer);
    let status = application.status(&agent, "pay");
    assert_eq!((status.state, status.window.failed), (State::Closed, 0));

    application.ask("release");
    wait_for("the calls to end", || (application.status(&agent, "pay").in_flight == 0).then_some(()));
    wait_for("the limit to end", || (!agent.ctl(&["status", "pay"]).out.contains("overdue")).then_some(()));
    application.until_room_for(50);
}

pub(crate) fn only_calls_that_wait_for_the_service_are_in_flight(language: Language) {
    let (agent, application) = start(language, "adaptive_concurrency: off");
    let hosts = &mut [application];
    // Node reads ahead.
    let unread = u64::from(matches!(language, Language::Node));
    for (command, in_flight) in [
        ("hold URL/silent text/event-stream", 0),
        ("hold URL/events */*", 0),
        ("hold URL/ok */*", 0),
        ("hold URL/stalled */*", unread),
        ("hold URL/silent */*", 1),
        ("impatient URL/stalled 600000", 1),
    ] {
        let service = Service::start();
        for _ in 0..2 {
            assert!(service.call(hosts, "get URL/ok", "200"));
            hosts[0].flush();
        }
        service.call(hosts, command, "ok");
        wait_for("the request", || (service.requests() == 3).then_some(()));
        assert!(service.call(hosts, "get URL/ok", "200"));
        wait_for(command, || {
            (hosts[0].status(&agent, &service.address.to_string()).in_flight == in_flight).then_some(())
        });
    }
}
