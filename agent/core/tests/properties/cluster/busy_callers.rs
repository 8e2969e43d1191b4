//! A delay is the caller's own if several of its services show it, and no peer sees it.

use std::time::Duration;

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;

use super::world::World;

/// Three hosts call three services. After 15 s, the latency keeps growing for the first `services` on the first `hosts`.
fn starts_a_ramp(hosts: usize, services: usize) -> bool {
    let mut world = World::with(3, &Policy::default(), |_| {});
    world.step_ms = 50;
    world.run_to(19_000, |world, ms| {
        for host in world.ids() {
            for (index, service) in ["auth", "cache", "orders"].into_iter().enumerate() {
                let delay = if host < hosts && index < services { ms.saturating_sub(15_000) / 4 } else { 0 };
                let call = Call { duration: Some(Duration::from_millis(10 + delay)), ..Call::of(Outcome::Success) };
                let reported =
                    world.hosts[host].context(|registry, context| registry.report_unasked(context, service, &call, 1));
                reported.expect("the name is valid");
            }
        }
    });
    world.state(0, "auth") == StateKind::Ramping
}

#[test]
fn delay_of_all_services_on_one_host_is_no_overload() {
    assert!(!starts_a_ramp(1, 3));
}

crate::needs_rule!(own_delay, delay_of_all_services_on_one_host_is_no_overload);

#[test]
fn delay_of_one_service_is_an_overload() {
    assert!(starts_a_ramp(1, 1));
}

#[test]
fn delay_that_a_peer_sees_too_is_an_overload() {
    assert!(starts_a_ramp(2, 3));
}
