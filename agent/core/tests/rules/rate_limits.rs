//! `rate_limit` among the other rules of one host.

use std::time::Duration;

use breaker_core::backlog::CallSource;
use breaker_core::breaker::Admission;
use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::calls::wait::{Wait, WaitClass};
use breaker_core::outcome::Outcome::{Abandoned, Cancelled, Failure, Success};
use breaker_core::policy::{Policy, Rate, RateLimit, Scope};
use breaker_core::registry::{Answer, Ask};

use crate::support::{CLIENT, Fixture, S, local_override, three_in_a_row};

/// One call a second, with a burst of five.
fn limited(depth: usize) -> Policy {
    let limit = RateLimit { calls: 60, per: Duration::from_secs(60), scope: Scope::Cluster };
    Policy { rate_limit: Some((limit, depth)), ..three_in_a_row() }
}

fn allowed(fixture: &mut Fixture, service: &str, calls: usize) -> usize {
    (0..calls).filter(|_| fixture.call(service, Success)).count()
}

#[test]
fn rejection_has_a_hint_and_leaves_the_breaker_closed() {
    let mut fixture = Fixture::new(limited(1));
    assert_eq!(allowed(&mut fixture, S, 100), 5);
    let refusal = fixture.rejected(S);
    assert_eq!((refusal.reason.code(), refusal.retry_after), ("rate_limited", Some(Duration::from_secs(1))));
    assert_eq!((fixture.state(S), fixture.counts(S).failed), (StateKind::Closed, 0));
    assert_eq!(allowed(fixture.wait_ms(1_000), S, 100), 1);
}

#[test]
fn call_needs_room_on_every_level_and_is_charged_only_then() {
    let mut fixture = Fixture::new(limited(1)).policy_for("api/search", limited(2));
    assert_eq!((allowed(&mut fixture, "api/a", 3), allowed(&mut fixture, "api/search", 100)), (3, 2));
    assert_eq!(allowed(&mut fixture, "other", 100), 5);
    let usage = |name| {
        fixture
            .registry
            .services()
            .view(name)
            .map(|view| fixture.registry.services().rate_limits.usage(fixture.now, &view.name).own_calls)
    };
    assert_eq!(["api", "api/a", "api/search"].map(usage), [Some(5), Some(0), Some(2)]);
}

#[test]
fn only_an_unused_permit_is_refunded() {
    for (outcome, left) in [(Cancelled, 5), (Abandoned, 3), (Failure, 3)] {
        let mut fixture = Fixture::new(limited(1));
        for permit in [fixture.permit(S), fixture.permit(S)] {
            fixture.report(permit, outcome).unwrap();
        }
        assert_eq!(allowed(&mut fixture, S, 100), left, "{outcome:?}");
    }
}

#[test]
fn permit_that_is_cancelled_after_a_second_stays_charged() {
    let mut fixture = Fixture::new(limited(1));
    let permits = [(); 5].map(|()| fixture.permit(S));
    for permit in permits {
        fixture.at_ms(1_000).report(permit, Cancelled).unwrap();
    }
    assert_eq!(allowed(&mut fixture, S, 100), 1);
}

#[test]
fn calls_without_a_permit_are_charged() {
    let mut fixture = Fixture::new(limited(1));
    for outcome in [Success, Failure, Cancelled] {
        fixture.report_unasked("payments/a", outcome);
    }
    assert_eq!(allowed(&mut fixture, S, 100), 3);
}

#[test]
fn outlook_forbids_retries_while_an_enforced_limit_is_exhausted() {
    for enforce in [0, 100] {
        let mut fixture = Fixture::new(Policy { enforce: Rate::percent(enforce), ..limited(1) });
        let may_retry =
            |fixture: &Fixture| fixture.registry.services().outlook_of(fixture.now, "payments/a").unwrap().may_retry;
        allowed(&mut fixture, "payments/a", 4);
        assert!(may_retry(&fixture));
        allowed(&mut fixture, S, 1);
        assert_eq!(may_retry(&fixture), enforce == 0);
        assert!(may_retry(fixture.wait_ms(100).advance().wait_ms(1_000).advance()));
    }
}

#[test]
fn shadow_mode_marks_the_calls_that_it_would_reject() {
    let mut fixture = Fixture::new(Policy { enforce: Rate::percent(0), ..limited(1) });
    for (at_ms, expected) in [(0, 5), (1_000, 1), (3_000, 2)] {
        let answers: Vec<_> = (0..20).map(|_| fixture.at_ms(at_ms).ask(S)).collect();
        let count =
            |how| answers.iter().filter(|answer| matches!(answer, Answer::Granted(of) if of.how == how)).count();
        assert_eq!([Admission::Allowed, Admission::WouldReject].map(count), [expected, 20 - expected]);
    }
}

#[test]
fn shadow_mode_does_not_count_jobs_as_rejected() {
    for (class, expected) in [(WaitClass::Immediate, 15), (WaitClass::Job, 0)] {
        let mut fixture = Fixture::new(Policy { enforce: Rate::percent(0), ..limited(1) });
        let source = CallSource { wait: Wait { class, ..Wait::default() }, ..CallSource::default() };
        for _ in 0..20 {
            let ask = Ask { service: S, holder: CLIENT, timeout: None, is_picked: false, source };
            assert!(matches!(
                fixture.context(|registry, context| registry.acquire(context, ask)),
                Ok(Answer::Granted(_))
            ));
        }
        assert_eq!(fixture.registry.services().view(S).unwrap().totals.would_reject, expected, "{class:?}");
    }
}

#[test]
fn partial_enforcement_applies_the_whole_limit() {
    assert_eq!(allowed(&mut Fixture::new(Policy { enforce: Rate::percent(1), ..limited(1) }), S, 100), 5);
}

#[test]
fn disable_lifts_the_limit_and_leaves_no_debt_beyond_the_burst() {
    let mut fixture = Fixture::new(limited(1));
    fixture.operate(S, Action::Disable(local_override(None)));
    assert_eq!(allowed(&mut fixture, S, 100), 100);
    fixture.operate(S, Action::ForceClose(None));
    assert_eq!(allowed(fixture.wait_ms(1_000), S, 100), 1);
}

#[test]
fn tripped_service_recovers_within_the_limit() {
    let mut fixture = Fixture::new(limited(1));
    fixture.calls(S, Failure, 3);
    assert_ne!(fixture.rejected(S).reason.code(), "rate_limited");
    let calls: usize = (0..1_800).map(|_| allowed(fixture.wait_ms(100), S, 1)).sum();
    assert_eq!(fixture.state(S), StateKind::Closed);
    assert!((140..=185).contains(&calls), "{calls}");
}

#[test]
fn new_limit_applies_at_once_and_keeps_the_debt() {
    let mut fixture = Fixture::new(limited(1));
    assert_eq!(allowed(&mut fixture, S, 100), 5);
    let limit = RateLimit { calls: 20, per: Duration::from_secs(1), scope: Scope::Cluster };
    let mut fixture = fixture.policy_for(S, Policy { rate_limit: Some((limit, 1)), ..three_in_a_row() });
    fixture.context(|registry, context| registry.apply_rate_limits(context));
    assert_eq!(allowed(&mut fixture, S, 100), 5);
    assert_eq!(allowed(fixture.wait_ms(250), S, 100), 5);
}
