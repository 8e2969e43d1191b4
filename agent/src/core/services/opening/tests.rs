//! What is told of one stay.

use super::*;
use crate::core::name::ServiceName;

fn order() -> ProbeOrder {
    ProbeOrder::of(1, &ServiceName::parse("payments").unwrap(), 3)
}

fn entered() -> Opening {
    let (judged, on_hearsay, been) = (Judgement::default(), true, Duration::ZERO);
    Opening::enter(at(9_000), Entering { number: 3, how: WayIn::Joined, hosts: 2, judged, on_hearsay, been }, order())
}

fn at(ms: u64) -> MonoTime {
    MonoTime::from_millis(ms)
}

#[test]
fn it_tells_the_phase_of_the_breaker_and_closed_its_own_for_ten_seconds() {
    let mut opening = entered();
    let age = |state, opening: &Opening| {
        let told = opening.told(at(12_000), (&state, at(9_000)));
        (told.phase, told.age.as_secs())
    };
    assert_eq!(age(State::Together { open_until: Some(at(13_000)) }, &opening), (Phase::Open, 3));
    assert_eq!(age(State::Together { open_until: None }, &opening), (Phase::HalfOpen, 3));
    assert_eq!(opening.told_until(), None);
    opening.close(at(11_000));
    assert_eq!(age(State::Closed, &opening), (Phase::Closed, 1));
    assert_eq!(opening.told_until(), Some(at(21_000)));
}
