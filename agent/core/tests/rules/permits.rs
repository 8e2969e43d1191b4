//! Rulings 5 and 6: permits, their leases, and outcomes without one, in every state.

use std::time::Duration;

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::outcome::Outcome::{Cancelled, Failure, Ignored, Success};
use breaker_core::policy::Verdict;
use breaker_core::registry::{Answer, ReportFate, UnknownPermit};
use breaker_core::time::MonoTime;

use crate::support::{CLIENT, Fixture, S, local_override, probed, three_in_a_row};

fn in_state(state: StateKind) -> Fixture {
    let mut fixture = Fixture::new(probed(Verdict::Permits(5)));
    fixture.call(S, Success);
    match state {
        StateKind::Closed => &mut fixture,
        StateKind::Open => fixture.open(S),
        StateKind::HalfOpen => fixture.half_open(S),
        StateKind::ForcedOpen => fixture.operate(S, Action::ForceOpen(local_override(None))),
        StateKind::Disabled => fixture.operate(S, Action::Disable(local_override(None))),
        StateKind::MetricsOnly => fixture.operate(S, Action::MetricsOnly(local_override(None))),
        StateKind::Ramping => unreachable!("its policy has no ramp"),
    };
    assert_eq!(fixture.state(S), state);
    fixture
}

const STATES: [StateKind; 6] = [
    StateKind::Closed,
    StateKind::Open,
    StateKind::HalfOpen,
    StateKind::ForcedOpen,
    StateKind::Disabled,
    StateKind::MetricsOnly,
];

#[test]
fn outcome_without_permit_counts_only_in_closed_and_metrics_only() {
    for state in STATES {
        let mut fixture = in_state(state);
        let before = fixture.counts(S).total;
        let told = fixture.report_unasked(S, Failure);
        let counts = matches!(state, StateKind::Closed | StateKind::MetricsOnly);
        assert_eq!(told, if counts { ReportFate::Counted } else { ReportFate::Dropped }, "{state:?}");
        assert_eq!(fixture.counts(S).total - before, u64::from(counts), "{state:?}");
        assert_eq!(
            fixture.registry.services().view(S).expect("tracked").totals.dropped,
            u64::from(!counts),
            "{state:?}"
        );
        for nothing in [Ignored, Cancelled] {
            assert_eq!(fixture.report_unasked(S, nothing), ReportFate::Counted, "{state:?}: there is nothing to drop");
        }
    }
}

#[test]
fn an_outcome_of_an_earlier_generation_is_dropped_and_counted_in_every_state() {
    for state in STATES.into_iter().skip(1) {
        let mut fixture = Fixture::new(probed(Verdict::Permits(5)));
        let permit = fixture.permit(S);
        let later = in_state(state);
        match state {
            StateKind::Open => fixture.open(S),
            StateKind::HalfOpen => fixture.half_open(S),
            _ => {
                let local_override = local_override(None);
                let action = match later.state(S) {
                    StateKind::ForcedOpen => Action::ForceOpen(local_override),
                    StateKind::Disabled => Action::Disable(local_override),
                    _ => Action::MetricsOnly(local_override),
                };
                fixture.operate(S, action)
            }
        };
        assert_eq!(fixture.report(permit, Failure), Ok(ReportFate::Dropped), "{state:?}");
        assert_eq!(fixture.counts(S).total, 0, "{state:?}");
        assert_eq!(fixture.registry.services().view(S).expect("tracked").totals.dropped, 1, "{state:?}");
    }
}

#[test]
fn back_in_closed_the_outcomes_of_the_closed_before_are_still_dropped() {
    let mut fixture = Fixture::new(three_in_a_row());
    let late = fixture.permit(S);
    fixture.calls(S, Failure, 3).at_ms(1_000).call(S, Success);
    assert_eq!(fixture.state(S), StateKind::Closed);
    assert_eq!(fixture.report(late, Failure), Ok(ReportFate::Dropped));
    assert_eq!(fixture.counts(S).total, 0);
}

#[test]
fn a_lease_that_runs_out_counts_nowhere_but_in_half_open() {
    for state in [StateKind::Closed, StateKind::Disabled, StateKind::MetricsOnly] {
        let mut fixture = in_state(state);
        let (permit, before) = (fixture.detached(S), fixture.counts(S));
        fixture.at_ms(30_000).advance();
        assert_eq!((fixture.state(S), fixture.counts(S).failed), (state, before.failed), "{state:?}");
        assert_eq!(fixture.report(permit, Failure), Err(UnknownPermit), "{state:?}");
        assert_eq!(fixture.counts(S).failed, 0, "{state:?}");
    }
    let mut fixture = in_state(StateKind::HalfOpen);
    fixture.detached(S);
    fixture.at_ms(30_000).advance();
    assert_eq!((fixture.counts(S).total, fixture.counts(S).failed), (1, 1));
}

#[test]
fn a_lease_is_good_until_the_nanosecond_before_its_end() {
    for (nanos, told) in [(29_999_999_999, Ok(ReportFate::Counted)), (30_000_000_000, Err(UnknownPermit))] {
        for mut fixture in [in_state(StateKind::Closed), in_state(StateKind::HalfOpen)] {
            let permit = fixture.detached(S);
            fixture.now = MonoTime::from_nanos(nanos);
            assert_eq!(fixture.report(permit, Success), told);
        }
    }
}

#[test]
fn connected_caller_keeps_its_permit_however_long_the_call_takes() {
    for state in STATES.into_iter().filter(|state| !matches!(state, StateKind::Open | StateKind::ForcedOpen)) {
        let mut policy = probed(Verdict::Permits(5));
        policy.half_open.max_wait = Duration::from_secs(7_200);
        let mut fixture = Fixture::new(policy);
        match state {
            StateKind::HalfOpen => drop(fixture.open(S).half_open(S)),
            StateKind::Disabled => drop(fixture.operate(S, Action::Disable(local_override(None)))),
            StateKind::MetricsOnly => drop(fixture.operate(S, Action::MetricsOnly(local_override(None)))),
            _ => {}
        }
        let permit = fixture.permit(S);
        fixture.at_ms(3_600_000).call("other", Success);
        assert_eq!(fixture.registry.services().view(S).expect("tracked").in_flight, 1, "{state:?}");
        assert_eq!(fixture.report(permit, Success), Ok(ReportFate::Counted), "{state:?}");
        assert_eq!(fixture.counts(S).total, u64::from(state != StateKind::Disabled), "{state:?}");
    }
}

// Where the call itself may take longer than the lease, the lease waits for it.
#[test]
fn a_lease_never_ends_before_the_call_may() {
    let mut fixture = in_state(StateKind::Closed);
    for (timeout_s, lease_s) in [(5, 30), (30, 30), (31, 31)] {
        let timeout = Some(Duration::from_secs(timeout_s));
        let Answer::Granted(granted) = fixture.ask_as(S, CLIENT, timeout) else { panic!("it is Closed") };
        assert_eq!((granted.lease, granted.timeout), (Duration::from_secs(lease_s), timeout));
    }
}

#[test]
fn the_policy_says_how_long_a_call_may_take_where_the_client_does_not() {
    let mut policy = three_in_a_row();
    policy.timeout = Some(Duration::from_secs(40));
    let mut fixture = Fixture::new(policy);
    let Answer::Granted(silent) = fixture.ask(S) else { panic!("it is Closed") };
    assert_eq!((silent.lease, silent.timeout), (Duration::from_secs(40), Some(Duration::from_secs(40))));
    let Answer::Granted(says) = fixture.ask_as(S, CLIENT, Some(Duration::from_secs(1))) else { panic!("it is Closed") };
    assert_eq!((says.lease, says.timeout), (Duration::from_secs(30), Some(Duration::from_secs(1))));
}

#[test]
fn a_permit_is_used_up_by_its_first_report() {
    let mut fixture = in_state(StateKind::Closed);
    let permit = fixture.permit(S);
    assert_eq!(fixture.report(permit, Success), Ok(ReportFate::Counted));
    assert_eq!(fixture.report(permit, Failure), Err(UnknownPermit));
    assert_eq!((fixture.counts(S).total, fixture.counts(S).failed), (2, 0));
}

// At the agent's limit a call that needs no permit to be safe goes untracked; a probe does not.
#[test]
fn with_all_permits_out_closed_allows_untracked_and_half_open_rejects() {
    let mut fixture = Fixture::with(probed(Verdict::Permits(5)), crate::support::settings());
    for _ in 0..8 {
        fixture.permit("other");
    }
    assert_eq!((fixture.ask(S), fixture.registry.untracked()), (Answer::Untracked, 1));
    fixture.open(S).half_open(S);
    assert!(!fixture.would_allow(S), "a query says the same");
    assert_eq!(fixture.rejected(S).reason.code(), "permits_out");
    fixture.lose(CLIENT);
    fixture.permit(S);
}

#[test]
fn losing_a_connection_in_closed_counts_nowhere() {
    let mut fixture = in_state(StateKind::Closed);
    for _ in 0..100 {
        fixture.permit(S);
    }
    fixture.lose(CLIENT);
    let totals = fixture.registry.services().view(S).expect("tracked").totals;
    assert_eq!((fixture.counts(S).total, fixture.registry.permits().len(), totals.dropped), (1, 0, 0));
}
