//! A breaker that trips on calls with `Retry-After` waits for that time, up to a cap.

use std::time::Duration;

use breaker_core::breaker::state::StateKind::Closed;
use breaker_core::outcome::Call;
use breaker_core::outcome::Outcome::{Success, Throttled};
use breaker_core::policy::{Policy, Recovery};
use breaker_core::reason::Reason;

use crate::support::{Fixture, S};

fn asking(seconds: u64) -> Call {
    Call { retry_after: Some(Duration::from_secs(seconds)), ..Call::of(Throttled) }
}

fn tripped(recovery: Recovery, seconds: u64) -> Fixture {
    let mut fixture = Fixture::new(Policy { recovery, ..Policy::default() });
    while fixture.call_of(S, &asking(seconds)) {}
    fixture
}

/// Asks every `gap_ms` until a call is allowed, and returns how long that took.
fn waited_ms(fixture: &mut Fixture, gap_ms: u64, call: &Call) -> u64 {
    (1..).find(|_| fixture.wait_ms(gap_ms).call_of(S, call)).expect("it is endless") * gap_ms
}

#[test]
fn the_wait_is_what_the_service_asked_for_however_many_calls_there_are() {
    for gap_ms in [1, 550] {
        let mut fixture = tripped(Recovery::Adaptive, 2);
        assert!((2_000..=2_200).contains(&waited_ms(&mut fixture, gap_ms, &asking(5))));
        assert!((5_000..=5_500).contains(&waited_ms(&mut fixture, gap_ms, &Call::of(Success))));
    }
}

#[test]
fn the_wait_is_capped_and_a_fixed_one_is_kept() {
    for (recovery, seconds, expected) in
        [(Recovery::Adaptive, u64::MAX, 30_000..=33_000), (Recovery::Fixed, 2, 15_000..=30_000)]
    {
        assert!(expected.contains(&waited_ms(&mut tripped(recovery, seconds), 100, &Call::of(Success))));
    }
}

#[test]
fn one_answer_rejects_nothing_and_does_not_delay_a_later_outage() {
    let mut fixture = Fixture::new(Policy::default());
    fixture.call_of(S, &asking(30));
    assert!(fixture.call(S, Success) && fixture.state(S) == Closed);
    while fixture.wait_ms(10).call(S, Throttled) {}
    assert!(waited_ms(&mut fixture, 10, &Call::of(Success)) <= 200);
}

#[test]
fn the_wait_is_ignored_for_ten_seconds_after_another_call_was_served_beside_it() {
    let mut fixture = Fixture::new(Policy::default());
    fixture.call_of(S, &asking(30));
    fixture.wait_ms(200).call(S, Success);
    let waits: Vec<u64> = (0..120).map(|_| waited_ms(&mut fixture, 100, &asking(30))).collect();
    let before: u64 = waits.iter().take_while(|wait| **wait < 30_000).sum();
    assert!((9_000..=11_000).contains(&before) && waits[119] >= 30_000, "{waits:?}");
}

#[test]
fn the_first_probe_names_the_wait_that_has_ended() {
    for gap_ms in [1, 550] {
        let mut fixture = tripped(Recovery::Adaptive, 2);
        waited_ms(&mut fixture, gap_ms, &Call::of(Success));
        assert!(fixture.changes().iter().any(|change| change.reason == Reason::RetryAfterOver), "{gap_ms}");
    }
}
