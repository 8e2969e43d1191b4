//! Calls that stay stuck after a hang do not keep traffic from the recovered service.

use breaker_core::policy::{Policy, Recovery};

use super::pools::{HEALTHY, Load, NO_TIMEOUT, Pools};

#[test]
#[ignore = "needs an optimized build"]
fn all_hosts_return_soon_after_one_finds_the_hang_over() {
    let usual = Load { rate: 10.0, timeout: NO_TIMEOUT, ..HEALTHY };
    let mut pools = Pools::new(10, &Policy::default(), 1);
    pools.run(usual, 5_000);
    pools.run(Load { hanging: 1.0, ..usual }, 30_000);
    let seconds = (0..60).take_while(|_| pools.run(usual, 1_000).rejected > 0).count();
    assert!(seconds < 14, "calls were rejected for {seconds} s");
}
crate::needs_rule!(
    early_trial,
    #[ignore = "needs an optimized build"]
    all_hosts_return_soon_after_one_finds_the_hang_over
);

/// With a fixed recovery, no early probe corrects a false trip.
#[test]
fn late_timeouts_cost_a_recovered_service_no_traffic() {
    let usual = Load { knows_pool: true, timeout: 30_000, ..HEALTHY };
    for degraded_mode in [true, false] {
        let mut pools = Pools::new(1, &Policy { recovery: Recovery::Fixed, degraded_mode, ..Policy::default() }, 1);
        pools.run(usual, 10_000);
        pools.run(Load { hanging: 1.0, ..usual }, 10_000);
        pools.run(usual, 20_000);
        let seen = pools.run(usual, 20_000);
        assert!(seen.rejected < 100, "{seen:?}");
    }
}
crate::needs_rule!(past_hangs, late_timeouts_cost_a_recovered_service_no_traffic);

/// The timeout is too close to the usual latency for any call to become overdue.
#[test]
fn timeouts_of_long_calls_do_not_trip_a_service_that_has_recovered() {
    let usual = Load { rate: 20.0, latency: 5_000.0, sigma: 0.2, knows_pool: true, timeout: 12_000, ..HEALTHY };
    let mut pools = Pools::new(1, &Policy::default(), 1);
    pools.run(usual, 40_000);
    pools.run(Load { hanging: 1.0, ..usual }, 2_000);
    pools.run(Load { hanging: 0.6, ..usual }, 10_000);
    assert_eq!(pools.run(usual, 30_000).rejected, 0);
}
