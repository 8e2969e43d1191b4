//! No host is held open by the failures of other hosts.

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
fn healthy_hosts_leave_the_opening_of_two_busy_ones() {
    for fault in [Backend::Dead, Backend::Hanging(500)] {
        for (every_ms, shared_outage) in [(2_000, 0), (2_000, 5), (200, 0), (200, 5), (7_000, 0), (50, 5)] {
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
