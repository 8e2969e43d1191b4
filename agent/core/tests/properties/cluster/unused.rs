//! A host without calls follows the recovery of a service, whatever had opened it, and stays open while it fails.

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::name::ServiceName;
use breaker_core::outcome::Outcome;
use breaker_core::time::MonoTime;

use super::world::{World, id};
use crate::support::{S, local_override};

/// The last host of four, which stops calling.
const IDLE: usize = 3;

fn world() -> World {
    let mut world = World::new(4);
    world.step_ms = 10;
    world
}

/// All hosts but the idle one call ten times a second.
fn others_call(world: &mut World, until_ms: u64, outcome: Outcome) {
    world.run_to(until_ms, |world, at| {
        for host in (0..IDLE).filter(|_| at.is_multiple_of(100)) {
            world.hosts[host].call(S, outcome);
        }
    });
}

fn last_reason(world: &World) -> &'static str {
    world.hosts[IDLE].changes().last().expect("it has changed").reason.code()
}

fn in_a_cluster_trip() -> World {
    let mut world = world();
    world.calls_to(2_000, S, 100, |_| false);
    world.calls_to(4_000, S, 100, |_| true);
    assert_eq!(world.number(IDLE, S), Some(1));
    world
}

#[test]
fn a_local_trip_ends_when_peers_call_successfully() {
    let mut world = world();
    world.hosts[IDLE].calls(S, Outcome::Failure, 10);
    others_call(&mut world, 9_000, Outcome::Success);
    assert_ne!(world.state(IDLE, S), StateKind::Closed);
    others_call(&mut world, 35_000, Outcome::Success);
    assert_eq!((world.state(IDLE, S), last_reason(&world)), (StateKind::Closed, "recovered_elsewhere"));
}

#[test]
fn a_rare_caller_whose_calls_fail_keeps_its_breaker() {
    let mut world = world();
    world.hosts[IDLE]
        .context(|registry, context| registry.open(context, S, Some(std::time::Duration::from_secs(40))))
        .unwrap();
    for until_ms in [15_000, 30_000] {
        others_call(&mut world, until_ms, Outcome::Success);
        world.hosts[IDLE].rejected(S);
    }
    others_call(&mut world, 45_000, Outcome::Success);
    assert_eq!(world.state(IDLE, S), StateKind::Open);
}

#[test]
fn an_idle_host_stays_in_a_cluster_trip_while_the_outage_lasts() {
    let mut world = in_a_cluster_trip();
    others_call(&mut world, 200_000, Outcome::Failure);
    assert_eq!(world.number(IDLE, S), Some(1));
}

#[test]
fn host_that_missed_the_end_of_a_cluster_trip_follows_later() {
    let mut world = in_a_cluster_trip();
    world.cut = (0..IDLE).flat_map(|host| [(host, IDLE), (IDLE, host)]).collect();
    others_call(&mut world, 40_000, Outcome::Success);
    assert_eq!((world.state(0, S), world.number(IDLE, S)), (StateKind::Closed, Some(1)));
    world.cut.clear();
    // Gossip withdraws the digests that the peers have deleted meanwhile.
    let service = ServiceName::parse(S).unwrap();
    (0..IDLE).for_each(|peer| {
        world.hosts[IDLE].context(|registry, context| registry.withdrawn(context, &id(peer), &service));
    });
    others_call(&mut world, 45_000, Outcome::Success);
    assert_eq!((world.state(IDLE, S), last_reason(&world)), (StateKind::Closed, "recovered_elsewhere"));
}

#[test]
#[ignore = "needs an optimized build"]
fn idle_hosts_do_not_keep_each_other_in_a_cluster_trip() {
    let mut world = in_a_cluster_trip();
    world.step_ms = 500;
    world.run_to(3_620_000, |_, _| {});
    assert!(world.all_are(S, StateKind::Closed), "{:?}", world.states(S));
    assert_eq!(world.entered.len(), 4, "nobody entered it twice");
}

#[test]
fn idle_host_stays_open_if_its_override_ends_during_an_outage() {
    let mut world = world();
    world.hosts[IDLE].operate(S, Action::ForceOpen(local_override(Some(MonoTime::from_millis(5_000)))));
    others_call(&mut world, 30_000, Outcome::Failure);
    assert_ne!(world.state(IDLE, S), StateKind::Closed);
    others_call(&mut world, 45_000, Outcome::Success);
    assert_eq!(world.state(IDLE, S), StateKind::Closed);
}
