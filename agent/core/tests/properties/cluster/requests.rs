//! Requests of several calls in an overload, after an outage and after a freeze.

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::Outcome;
use breaker_core::policy::{Policy, RampPlan, Rate};

use super::shop::{AMPLE, Backend, PAGES, Pages, Shop, Users};
use crate::support::S;

/// It can serve two thirds of the pages.
const OVERLOADED: Backend = Backend { slots: 3, work_ms: 50, ..AMPLE };
const FROZEN: Backend = Backend { slots: 0, ..AMPLE };
const DOWN: Backend = Backend { is_down: true, ..AMPLE };
const UNSCOPED: Pages = Pages { has_scopes: false, ..PAGES };

fn after(healthy: Backend, pages: Pages, seed: u64) -> Shop {
    let mut shop = Shop::new(pages, &Policy::default(), seed);
    shop.run(8, healthy);
    shop
}

#[test]
#[ignore = "needs an optimized build"]
fn an_overload_is_relieved_until_pages_are_served_in_time() {
    for pages in [PAGES, UNSCOPED, Pages { hosts: 1, ..PAGES }] {
        for work_ms in [10, 30, 50] {
            let mut shop = after(Backend { work_ms, ..AMPLE }, pages, work_ms);
            shop.run(5, OVERLOADED);
            let counts = shop.run(35, OVERLOADED);
            assert!(counts.percent_served() >= 45 && counts.mean_latency_ms() < 400, "{pages:?}: {counts:?}");
            assert!(!pages.has_scopes || counts.rejected_halfway == 0, "{counts:?}");
        }
    }
}

#[test]
fn the_queue_stays_short_for_slow_calls_too() {
    for hosts in [1, 3] {
        let (healthy, patience) = (Backend { work_ms: 300, ..AMPLE }, (30_000, Outcome::Timeout));
        let mut shop = after(healthy, Pages { hosts, calls: 4, patience, ..PAGES }, 1);
        let overloaded = Backend { slots: 12, ..healthy };
        shop.run(20, overloaded);
        let counts = shop.run(40, overloaded);
        assert!(counts.percent_served() >= 50 && counts.mean_latency_ms() < 700, "{hosts} hosts: {counts:?}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn no_request_is_rejected_halfway_after_an_outage() {
    for hosts in [1, 3] {
        let mut shop = after(AMPLE, Pages { hosts, calls: 2, gap_ms: 100, users: Users::PerSecond(40.0), ..PAGES }, 1);
        for _ in 0..3 {
            shop.run(7, DOWN);
            let counts = shop.run(12, AMPLE);
            assert!(counts.rejected_at_once > 0 && counts.rejected_halfway == 0, "{hosts} hosts: {counts:?}");
        }
    }
}

crate::needs_rule!(requests, no_request_is_rejected_halfway_after_an_outage);

#[test]
fn requests_that_finish_are_no_herd() {
    let mut shop = after(AMPLE, Pages { users: Users::PerSecond(35.0), ..PAGES }, 1);
    shop.run(20, DOWN);
    let (trips, counts) = (shop.trips(), shop.run(20, OVERLOADED));
    assert!(counts.longest_queue <= 60 && shop.trips() == trips, "{counts:?}");
}

#[test]
#[ignore = "needs an optimized build"]
fn busy_workers_get_most_of_the_capacity() {
    let users = Users::Workers { count: 60, pause_ms: 100 };
    let pages = Pages { users, calls: 1, patience: (2_000, Outcome::Timeout), ..UNSCOPED };
    let healthy = Backend { work_ms: 200, sees_cancellations: false, ..AMPLE };
    for mut shop in [after(healthy, pages, 1), Shop::new(pages, &Policy::default(), 1)] {
        let served = shop.run(60, Backend { slots: 3, ..healthy }).served * 100 / (60 * 15);
        assert!(served >= 70 && shop.trips() <= 3 * pages.hosts, "{served} %, {} trips", shop.trips());
    }
}

crate::needs_rule!(failed_ramps, busy_workers_get_most_of_the_capacity);

#[test]
fn a_job_that_always_fills_its_pool_loses_no_call_to_a_short_queue() {
    let users = Users::Workers { count: 16, pause_ms: 100 };
    let mut shop = Shop::new(Pages { hosts: 1, users, calls: 1, pool: Some(16), ..UNSCOPED }, &Policy::default(), 1);
    for (seconds, slots) in [(12, 16), (3, 5), (20, 3)] {
        assert_eq!(shop.run(seconds, Backend { slots, work_ms: 100, ..AMPLE }).rejected_at_once, 0);
    }
}

#[test]
fn a_service_that_slows_down_gradually_gets_all_its_pages() {
    let mut shop = after(AMPLE, PAGES, 1);
    for step in 1..=10 {
        shop.run(1, Backend { work_ms: 60 * step, ..AMPLE });
    }
    let slow = Backend { work_ms: 600, ..AMPLE };
    shop.run(15, slow);
    let counts = shop.run(30, slow);
    assert_eq!(counts.rejected_at_once + counts.rejected_halfway, 0);
}

#[test]
fn traffic_returns_at_once_after_a_freeze() {
    for hosts in [3, 8] {
        let mut shop = after(AMPLE, Pages { hosts, ..UNSCOPED }, 1);
        shop.run(12, FROZEN);
        let counts = shop.run(12, AMPLE);
        assert!(shop.trips() > 0 && counts.percent_served() >= 97, "{hosts} hosts: {} %", counts.percent_served());
    }
}

crate::needs_rule!(thaw, traffic_returns_at_once_after_a_freeze);

/// The hanging calls take all threads, so the service falls silent, and answers its queue whenever some of them end.
#[test]
#[ignore = "needs an optimized build"]
fn a_route_that_hangs_is_not_taken_for_a_freeze() {
    let pages = Pages { hosts: 2, calls: 1, patience: (2_000, Outcome::Timeout), ..UNSCOPED };
    let healthy = Backend { slots: 16, work_ms: 20, sees_cancellations: false, ..AMPLE };
    let skips_ramp = |seed: &u64| {
        let mut shop = after(healthy, pages, *seed);
        shop.run(20, Backend { hanging: 0.6, ..healthy });
        assert!(shop.trips() > 0, "seed {seed}");
        shop.has_closed()
    };
    // Where no call succeeds beside the first hanging ones, the two look the same.
    let seeds: Vec<_> = (1..=20).filter(skips_ramp).collect();
    assert!(seeds.len() <= 3, "full traffic returned with the seeds {seeds:?}");
}

#[test]
fn an_earlier_hang_of_some_calls_does_not_hide_a_freeze() {
    let mut shop = after(AMPLE, Pages { patience: (4_000, Outcome::Timeout), ..UNSCOPED }, 1);
    for (seconds, backend) in [(2, Backend { hanging: 0.02, ..AMPLE }), (8, AMPLE), (12, FROZEN), (2, AMPLE)] {
        shop.run(seconds, backend);
    }
    assert!(shop.trips() > 0 && shop.world.all_are(S, StateKind::Closed));
}

#[test]
fn written_steps_apply_after_a_freeze() {
    let policy = Policy { ramp: RampPlan::Steps([Rate::percent(10)].into()), ..Policy::default() };
    let mut shop = Shop::new(UNSCOPED, &policy, 1);
    for (seconds, backend) in [(8, AMPLE), (12, FROZEN), (3, AMPLE)] {
        shop.run(seconds, backend);
    }
    assert!(shop.world.all_are(S, StateKind::Ramping));
}

#[test]
fn an_overload_that_follows_a_freeze_is_relieved() {
    let mut shop = after(AMPLE, PAGES, 1);
    shop.run(12, FROZEN);
    let counts = shop.run(30, OVERLOADED);
    assert!(counts.percent_served() >= 45, "{counts:?}");
}
