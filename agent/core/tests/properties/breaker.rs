//! The breaker, through the registry, against the model.

use std::sync::Arc;
use std::time::Duration;

use breaker_core::breaker::notice::Notice;
use breaker_core::breaker::state::{Action, State, StateKind};
use breaker_core::breaker::{Admission, Breaker};
use breaker_core::outcome::Outcome;
use breaker_core::policy::{Policy, Rate};
use breaker_core::reason::Reason;
use breaker_core::registry::{Answer, ReportFate, Settings, UnknownPermit};
use breaker_core::services::OpenEnds;
use breaker_core::services::permits::Holder;
use breaker_core::time::MonoTime;
use proptest::prelude::*;

use crate::model::{DETACHED, Disposition, Model};
use crate::steps::{Step, any_policy, any_step, call_of};
use crate::support::{Fixture, S, local_override, settings};

struct Pair {
    real: Fixture,
    model: Model,
}

impl Pair {
    fn new(policy: Policy, open_ends: OpenEnds) -> Self {
        let mut settings = Settings { services_max: 1, permits_max: 10_000, open_ends, ..settings() };
        // The model is the state machine alone. `rules/inconclusive_probes.rs` covers the calls beyond its limit.
        settings.cluster.switches.fresh_evidence = false;
        settings.cluster.switches.wrapped_rejections = false;
        Self { real: Fixture::with(policy.clone(), settings), model: Model::new(policy, open_ends) }
    }

    fn ask(&mut self, holder: u64, timeout: Option<Duration>) -> Result<bool, TestCaseError> {
        let now = self.real.now;
        let expected = self.model.ask(now);
        let answer = self.real.ask_as(S, who(holder), timeout);
        match (answer, expected) {
            (Answer::Granted(granted), Some(how)) => {
                prop_assert_eq!(granted.how, how);
                self.model.granted(now, granted.permit, holder, how, timeout);
                Ok(true)
            }
            (Answer::Rejected(rejected), None) => {
                prop_assert_eq!(rejected.refusal.state, self.model.state);
                let timed = matches!(self.model.state, StateKind::Open | StateKind::ForcedOpen);
                let retry_after = self.model.until.filter(|_| timed).map(|until| until.since(now));
                prop_assert_eq!(rejected.refusal.retry_after, retry_after);
                Ok(false)
            }
            (answer, expected) => Err(TestCaseError::fail(format!("{answer:?}, not {expected:?}"))),
        }
    }

    fn report(&mut self, at: usize, done: crate::conditions::Done) -> Result<(), TestCaseError> {
        let expected = match self.model.report(self.real.now, at, done) {
            Disposition::Counted => Ok(ReportFate::Counted),
            Disposition::Dropped => Ok(ReportFate::Dropped),
            Disposition::Unknown => Err(UnknownPermit),
        };
        prop_assert_eq!(self.real.report_call(self.model.permits[at].id, &call_of(done)), expected);
        Ok(())
    }

    /// The model counts only completed calls. `rules/overdue.rs` covers slow calls in flight.
    fn cancel_calls_that_could_become_slow(&mut self) -> Result<(), TestCaseError> {
        let service = self.real.registry.services().view(S);
        if service.is_none_or(|service| service.breaker.policy().conditions.slow_call_rate.is_none()) {
            return Ok(());
        }
        let cancelled = crate::conditions::Done { outcome: Outcome::Cancelled, ms: None, special: false };
        (0..self.model.permits.len()).try_for_each(|at| self.report(at, cancelled))
    }

    fn step(&mut self, step: &Step) -> Result<(), TestCaseError> {
        let (now, services) = (self.real.now, self.real.registry.services());
        let usual = services.view(S).and_then(|service| service.backlogs.usual_latency());
        self.model.usual_p99 = usual.map_or(Duration::ZERO, |usual| usual.p99);
        self.model.usual_median = usual.map(|usual| usual.median);
        self.model.success_gap = services.view(S).map(|service| service.breaker.success_gap());
        match step {
            Step::Ask { holder, timeout_ms } => {
                self.ask(*holder, timeout_ms.map(Duration::from_millis))?;
            }
            Step::Call(done) => {
                if self.ask(0, None)? {
                    self.report(self.model.permits.len() - 1, *done)?;
                }
            }
            Step::Report(_, _) if self.model.permits.is_empty() => {}
            Step::Report(at, done) => self.report(at.index(self.model.permits.len()), *done)?,
            Step::Unasked(done) => {
                let fate = self.model.report_unasked(now, *done);
                let call = call_of(*done);
                let told = self.real.context(|registry, context| registry.report_unasked(context, S, &call, 1));
                prop_assert_eq!(told.map(|reported| reported.counted) == Ok(Some(0)), fate == Disposition::Dropped);
            }
            Step::Lose(holder) => {
                self.model.lose(now, *holder);
                self.real.lose(Holder::Connection(*holder));
            }
            Step::Wait(ms) => {
                self.cancel_calls_that_could_become_slow()?;
                self.real.wait_ms(*ms).advance();
                self.model.advance(self.real.now);
            }
            Step::LocalOverride(..) | Step::ForceClose | Step::Reset | Step::Open(_) | Step::HalfOpen => {
                self.operate(step);
            }
        }
        Ok(())
    }

    fn operate(&mut self, step: &Step) {
        let now = self.real.now;
        self.model.advance(now);
        match step {
            Step::LocalOverride(state, for_ms) => {
                let until = for_ms.map(|ms| now + Duration::from_millis(ms));
                self.model.force(now, *state, until);
                let action = match state {
                    StateKind::ForcedOpen => Action::ForceOpen(local_override(until)),
                    StateKind::Disabled => Action::Disable(local_override(until)),
                    _ => Action::MetricsOnly(local_override(until)),
                };
                self.real.operate(S, action);
            }
            Step::ForceClose | Step::Reset => {
                let reset = matches!(step, Step::Reset);
                self.model.force_close(now, reset);
                self.real.operate(S, if reset { Action::Reset(None) } else { Action::ForceClose(None) });
            }
            Step::HalfOpen => {
                let due = self.model.state == StateKind::Open && self.model.until.is_some_and(|until| now >= until);
                self.model.half_open(now, if due { "recovery_timeout_over" } else { "operator" });
                self.real.half_open(S);
            }
            Step::Open(ms) => {
                let wait = ms.map(Duration::from_millis);
                self.model.open(now, wait, "operator");
                let opened = self.real.context(|registry, context| registry.open(context, S, wait));
                assert!(opened.is_ok());
            }
            _ => unreachable!("not an operator's step"),
        }
    }

    fn compare(&self, policy: &Policy) -> Result<(), TestCaseError> {
        let (now, model) = (self.real.now, &self.model);
        prop_assert_eq!(self.real.state(S), model.state);
        let Some(view) = self.real.registry.services().view(S) else { return Ok(()) };
        let until = match view.breaker.state() {
            State::Open { until } => Some(*until),
            State::HalfOpen { deadline, probes_in_flight, .. } => {
                prop_assert_eq!(*probes_in_flight, model.out());
                *deadline
            }
            state => state.local_override().and_then(|local_override| local_override.until),
        };
        prop_assert_eq!(until, model.until);
        let (counts, live) = (self.real.counts(S), model.live(now));
        let count = |is: &dyn Fn(&crate::conditions::Done) -> bool| live.iter().filter(|done| is(done)).count() as u64;
        prop_assert_eq!(counts.total, live.len() as u64);
        prop_assert_eq!(counts.failed, count(&|done| done.outcome != Outcome::Success));
        prop_assert_eq!(counts.slow, count(&|done| done.is_slow(policy)));
        let changes: Vec<_> =
            self.real.changes().iter().map(|one| (one.at, one.from, one.to, one.reason.code())).collect();
        prop_assert_eq!(changes, model.changes.clone());
        let exceeded = self.real.notices.iter().filter_map(|(_, notice)| match notice {
            Notice::Exceeded(reason) => Some(reason.code()),
            Notice::Changed(_) | Notice::Share { .. } | Notice::Cluster(_) => None,
        });
        prop_assert_eq!(exceeded.collect::<Vec<_>>(), model.exceeded.clone());
        Ok(())
    }
}

fn who(holder: u64) -> Holder {
    if holder == DETACHED { Holder::User(1) } else { Holder::Connection(holder) }
}

fn any_ends() -> impl Strategy<Value = OpenEnds> {
    prop_oneof![Just(OpenEnds::OnAcquire), Just(OpenEnds::InTime)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    #[ignore = "needs an optimized build"]
    fn it_answers_counts_and_changes_as_forty_obvious_lines_do(
        policy in any_policy(),
        open_ends in any_ends(),
        start_ms in prop_oneof![Just(0), 0_u64..5_000],
        steps in prop::collection::vec(any_step(), 0..100),
    ) {
        let mut pair = Pair::new(policy.clone(), open_ends);
        pair.real.at_ms(start_ms);
        for step in &steps {
            pair.step(step)?;
            pair.compare(&policy)?;
        }
    }

    #[test]
    fn of_n_refusals_exactly_the_share_is_enforced_rounded_down(ppm in 0_u32..=1_000_000, refusals in 1_u64..500) {
        let share = Rate::from_ppm(ppm).expect("at most all");
        let mut fixture = Fixture::new(Policy { enforce: share, ..Policy::default() });
        fixture.operate(S, Action::ForceOpen(local_override(None)));
        let mut enforced = 0;
        for n in 1..=refusals {
            let would_allow = fixture.would_allow(S);
            match fixture.ask(S) {
                Answer::Rejected(_) => enforced += 1,
                Answer::Granted(granted) => prop_assert_eq!(granted.how, Admission::WouldReject),
                Answer::Untracked => panic!("there is room"),
            }
            prop_assert_eq!(enforced, n * u64::from(ppm) / 1_000_000);
            prop_assert_eq!(would_allow, enforced == (n - 1) * u64::from(ppm) / 1_000_000);
        }
        let totals = fixture.registry.services().view(S).expect("tracked").totals;
        prop_assert_eq!((totals.rejected, totals.would_reject), (enforced, refusals - enforced));
    }
}

// The model is only as good as what the sequences reach.
#[test]
#[ignore = "needs an optimized build"]
fn the_random_sequences_reach_every_state_and_every_reason() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;
    let mut runner = TestRunner::deterministic();
    let strategy = (any_policy(), any_ends(), prop::collection::vec(any_step(), 100));
    let mut reasons = std::collections::BTreeSet::new();
    let mut moves = std::collections::BTreeSet::new();
    for _ in 0..1_000 {
        let (policy, open_ends, steps) = strategy.new_tree(&mut runner).expect("a case").current();
        let mut pair = Pair::new(policy, open_ends);
        for step in &steps {
            pair.step(step).expect("they agree");
        }
        for (_, from, to, reason) in pair.model.changes {
            reasons.insert(reason);
            moves.insert((from, to));
        }
    }
    assert_eq!(reasons.len(), 16, "{reasons:?}");
    assert_eq!(moves.len(), 30, "each of six states to each other: {moves:?}");
}

#[test]
fn late_joiner_of_a_cluster_trip_is_open_until_the_same_moment() {
    let at = MonoTime::from_millis;
    for (been, since, until) in
        [(0, 10_000, 12_000), (300, 9_700, 11_700), (2_000, 8_000, 10_000), (u64::MAX, 8_000, 10_000)]
    {
        let mut breaker = Breaker::new(Arc::new(Policy::default()), MonoTime::START);
        let (been, whole) = (Duration::from_millis(been), Duration::from_secs(2));
        assert!(breaker.join(at(10_000), Reason::Operator(None), been, whole).is_some(), "it was closed");
        assert_eq!((breaker.since(), breaker.state().open_until()), (at(since), Some(at(until))));
        assert_eq!(breaker.probe_together(MonoTime::from_nanos(at(until).as_nanos() - 1)), None);
        assert!(breaker.probe_together(at(until)).is_some() && breaker.probe_together(at(until)).is_none());
        assert_eq!((breaker.state().kind(), breaker.since()), (StateKind::HalfOpen, at(until)));
        assert_eq!(breaker.state().open_until(), None);
    }
}
