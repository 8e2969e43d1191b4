//! No host is held open by the failures of other hosts.

use std::cell::Cell;

use super::application::{Application, Backend, Shape, total};

fn warmed_up(every_ms: &[u64]) -> Application {
    let mut application = Application::new(Shape::FanOut(1), every_ms);
    application.run(10, Backend::Healthy);
    application
}

fn first(hosts: usize, backend: Backend) -> impl Fn(usize) -> Backend + Copy {
    move |host| if host < hosts { backend } else { Backend::Healthy }
}

#[test]
#[ignore = "needs an optimized build"]
fn healthy_hosts_leave_the_cluster_trip_of_two_busy_ones() {
    for fault in [Backend::Dead, Backend::Hanging(500)] {
        for (every_ms, shared_outage) in [(2_000, 0), (200, 5), (7_000, 5), (7_000, 10)] {
            let mut application = warmed_up(&[50, 50, every_ms, every_ms, every_ms]);
            application.run(shared_outage, fault);
            application.run_by_host(10, first(2, fault));
            let counts = application.run_by_host(90, first(2, fault));
            let (failing, healthy) = (total(&counts[..2]), total(&counts[2..]));
            let case = format!("{fault:?}, every {every_ms} ms, after {shared_outage} s: {failing:?}, {healthy:?}");
            assert!(healthy.rejected * 20 <= healthy.requests, "{case}");
            assert!(failing.arrived * 8 <= failing.requests, "{case}");
        }
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn the_ramps_of_troubled_hosts_do_not_hold_back_healthy_ones() {
    let mut held = Vec::new();
    for (fault, percent) in
        [(Backend::Dead, 60), (Backend::Hanging(500), 40), (Backend::Hanging(500), 70), (Backend::Slow(900), 100)]
    {
        for every_ms in [200, 2_000] {
            let mut application = warmed_up(&[20, 20, every_ms, every_ms, every_ms]);
            application.run(5, Backend::Dead);
            let draw = Cell::new(1_u64);
            let backend = |host| {
                draw.set(draw.get() * 48_271 % 2_147_483_647);
                if host < 2 && draw.get() % 100 < percent { fault } else { Backend::Healthy }
            };
            application.run_by_host(12, backend);
            let healthy = total(&application.run_by_host(30, backend)[2..]);
            if healthy.rejected * 10 > healthy.requests {
                let changes = application.world.hosts[2..].iter().flat_map(|host| host.changes());
                let reasons: Vec<_> = changes.map(|to| (to.at.as_nanos() / 1_000_000, to.reason.code())).collect();
                held.push(format!("{percent} % {fault:?}, every {every_ms} ms: {healthy:?} after {reasons:?}"));
            }
        }
    }
    assert!(held.is_empty(), "{}", held.join("\n"));
}

#[test]
fn retry_after_binds_only_its_receivers_below_a_quorum() {
    let mut application = warmed_up(&[300; 10]);
    application.run_by_host(10, first(2, Backend::Throttling));
    let outage = application.run_by_host(3, |host| if host < 2 { Backend::Throttling } else { Backend::Dead });
    assert!(total(&outage[2..]).rejected > 0);
    application.run_by_host(4, first(2, Backend::Throttling));
    let counts = application.run_by_host(10, first(2, Backend::Throttling));
    assert_eq!((total(&counts[..2]).arrived, total(&counts[2..]).rejected), (0, 0));
}

#[test]
fn retry_after_of_a_quorum_binds_the_others_for_one_wait() {
    let mut application = warmed_up(&[20, 20, 2_000, 2_000, 2_000]);
    application.run(3, Backend::Dead);
    application.run(5, Backend::Throttling);
    assert_eq!(total(&application.run_by_host(20, first(2, Backend::Throttling))).arrived, 0);
    application.run_by_host(20, first(2, Backend::Throttling));
    let counts = application.run_by_host(70, first(2, Backend::Throttling));
    assert_eq!(total(&counts[2..]).rejected, 0);
}
