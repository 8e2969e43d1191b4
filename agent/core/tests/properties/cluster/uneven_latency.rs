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

/// Asserts that no call is rejected from 15 s after an outage. `before` plays what precedes the outage.
fn assert_traffic_returns(before: impl Fn(&mut Pools, Load)) {
    let mut losses = Vec::new();
    for (hosts, seed) in [(1, 1), (1, 2), (1, 3), (3, 1), (3, 2)] {
        for (shape, load) in SHAPES.into_iter().enumerate() {
            let mut pools = Pools::new(hosts, &Policy::default(), seed);
            before(&mut pools, load);
            assert!(pools.run(Load { is_down: true, ..load }, 5_000).rejected > 0);
            pools.run(load, 15_000);
            let rejected = pools.run(load, 10_000).rejected;
            losses.extend((rejected > 0).then_some((hosts, seed, shape, rejected)));
        }
    }
    assert_eq!(losses, [], "hosts, seed, shape and rejected calls");
}

#[test]
#[ignore = "needs an optimized build"]
fn traffic_returns_with_cache_hits_or_a_long_tail() {
    assert_traffic_returns(|pools, load| assert_eq!(pools.run(load, 15_000).rejected, 0));
}

#[test]
#[ignore = "needs an optimized build"]
fn traffic_returns_to_hosts_that_started_during_the_outage() {
    assert_traffic_returns(|_, _| {});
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
