//! Ruling 11: operators' states beat everything, say who and why, and end as they should.

use std::time::Duration;

use breaker_core::breaker::Admission;
use breaker_core::breaker::notice::Notice;
use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::outcome::Outcome::{Failure, Success};
use breaker_core::policy::{Policy, Rate};
use breaker_core::registry::Answer;
use breaker_core::time::MonoTime;

use crate::support::{Fixture, S, half_of, local_override, three_in_a_row};

const MINUTE: Option<MonoTime> = Some(MonoTime::from_millis(60_000));

fn told(fixture: &Fixture) -> Vec<&'static str> {
    let exceeded = |notice: &Notice| match notice {
        Notice::Exceeded(reason) => Some(reason.code()),
        Notice::Changed(_) | Notice::Share { .. } | Notice::Cluster(_) => None,
    };
    fixture.notices.iter().filter_map(|(_, notice)| exceeded(notice)).collect()
}

#[test]
fn forced_open_rejects_and_never_leaves_by_time_unless_given_an_end() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.operate(S, Action::ForceOpen(local_override(None)));
    assert_eq!(fixture.at_ms(86_400_000 * 365).advance().state(S), StateKind::ForcedOpen);
    let refusal = fixture.rejected(S);
    assert_eq!((refusal.state, refusal.reason.code(), refusal.retry_after), {
        (StateKind::ForcedOpen, "operator", None)
    });
}

#[test]
fn timed_forced_open_gives_retry_after_and_ends_half_open_with_empty_windows() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.calls(S, Failure, 2).operate(S, Action::ForceOpen(local_override(MINUTE)));
    assert_eq!(fixture.rejected(S).retry_after, Some(Duration::from_secs(60)));
    assert_eq!(fixture.at_ms(59_999).advance().state(S), StateKind::ForcedOpen);
    assert_eq!(fixture.at_ms(60_000).advance().state(S), StateKind::HalfOpen);
    assert_eq!(fixture.changes().last().expect("changed").reason.code(), "operator_hold_over");
    fixture.call(S, Success);
    fixture.calls(S, Failure, 2);
    assert_eq!((fixture.state(S), fixture.counts(S).total), (StateKind::Closed, 2));
}

#[test]
fn disabled_lets_all_through_records_nothing_and_goes_to_closed() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.calls(S, Failure, 3).operate(S, Action::Disable(local_override(MINUTE)));
    fixture.calls(S, Failure, 100);
    assert_eq!(fixture.state(S), StateKind::Disabled);
    assert_eq!(fixture.at_ms(60_000).advance().state(S), StateKind::Closed);
    assert_eq!((fixture.counts(S).total, told(&fixture)), (0, vec![]));
}

#[test]
fn metrics_only_records_never_rejects_and_goes_to_closed_with_an_empty_window() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.operate(S, Action::MetricsOnly(local_override(MINUTE)));
    for _ in 0..100 {
        let Answer::Granted(granted) = fixture.ask(S) else { panic!("it never rejects") };
        assert_eq!(granted.how, Admission::Allowed);
        assert!(fixture.report(granted.permit, Failure).is_ok());
    }
    assert_eq!((fixture.state(S), fixture.counts(S).failed), (StateKind::MetricsOnly, 100));
    assert_eq!(told(&fixture), ["consecutive_failures"], "once per crossing");
    fixture.at_ms(60_000).advance();
    assert_eq!((fixture.state(S), fixture.counts(S).total), (StateKind::Closed, 0));
}

// resilience4j tells of a crossing once and never again.
#[test]
fn metrics_only_tells_of_the_next_crossing_too() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture
        .operate(S, Action::MetricsOnly(local_override(None)))
        .calls(S, Failure, 4)
        .calls(S, Success, 1)
        .calls(S, Failure, 4);
    assert_eq!(told(&fixture).len(), 2);
}

#[test]
fn metrics_only_tells_of_the_next_crossing_when_only_time_has_passed_between() {
    let mut policy = three_in_a_row();
    policy.conditions.failure_threshold = None;
    policy.conditions.failure_count = Some(1);
    let mut fixture = Fixture::new(policy);
    fixture.operate(S, Action::MetricsOnly(local_override(None))).calls(S, Failure, 3);
    assert_eq!(told(&fixture).len(), 1);
    fixture.at_ms(10_000).calls(S, Failure, 3);
    assert_eq!(told(&fixture).len(), 2, "the window had emptied by itself");
}

#[test]
fn a_second_metrics_only_replaces_who_and_until_and_keeps_what_was_seen() {
    let mut fixture = Fixture::new(half_of(10, 4));
    fixture.operate(S, Action::MetricsOnly(local_override(MINUTE))).calls(S, Failure, 4);
    fixture.operate(S, Action::MetricsOnly(local_override(None))).calls(S, Failure, 1);
    assert_eq!((fixture.counts(S).total, told(&fixture).len()), (5, 1));
    assert_eq!(fixture.at_ms(60_000).advance().state(S), StateKind::MetricsOnly);
}

#[test]
fn a_second_word_of_an_operator_replaces_the_first_and_its_end() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.operate(S, Action::ForceOpen(local_override(MINUTE)));
    let mut other = local_override(Some(MonoTime::from_millis(90_000)));
    other.uid = 0;
    fixture.operate(S, Action::ForceOpen(other.clone()));
    let state = fixture.registry.services().view(S).expect("tracked").breaker.state().clone();
    assert_eq!(state.local_override(), Some(&other));
    assert_eq!(fixture.at_ms(60_000).advance().state(S), StateKind::ForcedOpen);
    assert_eq!(fixture.at_ms(90_000).advance().state(S), StateKind::HalfOpen);
}

#[test]
fn an_operators_state_beats_every_other_and_force_close_makes_it_automatic_again() {
    let mut fixture = Fixture::new(three_in_a_row());
    for action in [
        Action::ForceOpen(local_override(None)),
        Action::Disable(local_override(None)),
        Action::MetricsOnly(local_override(None)),
    ] {
        for prepare in [Fixture::open, Fixture::half_open] {
            prepare(&mut fixture, S).operate(S, action.clone());
            assert!(fixture.registry.services().view(S).expect("tracked").breaker.state().local_override().is_some());
            fixture.at_ms(100).calls(S, Success, 5).at_ms(5_000).advance();
            assert!(fixture.registry.services().view(S).expect("tracked").breaker.state().local_override().is_some());
        }
    }
    fixture.operate(S, Action::ForceClose(None)).calls(S, Failure, 3);
    assert_eq!(fixture.state(S), StateKind::Open);
}

#[test]
fn a_word_with_an_end_already_past_ends_at_once() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.at_ms(1_000).operate(S, Action::Disable(local_override(Some(MonoTime::from_millis(1_000)))));
    assert_eq!(fixture.advance().state(S), StateKind::Closed);
}

#[test]
fn a_rejection_names_the_ancestor_that_rejects() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.operate("payments", Action::ForceOpen(local_override(None)));
    let Answer::Rejected(rejected) = fixture.ask("payments/a/b") else { panic!("an ancestor rejects") };
    assert_eq!((rejected.service.as_str(), rejected.refusal.state), ("payments", StateKind::ForcedOpen));
    let totals = fixture.registry.services().view("payments/a/b").expect("tracked").totals;
    assert_eq!((totals.rejected, totals.granted), (1, 0));
}

/// An override of a path applies to that path, whatever its ancestors do.
#[test]
fn overridden_or_unenforced_path_is_allowed_although_an_ancestor_rejects() {
    let unenforced = Policy { enforce: Rate::percent(0), ..three_in_a_row() };
    for word in [Some(Action::Disable(local_override(None))), Some(Action::MetricsOnly(local_override(None))), None] {
        let mut fixture = Fixture::new(Policy { max_concurrent: Some(1), ..three_in_a_row() });
        match word {
            Some(word) => drop(fixture.operate("shop/refunds", word)),
            None => fixture = Fixture::new(three_in_a_row()).policy_for("shop/refunds", unenforced.clone()),
        }
        for state in [StateKind::Open, StateKind::HalfOpen] {
            if state == StateKind::Open {
                fixture.open("shop")
            } else {
                fixture.half_open("shop")
            };
            fixture.permit("shop/refunds");
            fixture.permit("shop/refunds");
            assert!(fixture.would_allow("shop/refunds") && fixture.call("shop/refunds/eu", Failure), "{state:?}");
            assert_eq!(fixture.state("shop"), state, "its calls decide nothing there");
        }
        fixture.open("shop");
        let slot = fixture.context(|registry, context| registry.locate(context, "shop/refunds"));
        let slot = slot.expect("served").expect("tracked").slot;
        let outlook = fixture.registry.services().outlook(fixture.now, slot).expect("tracked");
        assert_eq!(outlook.share, Rate::ALL, "clients are told the same");
        assert_eq!(fixture.rejected("shop/orders").state, StateKind::Open, "its siblings are rejected");
        fixture.operate("shop", Action::ForceOpen(local_override(None)));
        assert_eq!(
            fixture.rejected("shop/refunds").state,
            StateKind::ForcedOpen,
            "the override rejects all paths below it"
        );
        assert!(!fixture.would_allow("shop/refunds"));
    }
}

#[test]
fn of_a_disabled_path_nothing_is_recorded_above_it() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.operate("shop/refunds", Action::Disable(local_override(None)));
    fixture.calls("shop/refunds", Failure, 15);
    fixture.report_unasked("shop/refunds", Failure);
    assert_eq!((fixture.state("shop"), fixture.counts("shop").total), (StateKind::Closed, 0));
}

#[test]
fn a_rejection_names_the_level_that_rejects() {
    for by in ["shop", "shop/refunds", "shop/refunds/eu"] {
        let mut fixture = Fixture::new(three_in_a_row());
        fixture.call("shop/refunds/eu", Success);
        fixture.open(by);
        let Answer::Rejected(rejected) = fixture.ask("shop/refunds/eu") else { panic!("{by} is open") };
        assert_eq!(rejected.service.as_str(), by);
        let queried = fixture.context(|registry, context| {
            registry.query(context.now, context.caller, "shop/refunds/eu", context.policies)
        });
        assert_eq!(queried.expect("served").expect_err("rejected").service.as_str(), by);
        let slot = fixture.context(|registry, context| registry.locate(context, "shop/refunds/eu"));
        let slot = slot.expect("served").expect("tracked").slot;
        assert_eq!(fixture.registry.services().outlook(fixture.now, slot).expect("tracked").by.as_str(), by);
    }
}
