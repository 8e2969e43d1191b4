//! An overloaded service gets the calls that it can serve, and one that is only slower gets all.

use breaker_core::breaker::state::StateKind::Closed;
use breaker_core::policy::Policy;

use crate::support::S;
use crate::traffic::{Behaviour, DEAD, HEALTHY, Traffic};

fn slower(work_ms: f64) -> Behaviour {
    Behaviour { work_ms, ..HEALTHY }
}

#[test]
#[ignore = "needs an optimized build"]
fn overload_settles_at_capacity_and_never_becomes_the_baseline() {
    for (rate, workers, work_ms) in [(240.0, 8, 39.0), (240.0, 8, 65.0), (240.0, 8, 130.0), (30.0, 1, 60.0)] {
        let mut traffic = Traffic::new(Policy::default(), rate, workers);
        let capacity = workers as f64 * 1_000.0 / work_ms;
        assert!(traffic.run(15, slower(work_ms)).trips <= 2, "{work_ms} ms");
        for minute in 0..5 {
            let served = traffic.run(60, slower(work_ms));
            let is_settled = served.trips == 0 && served.failed * 100 <= served.good;
            assert!(
                is_settled && served.good as f64 > 0.9 * 60.0 * capacity,
                "{work_ms} ms, minute {minute}: {served:?}"
            );
        }
        traffic.run(30, HEALTHY);
        assert_eq!(traffic.fixture.state(S), Closed, "{work_ms} ms");
    }
}

#[test]
fn a_service_that_is_only_slower_loses_no_call() {
    for (rate, work_ms) in [(0.5, 300.0), (5.0, 300.0), (40.0, 160.0), (240.0, 360.0)] {
        let served = Traffic::new(Policy::default(), rate, 1_000).run(60, slower(work_ms));
        assert_eq!(served.rejected, 0, "{rate}/s");
    }
}

#[test]
fn one_that_is_slower_after_an_outage_gets_all_calls_again() {
    for (healthy_seconds, work_ms) in [(0, 160.0), (0, 300.0), (4, 160.0), (4, 300.0)] {
        let mut traffic = Traffic::new(Policy::default(), 40.0, 1_000);
        traffic.run(5, DEAD);
        traffic.run(healthy_seconds, HEALTHY);
        assert_eq!(traffic.run(8, slower(work_ms)).trips, 0);
        assert_eq!(traffic.run(30, slower(work_ms)).rejected, 0, "{work_ms} ms after {healthy_seconds} s");
    }
}

#[test]
fn the_limit_does_not_misfire_at_low_traffic() {
    for rate in [2.0, 6.0, 12.0] {
        let mut traffic = Traffic::new(Policy::default(), rate, 1_000);
        traffic.run(8, DEAD);
        traffic.run(8, HEALTHY);
        // Some calls take as long as their timeout.
        let served = traffic.run(300, Behaviour { hangs: 0.05, ..HEALTHY });
        assert_eq!((served.rejected, traffic.fixture.state(S)), (0, Closed), "{rate}/s");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn a_quota_is_not_mistaken_for_a_partial_failure() {
    for (rate, quota) in [(60.0, 15), (300.0, 30), (60.0, 25)] {
        let (mut traffic, behaviour) = (Traffic::new(Policy::default(), rate, 1_000), Behaviour { quota, ..HEALTHY });
        traffic.run(60, behaviour);
        let served = traffic.run(120, behaviour);
        let is_used = served.good * 10 >= 8 * 120 * quota;
        assert!(is_used && served.failed < served.good * 2 / 3 && served.trips == 0, "{quota} of {rate}/s: {served:?}");
    }
}
