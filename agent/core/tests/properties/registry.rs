//! Laws of the registry as a whole, over a small tree of services and with limits that are met all the time.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_core::breaker::Admission;
use breaker_core::breaker::state::{Action, State, StateKind};
use breaker_core::cluster::ClusterSettings;
use breaker_core::digest::FailureDigest;
use breaker_core::name::ServiceName;
use breaker_core::policy::{Jitter, Policy, Verdict};
use breaker_core::registry::{Answer, Settings};
use breaker_core::services::OpenEnds;
use breaker_core::services::permits::{Holder, PermitId};
use breaker_core::switches::RuleSwitches;
use breaker_core::time::MonoTime;
use proptest::prelude::*;

use crate::steps::{Step, any_policy, any_step, call_of};
use crate::support::{Fixture, local_override, settings};

pub(crate) const NAMES: [&str; 6] = ["a", "a/b", "a/b/c", "a/d", "e", "e/f"];

pub(crate) type Steps = Vec<(usize, Step)>;

pub(crate) fn any_steps() -> impl Strategy<Value = Steps> {
    prop::collection::vec((0..NAMES.len(), any_step()), 0..80)
}

fn any_settings() -> impl Strategy<Value = Settings> {
    let ends = prop_oneof![Just(OpenEnds::OnAcquire), Just(OpenEnds::InTime)];
    (1_usize..8, 1_usize..10, ends, any::<bool>()).prop_map(|(services_max, permits_max, open_ends, fresh_evidence)| {
        Settings {
            services_max,
            permits_max,
            open_ends,
            index_seed: 3,
            cluster: ClusterSettings {
                switches: RuleSwitches { fresh_evidence, ..RuleSwitches::ON },
                ..ClusterSettings::alone()
            },
        }
    })
}

fn jittered(mut policy: Policy) -> Policy {
    policy.backoff.jitter = Jitter::Equal;
    policy
}

/// A run: a fixture, the permits given out so far, and all answers.
#[derive(Clone, PartialEq)]
pub(crate) struct Run {
    pub(crate) fixture: Fixture,
    pub(crate) answers: Vec<Answer>,
    permits: Vec<PermitId>,
}

impl Run {
    pub(crate) fn new(policy: Policy, settings: Settings) -> Self {
        Self { fixture: Fixture::with(jittered(policy), settings), answers: Vec::new(), permits: Vec::new() }
    }

    fn ask(&mut self, name: &str, holder: u64, timeout_ms: Option<u64>) -> Answer {
        let timeout = timeout_ms.map(Duration::from_millis);
        let answer = self.fixture.ask_as(name, Holder::Connection(holder), timeout);
        if let Answer::Granted(granted) = &answer {
            self.permits.push(granted.permit);
        }
        self.answers.push(answer.clone());
        answer
    }

    pub(crate) fn step(&mut self, name: &str, step: &Step) {
        let now = self.fixture.now;
        match step {
            Step::Ask { holder, timeout_ms } => drop(self.ask(name, *holder, *timeout_ms)),
            Step::Call(done) => drop(self.fixture.call_of(name, &call_of(*done))),
            Step::Report(_, _) if self.permits.is_empty() => {}
            Step::Report(at, done) => {
                let permit = self.permits[at.index(self.permits.len())];
                let known = self.fixture.registry.permits().peek(permit).is_some();
                let told = self.fixture.report_call(permit, &call_of(*done));
                assert!(known || told.is_err(), "a permit that is not out was taken");
            }
            Step::Unasked(done) => drop(self.fixture.report_unasked(name, done.outcome)),
            Step::Lose(holder) => drop(self.fixture.lose(Holder::Connection(*holder))),
            Step::Wait(ms) => drop(self.fixture.wait_ms(*ms)),
            Step::LocalOverride(state, ms) => {
                let local_override = local_override(ms.map(|ms| now + Duration::from_millis(ms)));
                let action = match state {
                    StateKind::ForcedOpen => Action::ForceOpen(local_override),
                    StateKind::Disabled => Action::Disable(local_override),
                    _ => Action::MetricsOnly(local_override),
                };
                self.fixture.operate(name, action);
            }
            Step::ForceClose => drop(self.fixture.operate(name, Action::ForceClose(None))),
            Step::Reset => drop(self.fixture.operate(name, Action::Reset(None))),
            Step::Open(_) => drop(self.fixture.open(name)),
            Step::HalfOpen => drop(self.fixture.half_open(name)),
        }
    }
}

/// State, probes out, and permits out for itself, of every service.
fn reserved(fixture: &Fixture) -> Vec<(String, StateKind, u64, u64)> {
    let out = |state: &State| match state {
        State::HalfOpen { probes_in_flight, .. } => *probes_in_flight,
        _ => 0,
    };
    let views = fixture.registry.services().views_after(None);
    views
        .map(|view| {
            let state = view.breaker.state();
            (view.name.to_string(), state.kind(), out(state), view.in_flight)
        })
        .collect()
}

/// The probes of each HalfOpen service whose lease has expired.
fn overdue_probes(fixture: &Fixture) -> BTreeMap<String, u64> {
    let views = fixture.registry.services().views_after(None);
    views
        .filter_map(|view| match view.breaker.state() {
            State::HalfOpen { overdue, .. } => Some((view.name.to_string(), *overdue)),
            _ => None,
        })
        .collect()
}

/// `late` has each HalfOpen service's overdue probes that have ended. Each counts, although another has taken its place.
fn check(fixture: &Fixture, settings: &Settings, late: &BTreeMap<String, u64>) -> Result<(), TestCaseError> {
    prop_assert!(fixture.registry.services().tracked() <= settings.services_max);
    prop_assert!(fixture.registry.permits().len() <= settings.permits_max);
    let in_flight: u64 = fixture.registry.services().views_after(None).map(|view| view.in_flight).sum();
    prop_assert_eq!(in_flight, fixture.registry.permits().len() as u64);
    for view in fixture.registry.services().views_after(None) {
        if let Some(parent) = view.name.parent() {
            prop_assert!(fixture.registry.services().view(parent.as_str()).is_some(), "{} has no parent", &view.name);
        }
        let (Verdict::Permits(limit) | Verdict::Successes(limit)) = view.breaker.policy().half_open.verdict;
        if let State::HalfOpen { probes_in_flight, probes, .. } = view.breaker.state() {
            // Only those, and probes without a verdict, make room beyond the limit.
            let limit = limit + late[view.name.as_str()];
            prop_assert!(settings.cluster.switches.fresh_evidence || probes_in_flight + probes.counts().total <= limit);
        }
    }
    Ok(())
}

/// The services that are held shut, or otherwise not Closed.
/// The services that are not Closed, except those that a full store may evict for lack of calls.
fn not_closed(fixture: &Fixture) -> Vec<String> {
    let is_used =
        |name: &String| fixture.registry.services().view(name).is_some_and(|view| !view.is_unused(fixture.now));
    let held = reserved(fixture).into_iter().filter(|(_, state, _, _)| *state != StateKind::Closed);
    held.map(|(name, ..)| name).filter(is_used).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn limits_hold_and_only_closed_services_are_evicted(
        policy in any_policy(),
        settings in any_settings(),
        steps in any_steps(),
    ) {
        let (mut run, mut late) = (Run::new(policy, settings.clone()), BTreeMap::new());
        for (at, step) in &steps {
            // Breakers that are due may close by themselves. A service that is still not closed must not be evicted.
            run.fixture.advance();
            let held = not_closed(&run.fixture);
            let before = overdue_probes(&run.fixture);
            run.step(NAMES[*at], step);
            late = overdue_probes(&run.fixture)
                .into_iter()
                .map(|(name, overdue)| {
                    let ended = before.get(&name).map_or(0, |before| before.saturating_sub(overdue));
                    let count = late.get(&name).unwrap_or(&0) + ended;
                    (name, count)
                })
                .collect();
            check(&run.fixture, &settings, &late)?;
            for name in held {
                prop_assert!(run.fixture.registry.services().view(&name).is_some(), "{} was evicted", name);
            }
        }
    }

    #[test]
    fn an_acquire_reserves_on_every_level_or_on_none(
        policy in any_policy(),
        settings in any_settings(),
        steps in any_steps(),
    ) {
        let mut run = Run::new(policy, settings);
        for (at, step) in &steps {
            run.step(NAMES[*at], step);
            run.fixture.advance();
            let asked = NAMES[usize::from(*at == 0) + 1];
            let mut twin = run.clone();
            let before = reserved(&twin.fixture);
            let answer = twin.ask(asked, 0, None);
            let on_path = |name: &str| asked == name || asked.starts_with(&format!("{name}/"));
            let unenforced = matches!(&answer, Answer::Granted(granted) if granted.how == Admission::WouldReject);
            let allowed = matches!(&answer, Answer::Granted(granted) if granted.how == Admission::Allowed);
            for (name, state, out, _) in reserved(&twin.fixture) {
                // One that is new had none out; one that was there may at most have begun HalfOpen by this acquire.
                let known = before.iter().find(|(known, ..)| *known == name);
                let out_before = known.map_or(0, |(_, _, out, _)| *out);
                let reserves = allowed && on_path(&name) && state == StateKind::HalfOpen;
                prop_assert!(unenforced || out == out_before + u64::from(reserves), "{}: {:?}", name, answer);
            }
        }
    }

    #[test]
    #[ignore = "needs an optimized build"]
    fn a_query_says_what_the_next_acquire_will_and_changes_nothing(
        policy in any_policy(),
        permits_max in 1_usize..10,
        steps in any_steps(),
    ) {
        let settings = Settings { services_max: 6, permits_max, ..settings() };
        let mut run = Run::new(policy, settings);
        for (at, step) in &steps {
            run.step(NAMES[*at], step);
            run.fixture.advance();
            let before = run.clone();
            for name in NAMES {
                let would_allow = run.fixture.would_allow(name);
                prop_assert!(run == before, "looking changed something");
                let mut twin = run.clone();
                let answer = twin.ask(name, 0, None);
                // An acquire takes stale permits back, so that it may find room where the query saw none.
                let room = run.fixture.registry.permits().len() < permits_max;
                prop_assert!(!room || would_allow == !matches!(answer, Answer::Rejected(_)), "{}: {:?}", name, answer);
            }
        }
    }

    #[test]
    fn looking_changes_nothing(policy in any_policy(), settings in any_settings(), steps in any_steps()) {
        let mut run = Run::new(policy, settings);
        for (at, step) in &steps {
            run.step(NAMES[*at], step);
            let before = run.clone();
            let (registry, now) = (&run.fixture.registry, run.fixture.now);
            let seen: usize = registry.services().views_after(None).map(|view| view.breaker.tally(now).counts().total as usize).sum();
            let name = ServiceName::parse(NAMES[*at]).expect("a name");
            let later = registry.services().views_after(Some(&name)).count();
            prop_assert!(seen + later < usize::MAX && registry.deadline().is_none_or(|at| at >= MonoTime::START));
            prop_assert!(run == before);
        }
    }

    #[test]
    fn digests_are_repeatable_and_cover_every_unhealthy_service(
        policy in any_policy(),
        settings in any_settings(),
        steps in any_steps(),
    ) {
        let mut run = Run::new(policy, settings);
        for (at, step) in &steps {
            run.step(NAMES[*at], step);
            let now = run.fixture.now;
            // Each digest has its own sequence number.
            let mut tell = |most| {
                let told = run.fixture.registry.digests(now, most).into_iter();
                told.map(|digest| FailureDigest { sequence: 0, ..digest }).collect::<Vec<_>>()
            };
            let told = tell(100);
            prop_assert_eq!(&tell(100), &told);
            prop_assert_eq!(&tell(1)[..], told.get(..1).unwrap_or(&told));
            let is_unhealthy = |state| matches!(state, StateKind::Open | StateKind::HalfOpen);
            for (name, state, ..) in reserved(&run.fixture) {
                let failed = state == StateKind::Closed && run.fixture.counts(&name).failed > 0;
                let is_reported = told.iter().any(|digest| digest.service.as_str() == name);
                prop_assert!(is_reported || !failed && !is_unhealthy(state), "{}", name);
            }
        }
    }

    #[test]
    fn advancing_early_twice_or_in_many_steps_is_the_same_as_once(
        policy in any_policy(),
        settings in any_settings(),
        steps in any_steps(),
        cuts in prop::collection::vec(0_u64..3_000, 1..6),
    ) {
        let mut at_once = Run::new(policy, settings);
        let mut often = at_once.clone();
        for (at, step) in &steps {
            if let Step::Wait(ms) = step {
                let start = often.fixture.now;
                let mut sorted: Vec<u64> = cuts.iter().map(|cut| *cut.min(ms)).collect();
                sorted.sort_unstable();
                for cut in sorted {
                    often.fixture.now = start + Duration::from_millis(cut);
                    often.fixture.advance().advance();
                }
                often.fixture.now = start;
            }
            at_once.step(NAMES[*at], step);
            often.step(NAMES[*at], step);
            at_once.fixture.advance();
            often.fixture.advance().advance();
            prop_assert!(at_once == often);
        }
    }

    #[test]
    fn the_same_steps_with_the_same_seed_end_in_the_same_registry(
        policy in any_policy(),
        settings in any_settings(),
        steps in any_steps(),
    ) {
        let play = || {
            let mut run = Run::new(policy.clone(), settings.clone());
            for (at, step) in &steps {
                run.step(NAMES[*at], step);
            }
            run
        };
        prop_assert!(play() == play());
    }

    #[test]
    fn nothing_is_due_after_an_advance(policy in any_policy(), settings in any_settings(), steps in any_steps()) {
        let mut run = Run::new(policy, settings);
        for (at, step) in &steps {
            run.step(NAMES[*at], step);
            run.fixture.advance();
            let now = run.fixture.now;
            prop_assert!(run.fixture.registry.deadline().is_none_or(|at| at > now));
        }
    }
}
