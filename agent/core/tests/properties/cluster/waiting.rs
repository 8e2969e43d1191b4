//! Calls that can wait lose nothing to a pause or a slowdown, and few of them get stuck in a hang.

use breaker_core::policy::Policy;

use super::pools::{HEALTHY, Load, NO_TIMEOUT, Pools};

const WAITING: Load = Load { can_wait: true, threads: 1_000, timeout: NO_TIMEOUT, ..HEALTHY };

fn warmed_up(hosts: usize, load: Load) -> Pools {
    let mut pools = Pools::new(hosts, &Policy::default(), 1);
    pools.run(load, 15_000);
    pools
}

#[test]
#[ignore = "needs an optimized build"]
fn a_delay_of_two_and_a_half_seconds_loses_no_call_without_a_size() {
    for (hosts, rate, latency) in [(1, 40.0, 20.0), (3, 8.0, 20.0), (3, 40.0, 200.0), (1, 200.0, 5.0)] {
        let usual = Load { rate, latency, ..WAITING };
        for (trouble, ms) in [
            (Load { hanging: 1.0, ..usual }, 2_500),
            (Load { hanging: 0.3, ..usual }, 2_500),
            (Load { latency: 2_500.0, sigma: 0.0, ..usual }, 12_000),
            (Load { latency: 2_000.0, sigma: 0.1, ..usual }, 12_000),
            (Load { latency: 1_200.0, sigma: 0.3, ..usual }, 12_000),
            (Load { latency: 600.0, sigma: 0.3, ..usual }, 12_000),
        ] {
            let mut pools = warmed_up(hosts, usual);
            let during = pools.run(trouble, ms);
            pools.release();
            assert_eq!(during.rejected + pools.run(usual, 4_000).rejected, 0, "{hosts} hosts: {trouble:?}");
        }
    }
}

crate::needs_rule!(
    pool_wait,
    #[ignore = "needs an optimized build"]
    a_delay_of_two_and_a_half_seconds_loses_no_call_without_a_size
);

#[test]
fn a_hang_takes_as_few_threads_as_if_calls_could_not_wait() {
    for (hosts, rate, hanging, threads) in [(1, 50.0, 1.0, 50), (3, 8.0, 1.0, 15), (3, 50.0, 0.33, 90)] {
        let usual = Load { rate, ..WAITING };
        let mut pools = warmed_up(hosts, usual);
        let seen = pools.run(Load { hanging, ..usual }, 30_000);
        assert!(seen.threads <= threads && seen.rejected * 2 > seen.wanted, "{hosts} hosts: {seen:?}");
        pools.release();
        pools.run(usual, 300);
        assert_eq!(pools.run(usual, 3_000).rejected, 0, "{hosts} hosts");
    }
}

#[test]
fn known_pool_of_waiting_callers_limits_a_hang_but_tolerates_a_slowdown() {
    let usual = Load { rate: 10.0, threads: 64, knows_pool: true, ..WAITING };
    let seen = warmed_up(3, usual).run(Load { hanging: 1.0, ..usual }, 30_000);
    assert!(seen.threads <= 16, "{seen:?}");
    let seen = warmed_up(3, usual).run(Load { latency: 4_000.0, sigma: 0.1, ..usual }, 30_000);
    assert_eq!(seen.rejected, 0, "{seen:?}");
}
