//! What one service has put into the windows of its ancestors, and takes along when it opens, against plain lists.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_core::breaker::notice::Notice;

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::outcome::Outcome::{Failure, Success, Throttled};
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::{Policy, Rate, Verdict, WindowShape};
use breaker_core::time::MonoTime;
use proptest::prelude::*;

use crate::support::{Fixture, local_override, probed, three_in_a_row};

const HOUR: Duration = Duration::from_secs(3_600);

const NAMES: [&str; 7] = ["a", "a/b", "a/b/c", "a/b/c/d", "a/b/e", "a/f", "g"];

#[derive(Clone, Debug)]
enum Step {
    Report(usize, Outcome),
    Wait(u64),
    Open(usize),
    ForceClose(usize),
}

fn any_step() -> impl Strategy<Value = Step> {
    let name = || 0..NAMES.len();
    prop_oneof![
        20 => (name(), prop_oneof![3 => Just(Success), 3 => Just(Failure), 1 => Just(Throttled)])
            .prop_map(|(at, outcome)| Step::Report(at, outcome)),
        4 => (0_u64..700).prop_map(Step::Wait),
        2 => name().prop_map(Step::Open),
        3 => name().prop_map(Step::ForceClose),
    ]
}

/// What a service has in its window and its run: each call with its time, and the path it came by.
#[derive(Default)]
struct Lists {
    calls: Vec<(MonoTime, &'static str, Outcome)>,
    run: Vec<&'static str>,
}

fn is_below(name: &str, above: &str) -> bool {
    name == above || name.strip_prefix(above).is_some_and(|rest| rest.starts_with('/'))
}

fn path_of(name: &'static str) -> Vec<&'static str> {
    let mut path: Vec<_> = NAMES.into_iter().filter(|above| is_below(name, above)).collect();
    path.sort_by_key(|above| std::cmp::Reverse(above.len()));
    path
}

struct Model {
    policy: Policy,
    lists: BTreeMap<&'static str, Lists>,
}

impl Model {
    /// Takes in a call at every level up to the first that is not Closed, or opens by it; the registry says which do.
    fn told(&mut self, now: MonoTime, name: &'static str, outcome: Outcome, closed: &[&str], opened: &[&'static str]) {
        for level in path_of(name).into_iter().take_while(|level| closed.contains(level)) {
            let list = self.lists.entry(level).or_default();
            list.calls.push((now, name, outcome));
            if let WindowShape::Count { size } = self.policy.window {
                list.calls.drain(..list.calls.len().saturating_sub(size));
            }
            match outcome {
                Success => list.run.clear(),
                Failure => list.run.push(name),
                _ => {}
            }
            if opened.contains(&level) {
                return;
            }
        }
    }

    fn opened(&mut self, name: &str) {
        for (above, list) in self.lists.iter_mut().filter(|(above, _)| **above != name && is_below(name, above)) {
            assert_ne!(*above, name);
            list.calls.retain(|(_, path, _)| !is_below(path, name));
            list.run.retain(|path| !is_below(path, name));
        }
    }

    fn counts(&self, name: &str, now: MonoTime) -> (u64, u64, u64) {
        let Some(list) = self.lists.get(name) else { return (0, 0, 0) };
        let live = |at: MonoTime| match self.policy.window {
            WindowShape::Count { .. } => true,
            WindowShape::Time { bucket, buckets } => {
                let number = |at: MonoTime| u128::from(at.as_nanos()) / bucket.as_nanos();
                number(at) + buckets as u128 > number(now)
            }
        };
        let calls: Vec<_> = list.calls.iter().filter(|(at, _, _)| live(*at)).collect();
        let failed = calls.iter().filter(|(_, _, outcome)| *outcome != Success).count();
        (calls.len() as u64, failed as u64, list.run.len() as u64)
    }
}

fn any_policies() -> impl Strategy<Value = (WindowShape, [u64; 4])> {
    let window = prop_oneof![
        (1_usize..12).prop_map(|size| WindowShape::Count { size }),
        (1_usize..5).prop_map(|buckets| WindowShape::Time { bucket: Duration::from_millis(500), buckets }),
    ];
    (window, [2_u64..9, 2_u64..9, 2_u64..9, 2_u64..9])
}

fn seen(fixture: &Fixture, name: &str) -> (u64, u64, u64) {
    let counts = fixture.counts(name);
    (
        counts.total,
        counts.failed,
        fixture.registry.services().view(name).map_or(0, |view| view.breaker.streak().failures),
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    #[ignore = "needs an optimized build"]
    fn one_that_opens_takes_exactly_its_outcomes_out_of_every_ancestor(
        (window, thresholds) in any_policies(),
        steps in prop::collection::vec(any_step(), 0..150),
    ) {
        let policy = |depth: usize| {
            let mut policy = Policy { window, ..three_in_a_row() };
            policy.conditions.failure_threshold = Some(thresholds[depth]);
            policy.conditions.failure_count = Some(thresholds[3 - depth] + 3);
            // No row gets too old.
            (policy.recovery_timeout, policy.backoff.max) = (HOUR, HOUR);
            policy
        };
        let mut fixture = Fixture::new(policy(0));
        for name in NAMES {
            fixture = fixture.policy_for(name, policy(path_of(name).len() - 1));
        }
        let mut model = Model { policy: policy(0), lists: BTreeMap::new() };
        for step in steps {
            let closed: Vec<_> = NAMES.into_iter().filter(|name| fixture.state(name) == StateKind::Closed).collect();
            let noticed = fixture.notices.len();
            let told = match step {
                Step::Report(at, outcome) => {
                    fixture.report_unasked(NAMES[at], outcome);
                    Some((NAMES[at], outcome))
                }
                Step::Wait(ms) => {
                    fixture.wait_ms(ms);
                    None
                }
                Step::Open(at) => {
                    fixture.open(NAMES[at]);
                    None
                }
                Step::ForceClose(at) => {
                    fixture.operate(NAMES[at], Action::ForceClose(None));
                    model.lists.remove(NAMES[at]);
                    None
                }
            };
            let opened: Vec<_> = fixture.notices[noticed..]
                .iter()
                .filter(|(_, notice)| matches!(notice, Notice::Changed(change) if change.to == StateKind::Open))
                .map(|(name, _)| NAMES.into_iter().find(|known| *known == name.as_str()).expect("known"))
                .collect();
            prop_assert!(opened.len() <= 1, "one outcome opens one service at most: {:?}", opened);
            if let Some((name, outcome)) = told {
                model.told(fixture.now, name, outcome, &closed, &opened);
            }
            opened.iter().for_each(|name| model.opened(name));
            for name in NAMES {
                prop_assert_eq!(seen(&fixture, name), model.counts(name, fixture.now), "{}", name);
            }
        }
    }
}

// An intermediate service that trips removes its outcomes from its ancestors, including the child's. When the child
// trips later, its outcomes must not be removed a second time.
#[test]
fn outcomes_removed_with_a_parent_are_not_removed_again_with_its_child() {
    for window in [WindowShape::Count { size: 100 }, three_in_a_row().window] {
        let policy = |threshold| {
            let mut policy = Policy { window, ..three_in_a_row() };
            policy.conditions.failure_threshold = Some(threshold);
            policy
        };
        let mut fixture = Fixture::new(policy(100)).policy_for("a/b/c", policy(4));
        for _ in 0..2 {
            fixture.report_unasked("a/f", Failure);
        }
        for _ in 0..3 {
            fixture.report_unasked("a/b/c", Failure);
        }
        assert_eq!((fixture.open("a/b").state("a/b"), seen(&fixture, "a")), (StateKind::Open, (2, 2, 2)));
        fixture.report_unasked("a/b/c", Failure);
        assert_eq!((fixture.state("a/b/c"), seen(&fixture, "a")), (StateKind::Open, (2, 2, 2)));
    }
}

// Calls that were under way as it opened, or that a client made before it knew.
#[test]
fn late_outcomes_of_an_open_service_do_not_reach_its_parent() {
    let mut fixture = Fixture::new(three_in_a_row());
    for _ in 0..5 {
        fixture.report_unasked("a/b", Failure);
    }
    assert_eq!((fixture.state("a/b"), fixture.state("a")), (StateKind::Open, StateKind::Closed));
    assert_eq!(seen(&fixture, "a"), (0, 0, 0));
}

// Its failures do not even touch the ancestors by the outcome that opens it.
#[test]
fn the_outcome_that_opens_a_service_is_not_seen_above_it() {
    let mut top = three_in_a_row();
    top.conditions.failure_threshold = Some(3);
    let mut fixture = Fixture::new(top);
    fixture.calls("a/b", Failure, 3);
    assert_eq!(fixture.path_of_states(), [(StateKind::Closed, StateKind::Open)]);
    assert_eq!((fixture.state("a"), seen(&fixture, "a")), (StateKind::Closed, (0, 0, 0)));
    assert!(fixture.call_of("a", &Call::of(Failure)));
    assert_eq!(seen(&fixture, "a"), (1, 1, 1));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    /// However its policy and an operator see to it that it does not open itself.
    #[test]
    #[ignore = "needs an optimized build"]
    fn one_child_that_fails_never_opens_its_parent_for_healthy_siblings(
        (window, thresholds) in any_policies(),
        held in prop::option::of(prop_oneof![
            Just(Action::Disable(local_override(None))), Just(Action::MetricsOnly(local_override(None))), Just(Action::ForceClose(None)),
        ]),
        steps in prop::collection::vec((prop_oneof![4 => 1_usize..4, 1 => 4_usize..6], 0_u64..300), 0..200),
    ) {
        let policy = |depth: usize| {
            let mut policy = Policy { window, minimum_throughput: thresholds[3], ..three_in_a_row() };
            policy.conditions.failure_threshold = Some(thresholds[depth]);
            policy.conditions.failure_count = Some(thresholds[3 - depth]);
            policy.conditions.error_rate = Some(Rate::percent(50));
            policy
        };
        let mut fixture = Fixture::new(policy(0));
        for name in NAMES {
            fixture = fixture.policy_for(name, policy(path_of(name).len() - 1));
        }
        if let Some(action) = held {
            fixture.operate("a/b", action);
        }
        for (at, wait) in steps {
            // All below a/b fail, and a/f is well.
            let outcome = if is_below(NAMES[at], "a/b") { Failure } else { Success };
            fixture.wait_ms(wait).call(NAMES[at], outcome);
            prop_assert_eq!(fixture.state("a"), StateKind::Closed);
        }
    }
}

// Addresses come and go, and none of them fails often enough to open.
#[test]
fn many_children_that_fail_a_little_open_their_parent() {
    let mut fixture = Fixture::new(three_in_a_row());
    for number in 1..=3 {
        assert_eq!(fixture.state("a"), StateKind::Closed, "{number}");
        fixture.call(&format!("a/{number}"), Failure);
    }
    assert_eq!((fixture.state("a"), fixture.rejected("a/5").reason.code()), (StateKind::Open, "consecutive_failures"));
}

#[test]
fn directly_called_parent_trips_without_failing_children() {
    let mut fixture = Fixture::new(three_in_a_row());
    fixture.call("a/b", Success);
    fixture.calls("a", Failure, 3);
    assert_eq!(fixture.state("a"), StateKind::Open);
}

/// The whole service was down, and one of its children stays down.
#[test]
fn one_dead_child_does_not_block_its_parents_recovery() {
    for verdict in [Verdict::Successes(3), Verdict::Permits(3)] {
        let mut fixture = Fixture::new(probed(verdict));
        fixture.calls("a/b", Success, 1).calls("a/f", Success, 1).open("a").half_open("a");
        for _ in 0..2 {
            assert!(fixture.call("a/b", Failure) && fixture.call("a/f", Success));
        }
        assert_eq!(fixture.state("a"), StateKind::HalfOpen);
        fixture.call("a/f", Success);
        assert_eq!(fixture.state("a"), StateKind::Closed);
    }
}

#[test]
fn probes_that_fail_through_two_children_reopen_their_parent() {
    let mut fixture = Fixture::new(probed(Verdict::Successes(3)));
    fixture.open("a").half_open("a");
    fixture.call("a/b", Failure);
    assert_eq!(fixture.state("a"), StateKind::HalfOpen);
    fixture.call("a/f", Failure);
    assert_eq!(fixture.state("a"), StateKind::Open);
}
