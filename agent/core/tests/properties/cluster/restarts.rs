//! A service with ample capacity gets its traffic back after a restart, even if it returns slower or with errors.

use breaker_core::outcome::Call;
use breaker_core::policy::Policy;

use super::load::{Arrival, Bursts, Load, failure, lasting, success};
use crate::support::S;
use crate::support::dice::Dice;

fn restart(load: &mut Load) {
    assert!(load.run(5, |_| failure("connection_refused"))[0].rejected > 0);
}

/// Hits take 5 ms and misses about 200 ms, at any load.
fn cache(hit_percent: u64, dice: &mut Dice) -> impl FnMut(Arrival) -> Call {
    move |_| lasting(if dice.below(100) < hit_percent { 5 } else { 120 + dice.below(160) }, success())
}

/// Returns the calls that are rejected from 20 to 30 s after a restart that loses most of the cache.
fn rejected_after_cache_loss(hosts: usize, rate: f64, seed: u64) -> u64 {
    let (mut load, mut dice) = (Load::new(hosts, &Policy::default(), &[(S, rate)], seed), Dice::new(seed));
    load.run(10, cache(95, &mut dice));
    restart(&mut load);
    load.run(20, cache(40, &mut dice));
    load.run(10, cache(40, &mut dice))[0].rejected
}

#[test]
fn a_lost_cache_does_not_keep_traffic_limited() {
    let rejected = rejected_after_cache_loss(1, 30.0, 1);
    assert!(rejected < 50, "{rejected} of about 300 calls");
}
crate::needs_rule!(scheduled_experiment, a_lost_cache_does_not_keep_traffic_limited);

/// Whether a host falls behind its peers depends on chance, so this adds up several runs.
#[test]
#[ignore = "needs an optimized build"]
fn a_lost_cache_leaves_no_host_limited_after_its_peers() {
    let rejected: u64 = (1..=10).map(|seed| rejected_after_cache_loss(5, 20.0, seed)).sum();
    assert!(rejected < 300, "{rejected} of about 10,000 calls");
}
crate::needs_rule!(
    peer_latency,
    #[ignore = "needs an optimized build"]
    a_lost_cache_leaves_no_host_limited_after_its_peers
);

#[test]
fn a_broken_minor_route_does_not_delay_the_recovery_of_the_others() {
    let mut load = Load::steady(3, &[(S, 32.0), (S, 8.0)], 1);
    restart(&mut load);
    let rejected = load.run(20, |call| if call.route == 0 { success() } else { failure("http_500") })[0].rejected;
    assert!(rejected < 130, "{rejected} of about 1,900 good calls");
}
crate::needs_rule!(unrelated_errors, a_broken_minor_route_does_not_delay_the_recovery_of_the_others);

/// Returns the share of the reads that are rejected in 30 s, while a job's bursts of 200 writes a second fail.
fn reads_rejected(hosts: usize, reads: f64, [period_ms, lasts_ms]: [u64; 2], is_young: bool, seed: u64) -> f64 {
    let mut load = Load::new(hosts, &Policy::default(), &[(S, reads), (S, 200.0)], seed);
    load.bursts = Some(Bursts { route: 1, period_ms, lasts_ms });
    load.run(if is_young { 2 } else { 10 }, |_| success());
    if !is_young {
        restart(&mut load);
    }
    let reads = load.run(30, |call| if call.route == 0 { success() } else { failure("http_500") })[0];
    reads.rejected as f64 / (reads.served + reads.rejected) as f64
}

#[test]
fn bursts_of_failures_do_not_keep_a_ramp_going() {
    for (hosts, reads, is_young) in
        [(1, 20.0, true), (1, 20.0, false), (1, 60.0, false), (3, 5.0, true), (3, 20.0, false)]
    {
        for bursts in [[1_000, 60], [2_000, 150]] {
            let rejected = (1..=4).map(|seed| reads_rejected(hosts, reads, bursts, is_young, seed)).sum::<f64>() / 4.0;
            assert!(rejected < 0.1, "{rejected} of {reads} reads a second on {hosts} hosts, {bursts:?}, {is_young}");
        }
    }
}

#[test]
fn a_service_that_fails_its_excess_at_the_end_of_each_second_stays_limited() {
    for (hosts, seed) in [(1, 1), (1, 2), (3, 1), (3, 2)] {
        let (mut load, mut arrived) = (Load::steady(hosts, &[(S, 100.0)], seed), [0; 30]);
        restart(&mut load);
        let after = load.run(30, |call| {
            let in_second = &mut arrived[call.at_ms as usize / 1_000];
            *in_second += 1;
            if *in_second > 30 * hosts { failure("http_500") } else { success() }
        })[0];
        assert!(after.failed < after.served && after.rejected > after.served, "{hosts} hosts: {after:?}");
    }
}

#[test]
fn a_warm_service_has_all_its_traffic_within_a_second_of_the_first_probe() {
    let mut load = Load::steady(1, &[(S, 100.0)], 1);
    restart(&mut load);
    // The wait for the first probe is not a part of the ramp.
    let mut probed_ms = None;
    let after = load.run(5, |call| {
        probed_ms.get_or_insert(call.at_ms);
        success()
    })[0];
    let limited_ms = after.last_rejection_ms - probed_ms.expect("a call was allowed");
    assert!(limited_ms < 1_000, "{limited_ms} ms: {after:?}");
}
crate::needs_rule!(warm_start, a_warm_service_has_all_its_traffic_within_a_second_of_the_first_probe);
