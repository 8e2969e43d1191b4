//! Calls in flight as evidence, on one host.

use std::time::Duration;

use breaker_core::backlog::{CallSource, InFlightChange, PoolUpdate};
use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::{Policy, Rate, WindowShape};
use breaker_core::registry::{Answer, Ask};
use breaker_core::services::permits::{Holder, PermitId};
use breaker_core::services::users::Caller;

use crate::support::{Fixture, S, local_override};

fn warm_up(fixture: &mut Fixture, service: &str) {
    for _ in 0..30 {
        let permit = fixture.permit(service);
        fixture.wait_ms(20).report(permit, Outcome::Success).expect("the permit is outstanding");
    }
}

fn warmed_up(policy: Policy) -> Fixture {
    let mut fixture = Fixture::new(policy);
    warm_up(&mut fixture, S);
    fixture
}

/// Requests a call every 50 ms, and leaves the granted ones in flight.
fn hang(fixture: &mut Fixture, service: &str, calls: usize) -> Vec<PermitId> {
    let granted = |_| match fixture.wait_ms(50).ask(service) {
        Answer::Granted(granted) => Some(granted.permit),
        Answer::Rejected(_) | Answer::Untracked => None,
    };
    (0..calls).filter_map(granted).collect()
}

#[test]
fn overdue_calls_limit_new_ones_and_keep_their_permits() {
    let mut fixture = warmed_up(Policy::default());
    let permits = hang(&mut fixture, S, 20);
    assert_eq!((permits.len(), fixture.rejected(S).reason.code()), (14, "calls_overdue"));
    let outlook = fixture.registry.services().outlook_of(fixture.now, S).unwrap();
    assert!(outlook.needs_permit && !outlook.may_retry);
    for permit in permits {
        fixture.report(permit, Outcome::Success).unwrap();
    }
    fixture.wait_ms(10).advance();
    assert!(!fixture.registry.services().outlook_of(fixture.now, S).unwrap().needs_permit);
    assert_eq!(fixture.effects.limits.iter().map(|(_, reason)| reason.is_some()).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn rare_streams_are_not_overdue_before_their_release() {
    let mut fixture = warmed_up(Policy::default());
    for _ in 0..2 {
        let stream = fixture.permit(S);
        fixture.wait_ms(1_000).report(stream, Outcome::Cancelled).unwrap();
        warm_up(fixture.wait_ms(7_000), S);
    }
    assert_eq!(hang(&mut fixture, S, 20).len(), 20);
    assert!(hang(&mut fixture, S, 20).len() < 20, "a hang is still limited");
}

#[test]
fn a_pause_of_the_caller_is_no_evidence() {
    let mut fixture = warmed_up(Policy::default());
    let permits = hang(&mut fixture, S, 6);
    fixture.wait_ms(5_000);
    assert_eq!(hang(&mut fixture, S, 3).len(), 3);
    for permit in permits {
        fixture.report(permit, Outcome::Success).unwrap();
    }
    assert_eq!(fixture.wait_ms(200).advance().effects.limits, []);
}

#[test]
fn calls_without_permits_count_until_their_source_is_gone() {
    let mut fixture = warmed_up(Policy::default());
    for _ in 0..20 {
        fixture.wait_ms(50).context(|registry, context| {
            registry.track_in_flight(context, S, InFlightChange { began: 1, ended: 0, source: CallSource::default() });
        });
    }
    assert!(!fixture.would_allow(S));
    fixture.context(|registry, context| registry.drop_in_flight(context, S, 20));
    assert_eq!(hang(&mut fixture, S, 5).len(), 5);
}

#[test]
fn an_agent_that_restarts_during_a_hang_uses_the_saved_latency() {
    let mut before = Fixture::new(Policy::default());
    before.call_of(S, &Call { duration: Some(Duration::from_millis(20)), ..Call::of(Outcome::Success) });
    let services = before.registry.services();
    let saved = services.snapshot(before.now, &services.view(S).unwrap().name).unwrap();
    let mut after = Fixture::new(Policy::default());
    after.wait_ms(100).context(|registry, context| registry.restore(context, saved, Duration::ZERO));
    assert_eq!(hang(&mut after, S, 40).len(), 29);
}

#[test]
fn a_trial_whose_body_stalls_does_not_lift_the_limit() {
    let mut fixture = warmed_up(Policy::default());
    hang(&mut fixture, S, 20);
    let headers = Call { duration: Some(Duration::from_millis(20)), ..Call::of(Outcome::Success) };
    let mut trials = 0;
    for _ in 0..25 {
        for permit in hang(&mut fixture, S, 20) {
            fixture.wait_ms(1_000).report_call(permit, &headers).unwrap();
            trials += 1;
        }
    }
    assert!((1..=6).contains(&trials), "{trials}");
}

crate::needs_rule!(unfinished_trials, a_trial_whose_body_stalls_does_not_lift_the_limit);

#[test]
fn shadow_mode_only_counts_the_rejections() {
    let mut fixture = warmed_up(Policy { enforce: Rate::percent(0), ..Policy::default() });
    assert_eq!(hang(&mut fixture, S, 20).len(), 20);
    assert_eq!(fixture.registry.services().view(S).unwrap().totals.would_reject, 6);
}

#[test]
fn an_override_lifts_the_limit() {
    for action in
        [Action::Disable(local_override(None)), Action::MetricsOnly(local_override(None)), Action::ForceClose(None)]
    {
        let mut fixture = warmed_up(Policy::default());
        assert!(hang(&mut fixture, S, 40).len() < 20);
        assert_eq!(hang(fixture.operate(S, action), S, 10).len(), 10);
    }
}

#[test]
fn sustained_delays_the_limit() {
    let mut policy = Policy::default();
    policy.conditions.sustained = Some(Duration::from_secs(2));
    assert_eq!(hang(&mut warmed_up(policy), S, 60).len(), 14 + 40);
}

#[test]
fn the_overdue_calls_of_one_user_do_not_limit_another() {
    let mut fixture = warmed_up(Policy::default());
    hang(&mut fixture, S, 20);
    fixture.caller = Caller::User(2);
    assert_eq!(hang(&mut fixture, S, 10).len(), 10);
}

#[test]
fn a_parent_is_limited_only_if_several_children_hang() {
    let mut fixture = Fixture::new(Policy::default());
    warm_up(&mut fixture, "db/0");
    assert_eq!(hang(&mut fixture, "db/0", 20).len(), 14);
    assert!(fixture.call("db/1", Outcome::Success));
    let granted: usize = (2..22).map(|child| hang(&mut fixture, &format!("db/{child}"), 1).len()).sum();
    assert!(granted < 20, "{granted}");
}

#[test]
fn a_fan_out_that_cancels_its_siblings_gets_past_stuck_calls() {
    let mut fixture = warmed_up(Policy::default());
    hang(&mut fixture, S, 20);
    fixture.wait_ms(2_000).call(S, Outcome::Cancelled);
    let mut request = || {
        fixture.wait_ms(200);
        let permits: Vec<_> =
            (0..20).map_while(|_| fixture.advance().would_allow(S).then(|| fixture.permit(S))).collect();
        permits.iter().filter(|permit| fixture.report(**permit, Outcome::Cancelled).is_ok()).count()
    };
    assert_eq!([(); 4].map(|()| request()), [1, 3, 9, 20]);
}

#[test]
fn a_call_counts_as_slow_when_it_passes_the_duration() {
    for window in [WindowShape::Count { size: 30 }, Policy::default().window] {
        let mut policy = Policy { window, adaptive_concurrency: false, ..Policy::default() };
        policy.conditions.slow_call_rate = Some(Rate::percent(50));
        policy.conditions.slow_call_duration = Duration::from_secs(2);
        let mut fixture = warmed_up(policy);
        (0..30).for_each(|_| _ = fixture.permit(S));
        assert_eq!(fixture.wait_ms(2_000).advance().state(S), StateKind::Closed);
        assert_eq!(fixture.wait_ms(20).rejected(S).reason.code(), "slow_call_rate");
    }
}

#[test]
fn a_slow_call_counts_once() {
    let mut policy = Policy::default();
    policy.conditions.slow_call_rate = Some(Rate::percent(50));
    let mut fixture = warmed_up(policy);
    let permits: Vec<_> = (0..29).map(|_| fixture.permit(S)).collect();
    let slow = Call { duration: Some(Duration::from_secs(6)), ..Call::of(Outcome::Success) };
    fixture.wait_ms(6_000);
    for permit in permits {
        fixture.report_call(permit, &slow).unwrap();
    }
    assert_eq!((fixture.state(S), fixture.counts(S).slow), (StateKind::Closed, 29));
}

/// Reports a known pool, and requests calls that hang. Returns how many are granted before the first rejection.
fn hang_in_known_pool(fixture: &mut Fixture, every_ms: u64) -> usize {
    let slot = fixture.registry.services().find(S).expect("it was called");
    fixture.context(|registry, context| registry.update_pool(context, slot, PoolUpdate::default()));
    let ask = Ask {
        service: S,
        holder: Holder::Connection(9),
        timeout: None,
        is_picked: false,
        source: CallSource { knows_pool: true, ..CallSource::default() },
    };
    let answers =
        (0..1_000).map(|_| fixture.wait_ms(every_ms).context(|registry, context| registry.acquire(context, ask)));
    answers.take_while(|answer| matches!(answer, Ok(Answer::Granted(_)))).count()
}

#[test]
fn a_known_pool_is_limited_only_after_five_seconds_and_two_dozen_calls() {
    let granted = [50, 250].map(|every_ms| hang_in_known_pool(&mut warmed_up(Policy::default()), every_ms));
    assert_eq!(granted, [101, 27]);
}

#[test]
fn the_limit_on_an_assumed_pool_spares_a_known_one_of_the_same_user() {
    let mut fixture = warmed_up(Policy::default());
    assert_eq!(hang(&mut fixture, S, 20).len(), 14);
    assert_eq!(hang_in_known_pool(&mut fixture, 50), 81);
}

#[test]
fn a_few_overdue_calls_fit_into_an_assumed_pool() {
    let mut fixture = warmed_up(Policy::default());
    let granted: usize = (0..12).map(|_| hang(fixture.wait_ms(200), S, 1).len()).sum();
    assert_eq!(granted, 10);
}

#[test]
fn probes_that_hang_free_their_slots_after_five_seconds() {
    let mut fixture = warmed_up(Policy::default());
    fixture.calls(S, Outcome::Failure, 19).wait_ms(5_000).call(S, Outcome::Failure);
    assert_eq!(hang(fixture.wait_ms(30_000), S, 20).len(), 3);
    assert_eq!([2_900, 200].map(|ms| hang(fixture.wait_ms(ms), S, 20).is_empty()), [true, false]);
}
