//! A healthy service keeps its traffic and gets it back, whatever its latencies look like.

use breaker_core::policy::Policy;

use super::pools::{HEALTHY, Load, Pools};

const STEADY: Load = Load { rate: 30.0, latency: 200.0, sigma: 0.3, ..HEALTHY };
const SHAPES: [Load; 4] = [
    Load { cached: 0.4, ..STEADY },
    Load { cached: 0.6, ..STEADY },
    Load { cached: 0.8, ..STEADY },
    Load { latency: 50.0, sigma: 1.2, ..STEADY },
];

/// Asserts that no call is rejected from `within_ms` after an outage. `before` plays what precedes the outage.
fn assert_traffic_returns(within_ms: u64, before: impl Fn(&mut Pools, Load)) {
    let mut losses = Vec::new();
    for (hosts, seed) in (1..=10).flat_map(|seed| [(1, seed), (3, seed)]) {
        for (shape, load) in SHAPES.into_iter().enumerate() {
            let mut pools = Pools::new(hosts, &Policy::default(), seed);
            before(&mut pools, load);
            assert!(pools.run(Load { is_down: true, ..load }, 5_000).rejected > 0);
            pools.run(load, within_ms);
            let rejected = pools.run(load, 10_000).rejected;
            losses.extend((rejected > 0).then_some((hosts, seed, shape, rejected)));
        }
    }
    assert_eq!(losses, [], "hosts, seed, shape and rejected calls");
}

#[test]
#[ignore = "needs an optimized build"]
fn traffic_returns_with_cache_hits_or_a_long_tail() {
    assert_traffic_returns(15_000, |pools, load| assert_eq!(pools.run(load, 15_000).rejected, 0));
}

#[test]
#[ignore = "needs an optimized build"]
fn traffic_returns_to_hosts_that_started_during_the_outage() {
    assert_traffic_returns(15_000, |_, _| {});
}

#[test]
#[ignore = "needs an optimized build"]
fn a_new_host_does_not_mistake_varying_latencies_for_a_queue() {
    for (hosts, seed) in (101..=106).flat_map(|seed| [(1, seed), (4, seed)]) {
        for (rate, latency, sigma) in [(15.0, 400.0, 0.2), (60.0, 80.0, 0.6), (25.0, 150.0, 0.9)] {
            let load = Load { rate, latency, sigma, ..HEALTHY };
            let mut pools = Pools::new(hosts, &Policy::default(), seed);
            pools.run(Load { is_down: true, ..load }, 5_000);
            pools.run(load, 15_000);
            assert_eq!(pools.run(load, 10_000).rejected, 0, "{hosts} hosts, seed {seed}: {load:?}");
        }
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn traffic_returns_to_a_service_that_has_lost_most_of_its_cache() {
    assert_traffic_returns(40_000, |pools, load| _ = pools.run(Load { cached: 0.95, ..load }, 15_000));
}

#[test]
#[ignore = "needs an optimized build"]
fn timeouts_on_part_of_a_service_are_tolerated() {
    let mut losses = Vec::new();
    for (hosts, rate, timeout) in [(1, 12.0, 1_000), (2, 6.0, 1_000), (3, 30.0, 500), (3, 30.0, 1_000)] {
        for seed in 1..=12 {
            let (mut pools, usual) = (Pools::new(hosts, &Policy::default(), seed), Load { rate, timeout, ..HEALTHY });
            pools.run(usual, 20_000);
            pools.run(Load { hanging: 0.58, ..usual }, 20_000);
            let seen = pools.run(Load { hanging: 0.58, ..usual }, 60_000);
            losses.extend((seen.rejected * 100 > seen.wanted * 15).then_some((
                hosts,
                seed,
                seen.rejected,
                seen.wanted,
            )));
        }
    }
    assert_eq!(losses, [], "hosts, seed, rejected and requested calls");
}

#[test]
#[ignore = "needs an optimized build"]
fn timeouts_of_an_overload_are_not_tolerated_beside_cache_hits() {
    let mut losses = Vec::new();
    for (hosts, cached, latency) in [(1, 0.3, 160.0), (3, 0.3, 160.0), (3, 0.4, 160.0), (6, 0.25, 120.0)] {
        for seed in 1..=10 {
            let usual = Load { rate: 150.0 / hosts as f64, timeout: 1_000, workers: 8, cached, ..HEALTHY };
            let mut pools = Pools::new(hosts, &Policy::default(), seed);
            pools.run(usual, 15_000);
            pools.run(Load { latency, ..usual }, 30_000);
            let seen = pools.run(Load { latency, ..usual }, 30_000);
            losses.extend((seen.failed * 4 > seen.served).then_some((hosts, seed, seen.failed, seen.served)));
        }
    }
    assert_eq!(losses, [], "hosts, seed, failed and served calls");
}

#[test]
#[ignore = "needs an optimized build"]
fn an_overload_settles_at_capacity_beside_cache_hits() {
    let mut losses = Vec::new();
    for (hosts, cached, timeout) in
        [(1, 0.6, 500), (3, 0.4, 500), (6, 0.4, 1_000), (3, 0.6, 1_000), (1, 0.8, 1_000), (3, 0.8, 30_000)]
    {
        for seed in 1..=5 {
            // The misses need twice the capacity. The mean latency is 8.3 % above the median.
            let (capacity, workers) = (75.0 * (1.0 - cached), 3);
            let latency = workers as f64 * 1e3 / capacity / 1.083;
            let slow = Load { rate: 150.0 / hosts as f64, timeout, workers, cached, latency, ..HEALTHY };
            let mut pools = Pools::new(hosts, &Policy::default(), seed);
            pools.run(Load { latency: latency / 4.0, ..slow }, 15_000);
            pools.run(slow, 20_000);
            let seen = pools.run(slow, 20_000);
            let misses = f64::from(seen.served) - f64::from(seen.hits);
            losses.extend((misses < 0.8 * 20.0 * capacity).then_some((hosts, cached, timeout, seed, misses)));
        }
    }
    assert_eq!(losses, [], "hosts, share of hits, timeout, seed and served misses");
}

#[test]
fn bursts_of_errors_do_not_keep_a_ramp_going() {
    let (mut pools, load) = (Pools::new(1, &Policy::default(), 1), Load { rate: 20.0, ..HEALTHY });
    pools.run(load, 15_000);
    pools.run(Load { is_down: true, ..load }, 5_000);
    let mut cycle = || pools.run(load, 5_000).rejected + pools.run(Load { is_down: true, ..load }, 220).rejected;
    let rejected = [(); 12].map(|()| cycle());
    assert_eq!(rejected[6..], [0; 6], "{rejected:?}");
}

#[test]
fn brief_slowdown_in_two_steps_is_no_overload() {
    let fast = Load { rate: 100.0, latency: 6.0, sigma: 0.01, ..HEALTHY };
    let mut pools = Pools::new(1, &Policy::default(), 1);
    for (latency, rate, ms) in
        [(6.0, 100.0, 15_000), (80.0, 100.0, 300), (370.0, 100.0, 300), (6.0, 0.0, 400), (6.0, 100.0, 2_000)]
    {
        assert_eq!(pools.run(Load { latency, rate, ..fast }, ms).rejected, 0);
    }
    assert!(pools.world.hosts[0].changes().is_empty());
}

#[test]
#[ignore = "needs an optimized build"]
fn a_slowdown_of_the_cache_misses_beyond_their_timeout_is_tolerated() {
    for (hosts, rate) in [(1, 12.0), (2, 6.0), (3, 12.0)] {
        let usual = Load { rate, timeout: 1_000, cached: 0.4, ..HEALTHY };
        let percent_rejected = [1, 2, 3, 4, 5, 6, 7, 8].map(|seed| {
            let mut pools = Pools::new(hosts, &Policy::default(), seed);
            pools.run(usual, 20_000);
            pools.run(Load { latency: 1_500.0, ..usual }, 20_000);
            let seen = pools.run(Load { latency: 1_500.0, ..usual }, 80_000);
            seen.rejected * 100 / seen.wanted
        });
        assert!(percent_rejected.iter().all(|percent| *percent <= 15), "{hosts} hosts: {percent_rejected:?}");
    }
}
