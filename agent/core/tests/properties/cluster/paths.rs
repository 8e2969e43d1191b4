//! Paths in a cluster: when a child trips, its outcomes are removed from its ancestors' reports to the peers.

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::outcome::Outcome;

use super::world::{World, registry_settings, settings, without_ramp};
use crate::support::{Fixture, local_override};

fn failed(fixture: &mut Fixture, name: &str) -> u32 {
    let digests = fixture.registry.digests(fixture.now, 99);
    digests.iter().find(|digest| digest.service.as_str() == name).map_or(0, |digest| digest.spans[6].failed)
}

#[test]
fn one_dead_instance_opens_on_all_hosts_and_not_the_service_it_is_of() {
    let mut world = World::new(8);
    let calls = |world: &mut World, to, dead: Option<&str>| {
        world.run_to(to, |world, at| {
            for host in world.ids() {
                for (index, name) in ["p/a", "p/b", "p/c"].into_iter().enumerate() {
                    if (at + 40 * host as u64 + 30 * index as u64).is_multiple_of(100) {
                        let fails = dead == Some(name);
                        world.hosts[host].call(name, if fails { Outcome::Failure } else { Outcome::Success });
                    }
                }
            }
        });
    };
    calls(&mut world, 2_000, None);
    calls(&mut world, 4_000, Some("p/a"));
    assert!(world.ids().all(|host| world.state(host, "p/a") != StateKind::Closed), "{:?}", world.states("p/a"));
    assert!(world.all_are("p", StateKind::Closed) && world.all_are("p/b", StateKind::Closed));
    calls(&mut world, 15_000, None);
    assert!(world.all_are("p/a", StateKind::Closed), "{:?}", world.states("p/a"));
}

#[test]
fn tripped_childs_outcomes_leave_its_ancestors_reports_once() {
    let mut policy = without_ramp();
    policy.conditions.failure_threshold = Some(4);
    policy.conditions.error_rate = None;
    let mut patient = policy.clone();
    patient.conditions.failure_threshold = Some(100);
    let mut fixture = Fixture::with(patient, registry_settings(settings(0)))
        .policy_for("p/a", policy.clone())
        .policy_for("p/a/x", policy);
    for name in ["p/b", "p/b", "p/c", "p/a/y", "p/a", "p/a"] {
        fixture.report_unasked(name, Outcome::Failure);
    }
    // Each without the child that failed most.
    assert_eq!([failed(&mut fixture, "p"), failed(&mut fixture, "p/a")], [3, 2]);
    // The fourth trips p/a: all that came through it leaves p.
    fixture.report_unasked("p/a", Outcome::Failure);
    assert_eq!(fixture.state("p/a"), StateKind::Open);
    assert_eq!([failed(&mut fixture, "p"), failed(&mut fixture, "p/a")], [1, 3]);
    // A child of what has left already takes nothing with it when it trips in turn.
    fixture.open("p/a/y");
    assert_eq!(failed(&mut fixture, "p"), 1);
}

/// It fails on every host, and never often enough to open: an operator has seen to that.
#[test]
#[ignore = "needs an optimized build"]
fn one_child_that_fails_everywhere_never_opens_its_parent_for_the_others() {
    let mut world = World::new(8);
    for host in world.ids() {
        world.hosts[host].operate("p/a", Action::MetricsOnly(local_override(None)));
    }
    world.run_to(20_000, |world, at| {
        for host in world.ids() {
            for (index, name) in ["p/a", "p/a", "p/a", "p/b"].into_iter().enumerate() {
                if (at + 40 * host as u64 + 30 * index as u64).is_multiple_of(100) {
                    let outcome = if name == "p/a" { Outcome::Failure } else { Outcome::Success };
                    assert!(world.hosts[host].call(name, outcome), "{name} is rejected on host {host} at {at} ms");
                }
            }
        }
    });
    assert!(world.all_are("p", StateKind::Closed) && world.all_are("p/b", StateKind::Closed));
}
