//! A sick service holds few of its callers' threads, and a healthy one loses no call.

use breaker_core::breaker::state::StateKind;
use breaker_core::cluster::Authority;
use breaker_core::policy::Policy;

use super::pools::{HEALTHY, Load, NO_TIMEOUT, Pools};
use crate::support::S;

const HANGING: Load = Load { hanging: 1.0, timeout: NO_TIMEOUT, ..HEALTHY };

fn warmed_up(hosts: usize, load: Load) -> Pools {
    let mut pools = Pools::new(hosts, &Policy::default(), 1);
    assert_eq!(pools.run(load, 15_000).rejected, 0, "{load:?}");
    pools
}

fn has_entered(pools: &Pools, state: StateKind) -> bool {
    pools.world.hosts.iter().any(|host| host.changes().iter().any(|change| change.to == state))
}

#[test]
#[ignore = "needs an optimized build"]
fn a_hang_is_limited_before_any_call_fails_and_traffic_returns_at_once() {
    for (hosts, rate, hanging, threads) in
        [(1, 50.0, 1.0, 50), (3, 50.0, 1.0, 50), (8, 8.0, 1.0, 15), (3, 50.0, 0.33, 90)]
    {
        let mut pools = warmed_up(hosts, Load { rate, ..HEALTHY });
        let seen = pools.run(Load { rate, hanging, ..HANGING }, 30_000);
        assert!(seen.threads <= threads && seen.failed == 0, "{hosts} hosts: {seen:?}");
        pools.release();
        pools.run(Load { rate, ..HEALTHY }, 300);
        assert_eq!(pools.run(Load { rate, ..HEALTHY }, 3_000).rejected, 0);
    }
}

crate::needs_rule!(
    piles,
    #[ignore = "needs an optimized build"]
    a_hang_is_limited_before_any_call_fails_and_traffic_returns_at_once
);

#[test]
fn known_pool_tolerates_pauses_and_slowdowns_but_limits_a_total_hang() {
    let usual = Load { threads: 1_000, knows_pool: true, ..HEALTHY };
    let hanging = Load { hanging: 1.0, timeout: NO_TIMEOUT, ..usual };
    for hosts in [1, 3] {
        for (trouble, ms) in [(hanging, 2_500), (Load { latency: 2_500.0, sigma: 0.1, ..usual }, 10_000)] {
            let mut pools = warmed_up(hosts, usual);
            let during = pools.run(trouble, ms);
            pools.release();
            assert_eq!(during.rejected + pools.run(usual, 5_000).rejected, 0, "{hosts} hosts: {trouble:?}");
        }
        let mut pools = warmed_up(hosts, usual);
        let seen = pools.run(hanging, 30_000);
        assert!(seen.threads <= usual.threads / 2, "{hosts} hosts: {seen:?}");
        pools.release();
        pools.run(usual, 300);
        assert_eq!(pools.run(usual, 3_000).rejected, 0, "{hosts} hosts");
    }
}

#[test]
fn a_slow_start_does_not_stay_the_baseline() {
    let mut pools = warmed_up(1, Load { latency: 500.0, ..HEALTHY });
    pools.run(HEALTHY, 8_000);
    let seen = pools.run(HANGING, 5_000);
    assert!(seen.threads <= 50, "{seen:?}");
}

#[test]
fn the_timeouts_of_a_past_hang_do_not_open_the_cluster() {
    let mut pools = warmed_up(3, HEALTHY);
    pools.run(Load { timeout: 10_000, rate: 100.0, ..HANGING }, 1_000);
    assert!(pools.run(Load { rate: 40.0, ..HEALTHY }, 12_000).failed > 100);
    assert_eq!(pools.world.entered, []);
}

#[test]
fn without_adaptive_concurrency_a_hang_fills_the_pool() {
    let mut pools = Pools::new(3, &Policy { adaptive_concurrency: false, ..Policy::default() }, 1);
    pools.run(HEALTHY, 5_000);
    let seen = pools.run(HANGING, 6_000);
    assert_eq!((seen.threads, seen.rejected), (HEALTHY.threads, 0));
}

#[test]
#[ignore = "needs an optimized build"]
fn trials_and_probes_hold_few_threads_in_a_hang_of_ten_minutes() {
    for first_timeout in [NO_TIMEOUT, 300] {
        let mut pools = warmed_up(2, Load { rate: 10.0, ..HEALTHY });
        pools.run(Load { rate: 10.0, timeout: first_timeout, ..HANGING }, 6_000);
        assert_eq!(has_entered(&pools, StateKind::Open), first_timeout != NO_TIMEOUT);
        let seen = pools.run(Load { rate: 10.0, ..HANGING }, 600_000);
        assert!(seen.threads <= 22, "{seen:?}");
    }
}

#[test]
fn calls_that_never_end_do_not_block_a_service_that_answers_again() {
    for (hosts, hanging) in [(1, 1.0), (3, 1.0), (3, 0.33)] {
        let mut pools = warmed_up(hosts, HEALTHY);
        assert!(pools.run(Load { hanging, ..HANGING }, 10_000).rejected > 0);
        pools.run(HEALTHY, 10_000);
        assert_eq!(pools.run(Load { burst: 50, ..HEALTHY }, 5_000).rejected, 0);
        assert!(pools.run(HANGING, 5_000).threads < 120, "the next hang is limited too");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn repeated_hangs_whose_calls_stay_stuck_do_not_fill_the_pool() {
    for (hosts, hanging, hang_ms, gap_ms, threads) in [
        (1, 1.0, 2_000, 5_000, 100),
        (3, 1.0, 3_000, 3_000, 100),
        (3, 1.0, 300, 2_000, 100),
        (3, 0.5, 4_000, 4_000, 150),
    ] {
        let mut pools = warmed_up(hosts, HEALTHY);
        for _ in 0..40_000 / (hang_ms + gap_ms) {
            let seen = pools.run(Load { hanging, ..HEALTHY }, hang_ms);
            assert!(seen.threads <= threads, "hangs of {hang_ms} ms: {seen:?}");
            pools.run(HEALTHY, gap_ms);
        }
        pools.run(HEALTHY, 45_000);
        assert_eq!(pools.run(HEALTHY, 5_000).rejected, 0);
    }
}

crate::needs_rule!(
    relapse,
    #[ignore = "needs an optimized build"]
    repeated_hangs_whose_calls_stay_stuck_do_not_fill_the_pool
);

#[test]
fn a_partial_hang_from_the_start_is_limited_once_its_calls_time_out() {
    let (mut pools, partial) =
        (Pools::new(1, &Policy::default(), 1), Load { hanging: 0.25, timeout: 10_000, ..HEALTHY });
    assert!(pools.run(partial, 30_000).threads > 100, "they look like long polls");
    let seen = pools.run(partial, 20_000);
    assert!(seen.threads < 80, "{seen:?}");
}

#[test]
fn a_new_host_is_protected_by_a_quorum_of_peers() {
    for (peers, authority, is_protected) in
        [(2, Authority::Authoritative, true), (1, Authority::Authoritative, false), (2, Authority::Advisory, false)]
    {
        let mut pools = Pools::new(peers + 1, &Policy { authority: Some(authority), ..Policy::default() }, 1);
        pools.callers = 0..peers;
        pools.run(HEALTHY, 5_000);
        pools.run(HANGING, 2_000);
        pools.callers = peers..peers + 1;
        let seen = pools.run(HANGING, 2_000);
        assert_eq!(seen.threads <= 2, is_protected, "{peers} peers, {authority:?}: {seen:?}");
    }
}

crate::needs_rule!(overdue_peers, a_new_host_is_protected_by_a_quorum_of_peers);

#[test]
fn a_host_that_gets_answers_ignores_the_overdue_calls_of_its_peers() {
    let mut pools = warmed_up(3, HEALTHY);
    pools.callers = 0..2;
    pools.run(HANGING, 2_000);
    pools.callers = 2..3;
    pools.run(HEALTHY, 200);
    assert_eq!(pools.run(Load { burst: 50, ..HEALTHY }, 3_000).rejected, 0);
}

#[test]
#[ignore = "needs an optimized build"]
fn a_healthy_service_loses_no_call() {
    let tail = Load { latency: 50.0, sigma: 1.5, long_polls: 0.05, ..HEALTHY };
    let (polls, slow) = (Load { long_polls: 0.3, rate: 8.0, ..HEALTHY }, Load { latency: 100.0, ..HEALTHY });
    let seconds = Load { latency: 4_000.0, sigma: 0.8, rate: 10.0, ..HEALTHY };
    for (usual, changed, ms) in [
        (HEALTHY, Load { burst: 150, ..HEALTHY }, 11_000),
        (HEALTHY, Load { latency: 200.0, ..HEALTHY }, 20_000),
        (HEALTHY, HANGING, 400),
        (slow, Load { latency: 1_000.0, ..slow }, 20_000),
        (slow, Load { rate: 250.0, ..slow }, 5_000),
        (tail, Load { rate: 150.0, ..tail }, 15_000),
        (polls, Load { rate: 40.0, ..polls }, 20_000),
        (seconds, seconds, 20_000),
    ] {
        let mut pools = warmed_up(3, usual);
        let during = pools.run(changed, ms);
        pools.release();
        assert_eq!(during.rejected + pools.run(usual, 5_000).rejected, 0, "{changed:?}");
    }
}

crate::needs_rule!(
    long_polls,
    #[ignore = "needs an optimized build"]
    a_healthy_service_loses_no_call
);

#[test]
fn bursts_of_several_hosts_that_meet_in_one_queue_are_no_overload() {
    let usual = Load { rate: 12.0, workers: 4, ..HEALTHY };
    for burst_gap in [0, 40, 80, 120, 200, 300] {
        let mut pools = warmed_up(3, usual);
        pools.run(Load { burst: 70, burst_gap, ..usual }, 30_000);
        assert!(!has_entered(&pools, StateKind::Ramping), "{burst_gap} ms apart");
    }
}

#[test]
fn a_latency_of_seconds_is_limited_at_first_and_learned_over_minutes() {
    let (mut pools, slow) = (warmed_up(1, HEALTHY), Load { latency: 3_000.0, sigma: 0.1, ..HEALTHY });
    let seen = pools.run(slow, 30_000);
    assert!(seen.threads < 80, "{seen:?}");
    pools.run(slow, 400_000);
    assert_eq!(pools.run(slow, 10_000).rejected, 0);
}

#[test]
#[ignore = "needs an optimized build"]
fn an_overload_settles_at_capacity_without_a_trip_and_never_becomes_the_baseline() {
    for (hosts, rate, latency, timeout, seconds) in [
        (1, 150.0, 120.0, 30_000, 300),
        (3, 50.0, 120.0, 30_000, 20),
        (6, 40.0, 36.0, 500, 10),
        (12, 8.0, 200.0, 30_000, 10),
    ] {
        let usual = Load { rate, timeout, workers: 8, ..HEALTHY };
        let (mut pools, slow) = (warmed_up(hosts, usual), Load { latency, ..usual });
        pools.run(slow, seconds * 1_000);
        let (seen, capacity) = (pools.run(slow, 10_000), 8.0 * 10_000.0 / (latency * 1.083));
        assert!(f64::from(seen.served) > 0.9 * capacity && (seen.threads as f64) < rate, "{hosts} hosts: {seen:?}");
        assert!(has_entered(&pools, StateKind::Ramping) && !has_entered(&pools, StateKind::Open), "{hosts} hosts");
        pools.run(usual, 18_000);
        assert!(pools.world.all_are(S, StateKind::Closed), "{hosts} hosts");
        let baseline = pools.world.hosts[0].registry.services().view(S).unwrap().backlogs.usual_latency().unwrap();
        assert!(baseline.p99.as_millis() < 200, "{hosts} hosts: {baseline:?}");
    }
}

crate::needs_rule!(
    queues,
    #[ignore = "needs an optimized build"]
    an_overload_settles_at_capacity_without_a_trip_and_never_becomes_the_baseline
);

crate::needs_rule!(
    drain,
    #[ignore = "needs an optimized build"]
    an_overload_settles_at_capacity_without_a_trip_and_never_becomes_the_baseline
);

#[test]
#[ignore = "needs an optimized build"]
fn a_quota_is_a_capacity_however_small() {
    for (rate, quota) in [(10.0, 5.0), (10.0, 2.0), (100.0, 5.0), (50.0, 90.0)] {
        let (mut pools, limited) = (warmed_up(3, Load { rate, ..HEALTHY }), Load { rate, quota, ..HEALTHY });
        // The test for a quota waits for 360 successes.
        pools.run(limited, (400_000 / quota as u64).max(30_000));
        let seen = pools.run(limited, 30_000);
        assert!(seen.failed * 2 < seen.rejected && f64::from(seen.served) > 0.7 * 30.0 * quota, "{quota}: {seen:?}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn throttling_that_does_not_depend_on_load_is_tolerated_after_a_test() {
    let (mut pools, random) = (warmed_up(3, HEALTHY), Load { throttled: 0.35, ..HEALTHY });
    assert!(pools.run(random, 60_000).rejected > 0);
    assert_eq!(pools.run(random, 30_000).rejected, 0);
}

#[test]
fn a_service_that_gives_up_on_its_stuck_requests_does_not_trip() {
    for (hosts, rate, hanging) in [(1, 50.0, 0.3), (3, 30.0, 0.4), (5, 100.0, 0.1)] {
        let usual = Load { rate, knows_pool: true, ..HEALTHY };
        let mut pools = warmed_up(hosts, usual);
        for _ in 0..2 {
            pools.run(Load { hanging, ..usual }, 2_500);
            pools.give_up();
            let seen = pools.run(usual, 3_000);
            assert!(seen.failed > 10 && seen.rejected == 0, "{hosts} hosts: {seen:?}");
        }
        assert!(!has_entered(&pools, StateKind::Open), "{hosts} hosts");
    }
}

crate::needs_rule!(overtaken, a_service_that_gives_up_on_its_stuck_requests_does_not_trip);

#[test]
fn slow_errors_trip_at_once_without_answers_and_otherwise_if_they_continue() {
    for (hanging, seconds) in [(1.0, 1), (0.8, 3)] {
        let usual = Load { knows_pool: true, ..HEALTHY };
        let mut pools = warmed_up(1, usual);
        for _ in 0..seconds {
            pools.run(Load { hanging, ..usual }, 1_000);
            pools.give_up();
        }
        pools.run(Load { hanging, ..usual }, 20);
        assert!(has_entered(&pools, StateKind::Open), "{hanging}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn throttling_that_begins_in_a_ramp_is_tested_too() {
    for (hosts, throttled) in [(1, 0.35), (3, 0.35), (3, 0.7)] {
        let (mut pools, random) = (warmed_up(hosts, HEALTHY), Load { throttled, ..HEALTHY });
        pools.run(Load { quota: 20.0 * hosts as f64, ..HEALTHY }, 20_000);
        assert!(pools.world.all_are(S, StateKind::Ramping));
        assert!((0..12).any(|_| pools.run(random, 5_000).rejected == 0), "{throttled} on {hosts} hosts");
    }
}
