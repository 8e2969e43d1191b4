//! Weights move calls from sick instances, and only where that helps.

mod system;

use std::time::Duration;

use breaker_core::backlog::Growth;
use breaker_core::instances::{Counts, Evidence, InstanceEvidence, Instances, Observation, Siblings};
use breaker_core::name::{HostId, ServiceName};
use breaker_core::policy::Policy;
use breaker_core::registry::Answer;
use breaker_core::time::MonoTime;
use system::Balancer::{Apart, Joined, Ordered, Random};
use system::Fault::{Delayed, Errors, Hangs, Ignores, Slower};
use system::System;

use crate::support::{Fixture, S, settings};

const HALF_BUSY: System = System {
    hosts: 10,
    instances: 3,
    rate: 60.0,
    utilization: 0.5,
    cache_hits: 0.0,
    spread: 0.0,
    distance_ms: 0,
    late_ms: 500,
    balancer: Joined,
    seed: 1,
};

/// Its instances have room for all calls, and its callers wait for almost two seconds.
const IDLE: System = System { hosts: 4, rate: 40.0, utilization: 0.1, spread: 0.25, late_ms: 1_900, ..HALF_BUSY };

#[test]
#[ignore = "needs an optimized build"]
fn joined_hosts_have_half_the_bad_calls_of_separate_ones_and_restore_the_share() {
    for fault in [Errors(1.0), Errors(0.25), Hangs(1.0), Hangs(0.2), Slower(8.0)] {
        let run = |balancer| System { balancer, ..HALF_BUSY }.run(|instance, _, _| (instance == 0).then_some(fault));
        let (joined, apart) = (run(Joined), run(Apart));
        assert!(joined.bad < apart.bad / 2.0 && joined.restored_after < 30, "{fault:?}: {joined:?}, {apart:?}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn calls_stay_spread_if_all_instances_fail_or_the_healthy_ones_are_too_few() {
    let of_one = [Errors(0.25), Errors(0.4), Errors(1.0), Hangs(0.2), Hangs(1.0), Slower(8.0)].map(|fault| (1, fault));
    for (sick, fault) in of_one.into_iter().chain([(2, Errors(0.2)), (2, Errors(1.0)), (3, Errors(0.3))]) {
        let busy = System { rate: 100.0, utilization: 0.85, ..HALF_BUSY };
        let run = |balancer| System { balancer, ..busy }.run(|instance, _, _| (instance < sick).then_some(fault)).bad;
        assert!(run(Joined) < 1.2 * run(Random), "{sick} with {fault:?}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn a_slowdown_returns_no_calls_to_a_dead_instance() {
    let slowdowns: [fn(u64) -> f64; 5] = [
        |_| 2.0,
        |ms| if ms > 10_000 { 2.0 } else { 1.0 },
        |ms| if ms > 10_000 { 6.0 } else { 1.0 },
        |ms| if ms / 4_000 % 2 == 1 { 4.0 } else { 1.0 },
        |ms| (1.0 + ms as f64 / 8_000.0).min(2.0),
    ];
    for (number, slowdown) in slowdowns.into_iter().enumerate() {
        for (hosts, dead) in [(1, Errors(1.0)), (4, Hangs(1.0)), (10, Errors(1.0))] {
            let fault = |instance, _, ms| Some(if instance == 0 { dead } else { Delayed(slowdown(ms)) });
            let figures = System { hosts, ..IDLE }.run(fault);
            assert!(figures.bad < 50.0, "slowdown {number} on {hosts} hosts: {figures:?}");
        }
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn a_gradual_slowdown_returns_few_calls_to_a_dead_instance_without_rejections() {
    let slowdowns: [fn(u64) -> f64; 2] =
        [|ms| (1.0 + ms as f64 / 4_000.0).min(3.5), |ms| (1.0 + (ms / 5_000) as f64).min(3.0)];
    for (number, slowdown) in slowdowns.into_iter().enumerate() {
        let fault = |instance, _, ms| Some(if instance == 0 { Errors(1.0) } else { Delayed(slowdown(ms)) });
        let mean = (1..=8).map(|seed| System { seed, ..IDLE }.run(fault).bad).sum::<f64>() / 8.0;
        assert!(mean < 50.0, "slowdown {number}: {mean}, and a random choice has 333");
    }
}

#[test]
fn relief_that_does_not_lower_the_latency_is_withdrawn() {
    let growing = |ms: u64| Delayed((1.0 + ms as f64 / 2_000.0).min(4.0));
    let figures = IDLE.run(|instance, _, ms| Some(if instance == 0 { Errors(1.0) } else { growing(ms) }));
    assert!(figures.bad < 110.0, "a random choice has 333: {figures:?}");
}

#[test]
fn a_distant_instance_does_not_excuse_dead_ones() {
    for (balancer, instances) in [(Ordered, 2), (Joined, 3)] {
        let system = System { balancer, instances, distance_ms: 900, ..IDLE };
        let figures = system.run(|instance, _, _| (instance + 1 < instances).then_some(Errors(1.0)));
        assert!(figures.bad < 60.0, "{balancer:?}: {figures:?}");
    }
}

#[test]
fn quick_ignored_answers_neither_attract_calls_nor_lower_a_weight() {
    for (ignoring, distance_ms) in [(0, 0), (1, 0), (0, 900)] {
        let system = System { hosts: 1, instances: 2, distance_ms, ..IDLE };
        let figures = system.run(|instance, _, _| (instance == ignoring).then_some(Ignores));
        assert!(figures.bad < 610.0 && figures.lowest[0] > 0.5, "{figures:?}");
    }
}

#[test]
fn an_answer_refutes_the_runs_of_peers() {
    let (now, none) = (MonoTime::START, Counts::default());
    let answer = Observation::Answered { took: None, was_overdue: false, is_ignored: false };
    let mut siblings = Siblings::new(now);
    siblings.record(now, "healthy", answer, 10);
    for peer in 0..8 {
        let listed = [("sick".into(), InstanceEvidence { counts: Counts { failed: 1.0, ..none }, run: 1 })].into();
        siblings.receive(HostId::new(&peer.to_string()), Evidence { listed, ..Evidence::default() });
    }
    siblings.offer(now, 2);
    siblings.review(now);
    assert!(siblings.weights()["sick"].is_failing);
    siblings.record(now, "sick", answer, 1);
    siblings.review(now);
    assert!(!siblings.weights()["sick"].is_failing);
}

#[test]
fn failures_of_many_instances_are_confined_while_callers_avoid_them_and_have_another() {
    let (now, failure) = (MonoTime::START, Observation::Failed { was_overdue: false });
    let mut siblings = Siblings::new(now);
    siblings.offer(now, 8);
    siblings.record(now, "healthy", Observation::Answered { took: None, was_overdue: false, is_ignored: false }, 10);
    (0..6).for_each(|instance| siblings.record(now, &instance.to_string(), failure, 5));
    assert!(!siblings.confine_failure(now, "0"));
    siblings.review(now);
    assert!(siblings.confine_failure(now, "0"));
    siblings.record(now, "healthy", failure, 1);
    siblings.review(now);
    assert!(!siblings.confine_failure(now, "0"));
}

/// One of two instances dies. Then the other's latency grows by so many milliseconds a second, for four seconds.
fn dead_beside_growth(can_reject: bool, death: Observation, growth_ms: u64) -> (f64, Option<Growth>) {
    let mut siblings = Siblings::new(MonoTime::START);
    siblings.can_reject = can_reject;
    for step in 0..=100_u64 {
        let now = MonoTime::from_millis(step * 100);
        let took = Some(Duration::from_millis(50 + growth_ms * step.saturating_sub(60) / 10));
        siblings.offer(now, 2);
        siblings.record(now, "healthy", Observation::Answered { took, was_overdue: false, is_ignored: false }, 1);
        if step == 30 {
            siblings.record(now, "dead", death, 5);
        }
        siblings.review(now);
    }
    (siblings.spread(), siblings.unrelieved_growth(MonoTime::from_millis(10_000)))
}

#[test]
fn a_queue_spreads_calls_to_a_dead_instance_only_if_they_cannot_be_rejected() {
    for death in [Observation::Overdue, Observation::Failed { was_overdue: false }] {
        assert_eq!(dead_beside_growth(false, death, 300), (1.0, None));
        assert_eq!(dead_beside_growth(false, death, 50), (0.0, None));
        assert_eq!(dead_beside_growth(true, death, 300), (0.0, Some(Growth::Steep)));
        assert_eq!(dead_beside_growth(true, death, 50), (0.0, Some(Growth::Gradual)));
        assert_eq!(dead_beside_growth(true, death, 0), (0.0, None));
    }
}

/// The latency of the only survivor grows for so many tenths of a second after the death of `a` and `b`.
fn beside_two_dead(tenths: u64, growth_ms: u64, can_reject: bool) -> (Siblings, MonoTime) {
    let mut siblings = Siblings::new(MonoTime::START);
    siblings.can_reject = can_reject;
    for step in 0..=30 + tenths {
        let now = MonoTime::from_millis(step * 100);
        siblings.offer(now, 3);
        siblings.record(now, "healthy", answer_after(50 + growth_ms * step.saturating_sub(30) / 10), 1);
        if step >= 30 {
            ["a", "b"]
                .iter()
                .for_each(|dead| siblings.record(now, dead, Observation::Failed { was_overdue: false }, 5));
        }
        siblings.review(now);
    }
    (siblings, MonoTime::from_millis(3_000 + tenths * 100))
}

fn answer_after(ms: u64) -> Observation {
    Observation::Answered { took: Some(Duration::from_millis(ms)), was_overdue: false, is_ignored: false }
}

#[test]
fn without_rejections_long_queue_or_timeouts_spread_calls_to_dead_instances() {
    assert_eq!(beside_two_dead(100, 60, false).0.spread(), 1.0);
    let (mut siblings, now) = beside_two_dead(30, 60, false);
    assert_eq!(siblings.spread(), 0.0);
    siblings.record(now, "healthy", Observation::Failed { was_overdue: true }, 1);
    assert_eq!(siblings.spread(), 1.0);
}

#[test]
fn one_repaired_instance_earns_the_others_a_call_and_the_last_returns_the_capacity() {
    for (tenths, has_returned) in [(80, true), (30, false)] {
        let (mut siblings, now) = beside_two_dead(tenths, 300, true);
        assert!(siblings.may_be_overloaded() && siblings.weights()["b"].weight < 0.01);
        let mut after = |instance, seen| {
            siblings.record(now, instance, seen, 1);
            siblings.review(now);
            (siblings.weights()["b"].weight == 1.0, siblings.has_capacity_returned())
        };
        assert_eq!(after("a", answer_after(50)), (true, false));
        assert_eq!(after("b", Observation::Failed { was_overdue: false }), (false, false));
        assert_eq!(after("b", answer_after(50)), (true, has_returned));
        assert_eq!(after("b", answer_after(50)), (true, false));
    }
}

#[test]
fn dead_instance_is_retried_only_when_a_peers_failures_end() {
    let (mut siblings, now) = beside_two_dead(80, 300, true);
    let mut is_tried_after = |run| {
        let listed =
            [("a".into(), InstanceEvidence { counts: Counts { good: 1.0, failed: 3.0, slow: 0.0 }, run })].into();
        siblings.receive(HostId::new("peer"), Evidence { listed, ..Evidence::default() });
        siblings.review(now);
        siblings.weights()["a"].weight == 1.0
    };
    assert_eq!([0, 0, 3, 0].map(&mut is_tried_after), [false, false, false, true]);
}

#[test]
fn a_balancer_can_reject_only_while_its_service_is_asked() {
    let (mut fixture, mut instances) = (Fixture::with(Policy::default(), settings()), Instances::default());
    instances.offer(fixture.now, &ServiceName::parse(S).unwrap(), 3);
    let mut can_reject = |fixture: &Fixture, seconds| {
        instances.record_guard(fixture.now + Duration::from_secs(seconds), S, fixture.registry.services());
        instances.of(S).unwrap().can_reject
    };
    assert!(!can_reject(&fixture, 0));
    assert!(matches!(fixture.ask(S), Answer::Granted(_)));
    assert!(can_reject(&fixture, 1) && !can_reject(&fixture, 60));
}

/// Two instances get ten calls a second each. For 6 s, `sick` reports every other call to one of them.
fn beside_a_growing_queue(is_limited: bool, sick: impl Fn(&mut Siblings, MonoTime)) -> Siblings {
    let mut siblings = Siblings::new(MonoTime::START);
    siblings.can_reject = true;
    for step in 0..120_u64 {
        let now = MonoTime::from_millis(step * 100);
        siblings.offer(now, 2);
        match step {
            30..90 if step % 2 == 0 => sick(&mut siblings, now),
            ..90 => siblings.record(now, "sick", answer_after(50), 1),
            _ => {}
        }
        siblings.record(now, "healthy", answer_after(50 + 30 * step.saturating_sub(60)), 1);
        if is_limited && step == 80 {
            siblings.record_limit();
        }
        siblings.review(now);
    }
    siblings
}

#[test]
fn an_instance_that_hangs_some_calls_relieves_a_queue_until_they_cause_a_limit() {
    let hang = |siblings: &mut Siblings, now| siblings.record(now, "sick", Observation::Overdue, 1);
    let (free, limited) = (beside_a_growing_queue(false, hang), beside_a_growing_queue(true, hang));
    assert_eq!((free.weights()["sick"].weight, free.avoided_calls()), (1.0, 0));
    assert!(limited.weights()["sick"].weight < 0.01);
    assert_eq!((limited.spread(), limited.avoided_calls()), (0.0, 30));
}

#[test]
fn a_slow_instance_relieves_a_queue_despite_a_limit() {
    let siblings = beside_a_growing_queue(true, |siblings, now| {
        let took = Some(Duration::from_millis(1_500));
        siblings.record(now, "sick", Observation::Overdue, 1);
        siblings.record(now, "sick", Observation::Answered { took, was_overdue: true, is_ignored: false }, 1);
    });
    assert_eq!((siblings.weights()["sick"].weight, siblings.avoided_calls()), (1.0, 0));
}

#[test]
fn hanging_instances_do_not_excuse_each_other_and_are_avoided_once_another_answers() {
    let answer = Observation::Answered { took: None, was_overdue: false, is_ignored: false };
    let mut siblings = Siblings::new(MonoTime::START);
    siblings.offer(MonoTime::START, 12);
    (9..12).for_each(|healthy| siblings.record(MonoTime::START, &healthy.to_string(), answer, 3));
    (0..9).for_each(|frozen| siblings.record(MonoTime::START, &frozen.to_string(), Observation::Overdue, 2));
    let now = MonoTime::from_millis(20_000);
    siblings.review(now);
    assert_eq!((siblings.weights().len(), siblings.avoided_calls()), (9, 0));
    siblings.record(now, "9", answer, 1);
    assert_eq!(siblings.avoided_calls(), 18);
}

#[test]
fn frozen_instances_get_no_trickle_while_calls_wait_but_return_eventually() {
    let answer = Observation::Answered { took: None, was_overdue: false, is_ignored: false };
    let mut siblings = Siblings::new(MonoTime::START);
    (0..5).for_each(|frozen| siblings.record(MonoTime::START, &frozen.to_string(), Observation::Overdue, 3));
    let weights = (1..=60).map(|second| {
        let now = MonoTime::from_millis(second * 1_000);
        siblings.offer(now, 6);
        siblings.record(now, "healthy", answer, 2);
        siblings.review(now);
        siblings.weights().get("0").map_or(1.0, |of| of.weight)
    });
    let weights: Vec<_> = weights.collect();
    assert!(weights[8..29].iter().all(|weight| *weight < 0.005) && weights[59] > 0.2, "{weights:?}");
}

#[test]
fn a_bad_link_moves_only_its_own_hosts_calls() {
    let lowest = HALF_BUSY.run(|instance, host, _| (instance + host == 0).then_some(Errors(1.0))).lowest;
    assert!(lowest[0] < 0.1 && lowest[1..].iter().all(|weight| *weight == 1.0), "{lowest:?}");
}

#[test]
fn healthy_instances_cause_no_message_even_beside_cache_hits() {
    for cache_hits in [0.0, 0.3] {
        assert_eq!(System { cache_hits, utilization: 0.2, ..HALF_BUSY }.run(|_, _, _| None).messages, 0);
    }
}

#[test]
fn one_peer_can_neither_accuse_an_instance_nor_clear_one() {
    let (now, none) = (MonoTime::START, Counts::default());
    let mut siblings = Siblings::new(now);
    siblings.record(now, "healthy", Observation::Answered { took: None, was_overdue: false, is_ignored: false }, 10);
    siblings.record(now, "dead", Observation::Failed { was_overdue: false }, 10);
    let lies = [("healthy", Counts { failed: 1e7, ..none }, 99), ("dead", Counts { good: 1e7, ..none }, 0)];
    let listed = lies.map(|(name, counts, run)| (name.into(), InstanceEvidence { counts, run })).into();
    siblings.receive(HostId::new("liar"), Evidence { listed, rest: none, has_queue: true });
    siblings.review(now);
    assert!(siblings.weights().len() == 1 && siblings.weights()["dead"].is_failing);
}

#[test]
fn a_dead_primary_and_a_dead_backup_both_fail_while_a_third_is_untried() {
    let mut siblings = Siblings::new(MonoTime::START);
    siblings.offer(MonoTime::START, 3);
    for instance in ["primary", "backup"] {
        siblings.record(MonoTime::START, instance, Observation::Failed { was_overdue: false }, 5);
        siblings.review(MonoTime::START);
    }
    assert_eq!(siblings.weights().values().filter(|of| of.is_failing).count(), 2);
}

#[test]
fn one_failure_of_a_backup_does_not_excuse_a_dead_primary() {
    let (now, failure) = (MonoTime::START, Observation::Failed { was_overdue: false });
    let mut siblings = Siblings::new(now);
    siblings.offer(now, 2);
    siblings.record(now, "primary", failure, 8);
    siblings.record(now, "backup", failure, 1);
    siblings.review(now);
    assert!(siblings.weights()["primary"].is_failing);
}

/// Returns the lowest weight of an instance that fails regularly, beside a canary whose 20 calls all succeed.
fn lowest_weight_beside_a_canary(fails_every: u32) -> f64 {
    let (now, answer) = (MonoTime::START, Observation::Answered { took: None, was_overdue: false, is_ignored: false });
    let mut siblings = Siblings::new(now);
    siblings.offer(now, 2);
    let weights = (1..=2_000).map(|call| {
        let stable = if call % fails_every == 0 { Observation::Failed { was_overdue: false } } else { answer };
        siblings.record(now, "stable", stable, 1);
        if call % 100 == 0 {
            siblings.record(now, "canary", answer, 1);
        }
        siblings.review(now);
        siblings.weights().get("stable").map_or(1.0, |of| of.weight)
    });
    weights.fold(1.0, f64::min)
}

#[test]
fn few_good_calls_of_a_canary_expose_only_a_high_failure_rate() {
    assert!(lowest_weight_beside_a_canary(20) > 0.9);
    assert!(lowest_weight_beside_a_canary(12) > 0.9);
    assert!(lowest_weight_beside_a_canary(3) < 0.01);
    assert!(lowest_weight_beside_a_canary(1) < 0.001);
}

#[test]
fn one_call_that_keeps_hanging_reduces_the_weight_until_an_answer() {
    let answer = Observation::Answered { took: None, was_overdue: false, is_ignored: false };
    let mut siblings = Siblings::new(MonoTime::START);
    siblings.offer(MonoTime::START, 2);
    siblings.record(MonoTime::START, "frozen", answer, 100);
    siblings.record(MonoTime::START, "frozen", Observation::Overdue, 1);
    for second in 1..80 {
        let now = MonoTime::from_millis(second * 1_000);
        siblings.record(now, if second == 60 { "frozen" } else { "healthy" }, answer, 10);
        siblings.review(now);
        let is_reduced = siblings.weights().get("frozen").is_some_and(|of| of.weight < 0.5);
        assert!(second % 60 < 8 || is_reduced == (second < 60), "second {second}");
    }
}
