//! Shadow mode changes no call.

use std::time::Duration;

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::{Policy, Rate};
use breaker_core::registry::Answer;
use breaker_core::services::PermitPurpose;

use crate::support::{Fixture, S, three_in_a_row};

fn strict(enforce: u32) -> Policy {
    let timeout = Some(Duration::from_secs(1));
    Policy { enforce: Rate::percent(enforce), max_concurrent: Some(1), timeout, ..three_in_a_row() }
}

fn assert_unchanged(fixture: &mut Fixture, service: &str) {
    for _ in 0..3 {
        let Answer::Granted(granted) = fixture.ask(service) else { panic!("{service} was rejected") };
        assert_eq!((granted.may_retry, granted.timeout), (true, None));
    }
    let located = fixture.context(|registry, context| registry.locate(context, service));
    let located = located.expect("a valid name").expect("a free slot");
    let outlook = fixture.registry.services().outlook(fixture.now, located.slot).expect("a tracked service");
    assert_eq!(
        (outlook.share, outlook.purpose, outlook.may_retry, located.timeout),
        (Rate::ALL, PermitPurpose::Tracking, true, None)
    );
}

#[test]
fn no_state_limits_retries_concurrency_or_duration() {
    let mut fixture = Fixture::new(strict(0));
    assert_unchanged(&mut fixture, S);
    assert_unchanged(fixture.open(S), S);
    assert_unchanged(fixture.half_open(S), S);
}

#[test]
fn an_enforced_parent_does_not_change_the_calls_of_a_shadowed_child() {
    let mut fixture = Fixture::new(strict(100)).policy_for("payments/new", strict(0));
    assert_unchanged(fixture.open(S), "payments/new");
}

#[test]
fn successes_after_the_timeout_still_trip() {
    let mut fixture = Fixture::new(strict(0));
    for _ in 0..3 {
        fixture.call_of(S, &Call { duration: Some(Duration::from_secs(2)), ..Call::of(Outcome::Success) });
    }
    assert_eq!(fixture.state(S), StateKind::Open);
}
