//! What a host sends: the urgency of alerts, rising sequence numbers, and promises that are kept.

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::digest::{Phase, Urgency};
use breaker_core::outcome::{Call, Origin, Outcome};
use breaker_core::policy::Policy;

use super::world::{registry_settings, settings};
use crate::support::{Fixture, S, local_override};

fn host() -> Fixture {
    Fixture::with(Policy::default(), registry_settings(settings(50)))
}

fn urgencies(fixture: &mut Fixture) -> Vec<Urgency> {
    std::mem::take(&mut fixture.effects.alerts).iter().map(|alert| alert.urgency).collect()
}

fn rates(fixture: &mut Fixture) -> Vec<u32> {
    fixture.registry.digests(fixture.now, 9);
    fixture.registry.cluster().status().rates.iter().map(|(_, rate)| *rate).collect()
}

#[test]
fn urgency_rises_from_lone_to_failing_to_trip() {
    let mut fixture = host().policy_for(S, Policy { degraded_mode: false, ..Policy::default() });
    fixture.call(S, Outcome::Failure);
    assert_eq!(urgencies(&mut fixture), [Urgency::Lone]);
    fixture.wait_ms(4).call(S, Outcome::Failure);
    assert_eq!(urgencies(&mut fixture), [], "told a moment ago");
    fixture.wait_ms(1).call(S, Outcome::Failure);
    assert_eq!(urgencies(&mut fixture), [Urgency::Failing]);
    fixture.wait_ms(10).call(S, Outcome::Success);
    fixture.call(S, Outcome::Failure);
    assert_eq!(urgencies(&mut fixture), [Urgency::Lone]);
    fixture.wait_ms(10).calls(S, Outcome::Failure, 9);
    assert_eq!(fixture.state(S), StateKind::Open);
    assert_eq!(urgencies(&mut fixture), [Urgency::Failing, Urgency::Trip]);
}

#[test]
fn host_side_failures_are_not_reported_as_calls_or_a_trip() {
    let mut fixture = host();
    let own = Call { origin: Origin::Host, ..Call::of(Outcome::Failure) };
    for _ in 0..10 {
        fixture.call_of(S, &own);
    }
    assert_eq!(fixture.state(S), StateKind::Open);
    assert_eq!(urgencies(&mut fixture), []);
    let digests = fixture.registry.digests(fixture.now, 9);
    assert!(!digests[0].flags.tripped && digests[0].spans[6].calls == 0);
}

#[test]
fn every_digest_has_a_higher_sequence() {
    let mut fixture = host();
    fixture.call(S, Outcome::Failure);
    let first = fixture.effects.alerts[0].digest.sequence;
    let second = fixture.registry.digests(fixture.now, 9)[0].sequence;
    let third = fixture.registry.digests(fixture.now, 9)[0].sequence;
    assert!(first < second && second < third);
}

#[test]
fn a_promise_that_is_not_kept_is_withdrawn_and_made_again_when_it_is() {
    let mut fixture = host();
    for _ in 0..400 {
        fixture.wait_ms(10).call(S, Outcome::Success);
    }
    assert!(rates(&mut fixture)[0] > 50_000, "a hundred a second");
    for _ in 0..9 {
        fixture.wait_ms(100).call(S, Outcome::Failure);
    }
    assert_eq!(fixture.registry.cluster().status().rates.len(), 0, "withdrawn without waiting for the next making");
    for _ in 0..400 {
        fixture.wait_ms(10).call(S, Outcome::Success);
    }
    assert_eq!(rates(&mut fixture).len(), 1);
}

// Two calls a second promise 32 in 65 s, and a host that has called for ten has not broken that.
#[test]
fn a_host_that_has_just_begun_keeps_what_it_promises() {
    let mut fixture = host();
    for second in 1..=60 {
        for _ in 0..2 {
            fixture.wait_ms(500).call(S, Outcome::Success);
        }
        assert!(second < 4 || rates(&mut fixture).len() == 1, "after {second} s");
    }
}

#[test]
fn a_service_that_falls_silent_is_promised_no_longer() {
    let mut fixture = host();
    for _ in 0..400 {
        fixture.wait_ms(10).call(S, Outcome::Success);
    }
    assert_eq!(rates(&mut fixture).len(), 1);
    fixture.wait_ms(1_500);
    assert_eq!(rates(&mut fixture).len(), 0);
}

#[test]
fn disabled_or_forced_open_service_publishes_no_digest_or_rate() {
    for action in [Action::Disable(local_override(None)), Action::ForceOpen(local_override(None))] {
        let mut fixture = host();
        for _ in 0..400 {
            fixture.wait_ms(10).call(S, Outcome::Success);
        }
        fixture.call(S, Outcome::Failure);
        fixture.operate(S, action);
        assert_eq!(fixture.registry.digests(fixture.now, 9), []);
        assert_eq!(rates(&mut fixture).len(), 0);
    }
}

#[test]
fn metrics_only_service_reports_like_a_closed_one() {
    let mut fixture = host();
    fixture.operate(S, Action::MetricsOnly(local_override(None)));
    fixture.calls(S, Outcome::Failure, 2);
    let digests = fixture.registry.digests(fixture.now, 9);
    assert_eq!(
        (
            digests[0].state,
            digests[0].spans[6].failed,
            digests[0].participation.map(|participation| participation.phase)
        ),
        (StateKind::Closed, 2, None::<Phase>)
    );
}

/// A failure leaves the longest span when more than half of its bucket, a quarter of the span, has: so it is reported
/// for seven eighths to nine eighths of 65.536 s, whether it was the last or the first of its bucket.
#[test]
fn a_long_gone_failure_is_told_no_more() {
    for failed_at in [0, 16_380] {
        let mut fixture = host();
        fixture.at_ms(failed_at).call(S, Outcome::Failure);
        fixture.at_ms(73_728);
        assert_eq!(fixture.registry.digests(fixture.now, 9).len(), 1, "failed at {failed_at} ms");
        fixture.wait_ms(4);
        assert_eq!(fixture.registry.digests(fixture.now, 9).len(), 0, "failed at {failed_at} ms");
        fixture.advance();
        assert_eq!(fixture.registry.deadline(), None, "at rest it wakes for nothing");
    }
}
