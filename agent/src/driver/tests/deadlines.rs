//! Deadlines take effect at their exact time, whether the timer wakes the driver or later mail does.

use super::*;

/// How long the default policy's first Open lasts at most.
const OPEN_MAX: Duration = Duration::from_secs(30);

#[test]
fn a_service_that_is_called_half_opens_by_time() {
    let mut fixture = Fixture::new();
    let (mut client, mut watcher) = (fixture.connect(None), fixture.connect(None));
    fixture.trip(&mut client, S);
    fixture.ask(&mut watcher, Request::Watch);
    let Response::Rejected(rejection) = fixture.acquire(&mut client, S) else { panic!() };
    let open_for = Duration::from_millis(rejection.retry_after_ms.unwrap());
    // A call just before the Open period ends shows demand.
    fixture.pass(open_for - SECOND);
    assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_)));
    assert!(watcher.events().is_empty());
    fixture.pass(SECOND);
    let events = watcher.events();
    assert!(matches!(&events[..], [(_, Event::Transition { to: State::HalfOpen, .. })]), "{events:?}");
    assert_eq!(fixture.service(&mut client, S).state, State::HalfOpen);
}

#[test]
fn a_service_that_nobody_calls_stays_open_until_somebody_does() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.trip(&mut client, S);
    fixture.pass(OPEN_MAX * 2);
    let status = fixture.service(&mut client, S);
    assert_eq!((status.state, status.retry_after_ms), (State::Open, Some(0)));
    fixture.granted(&mut client, S);
    assert_eq!(fixture.service(&mut client, S).state, State::HalfOpen);
}

/// The probe is never reported. Its lease expires, which counts as a failed probe and reopens the service.
#[test]
fn the_lease_of_a_probe_ends_at_its_time() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(1_000));
    fixture.trip(&mut client, S);
    fixture.pass(OPEN_MAX);
    let probe = permit(fixture.ask(&mut client, acquire(S, WireHold::Detached)));
    fixture.pass(Duration::from_millis(29_999));
    assert_eq!(fixture.service(&mut client, S).state, State::HalfOpen);
    fixture.pass(Duration::from_millis(1));
    let status = fixture.service(&mut client, S);
    assert_eq!((status.state, status.reason.unwrap().code.as_str()), (State::Open, "probe_lease_over"));
    let late = fixture.report(&mut client, probe, CallReport::success());
    assert_eq!(refused(&late), FailureCode::UnknownPermit);
}

#[test]
fn mail_is_answered_after_what_is_due_though_nobody_woke_the_driver() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    let mut watcher = fixture.connect(None);
    fixture.ask(&mut watcher, Request::Watch);
    let (service, action) = (S.to_owned(), WireAction::Disable);
    fixture.ask(&mut root, Request::Operate { service, action, for_ms: Some(500), reason: None });
    watcher.read();
    fixture.now = fixture.now + SECOND;
    assert_eq!(fixture.service(&mut root, S).state, State::Closed);
    assert_eq!(watcher.events().len(), 1);
    assert_eq!(fixture.service(&mut root, S).since_ms, 500, "it happened at its own time");
}

/// An agent whose mailbox is never empty is never woken.
#[test]
fn peers_are_told_by_an_agent_that_always_has_mail() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.trip(&mut client, S);
    fixture.published.borrow_and_update();
    for _ in 0..300 {
        fixture.now = fixture.now + Duration::from_millis(10);
        fixture.ask(&mut client, Request::Query { service: "other".into() });
    }
    let age = fixture.published.borrow().digests.values().next().unwrap().age;
    assert!(age >= SECOND * 2, "{age:?}");
}

#[test]
fn waking_too_early_or_twice_is_harmless() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.trip(&mut client, S);
    fixture.granted(&mut client, "other");
    fixture.pass(SECOND / 2);
    let (registry, wake) = (fixture.driver.engine.registry.clone(), fixture.driver.next_wake());
    fixture.driver.wake(fixture.now);
    fixture.driver.wake(fixture.now);
    assert_eq!((&fixture.driver.engine.registry, fixture.driver.next_wake()), (&registry, wake));
    assert!(client.read().is_empty());
}
