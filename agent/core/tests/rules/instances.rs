//! Weights move calls from sick instances, and only where that helps.

mod system;

use breaker_core::instances::{Counts, Evidence, InstanceEvidence, Observation, Siblings};
use breaker_core::name::HostId;
use breaker_core::time::MonoTime;
use system::Balancer::{Apart, Joined, Random};
use system::Fault::{Errors, Hangs, Slower};
use system::System;

const HALF_BUSY: System =
    System { hosts: 10, instances: 3, rate: 60.0, utilization: 0.5, cache_hits: 0.0, balancer: Joined, seed: 1 };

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
    siblings.record(now, "healthy", Observation::Answered { took: None, was_overdue: false }, 10);
    siblings.record(now, "dead", Observation::Failed { was_overdue: false }, 10);
    let lies = [("healthy", Counts { failed: 1e7, ..none }, 99), ("dead", Counts { good: 1e7, ..none }, 0)];
    let listed = lies.map(|(name, counts, run)| (name.into(), InstanceEvidence { counts, run })).into();
    siblings.receive(HostId::new("liar"), Evidence { listed, rest: none });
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

/// Returns the lowest weight of an instance that fails regularly, beside a canary whose 20 calls all succeed.
fn lowest_weight_beside_a_canary(fails_every: u32) -> f64 {
    let (now, answer) = (MonoTime::START, Observation::Answered { took: None, was_overdue: false });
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
    assert!(lowest_weight_beside_a_canary(3) < 0.01);
    assert!(lowest_weight_beside_a_canary(1) < 0.001);
}

#[test]
fn one_call_that_keeps_hanging_reduces_the_weight_until_an_answer() {
    let answer = Observation::Answered { took: None, was_overdue: false };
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
