//! Coming back together: from probes to a ramp to Closed, and who ramps along.

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::Outcome;
use breaker_core::policy::{Policy, RampPlan, Rate};

use super::world::{World, registry_settings, settings};
use crate::support::{Fixture, S};

/// Calls of the first hosts, ten a second each, until then.
fn calls(world: &mut World, until: u64, hosts: usize, outcome: Outcome) {
    world.run_to(until, |world, at| {
        for host in (0..hosts).filter(|host| (at + 40 * *host as u64).is_multiple_of(100)) {
            world.hosts[host].call(S, outcome);
        }
    });
}

/// Ten hosts, nine of which call a service that was dead for two seconds and has just been let go again.
fn coming_back() -> World {
    let world = back(World::with(10, &Policy::default(), |_| {}));
    assert!((0..9).all(|host| world.state(host, S) == StateKind::Ramping), "{:?}", world.states(S));
    world
}

/// The same, of any ten.
fn back(mut world: World) -> World {
    calls(&mut world, 3_000, 9, Outcome::Success);
    calls(&mut world, 5_000, 9, Outcome::Failure);
    let goes = |state| matches!(state, StateKind::Ramping | StateKind::Closed);
    let until = (50..200).map(|tenth| tenth * 100).find(|until| {
        calls(&mut world, *until, 9, Outcome::Success);
        (0..9).all(|host| goes(world.state(host, S)))
    });
    assert!(until.is_some(), "{:?}", world.states(S));
    world
}

#[test]
fn all_ramp_when_probes_were_good_and_close_after_some_seconds_of_all_calls() {
    let mut world = coming_back();
    assert!((0..9).all(|host| world.number(host, S).is_none()), "all have left the cluster trip");
    let now = world.now.as_nanos() / 1_000_000;
    calls(&mut world, now + 10_000, 9, Outcome::Success);
    assert!((0..9).all(|host| world.state(host, S) == StateKind::Ramping), "all go, on probation");
    calls(&mut world, now + 20_000, 9, Outcome::Success);
    assert!(world.all_are(S, StateKind::Closed), "{:?}", world.states(S));
}

#[test]
fn host_that_starts_calling_during_a_ramp_joins_it() {
    let mut world = coming_back();
    let now = world.now.as_nanos() / 1_000_000;
    calls(&mut world, now + 300, 10, Outcome::Success);
    assert_eq!(world.state(9, S), StateKind::Ramping);
    calls(&mut world, now + 25_000, 10, Outcome::Success);
    assert!(world.all_are(S, StateKind::Closed), "{:?}", world.states(S));
}

#[test]
fn where_calls_fail_in_a_ramp_all_open_anew() {
    let mut world = coming_back();
    let now = world.now.as_nanos() / 1_000_000;
    calls(&mut world, now + 2_500, 9, Outcome::Success);
    let entered = world.entered.len();
    calls(&mut world, now + 8_000, 9, Outcome::Failure);
    assert!(world.entered.len() >= entered + 9, "{:?}", world.states(S));
}

#[test]
fn each_host_comes_back_as_its_own_policy_says() {
    let mut world = World::with(10, &Policy::default(), |_| {});
    for (host, ramp) in [(0, RampPlan::Off), (1, RampPlan::Steps([Rate::percent(70)].into()))] {
        let policy = Policy { ramp, ..Policy::default() };
        world.hosts[host] = Fixture::with(policy, registry_settings(settings(host)));
    }
    let world = back(world);
    assert_eq!(world.state(0, S), StateKind::Closed);
    let share = |host: usize| {
        let view = world.hosts[host].registry.services().view(S).expect("it is called");
        view.breaker.ramp().expect("it comes back").share()
    };
    assert_eq!(share(1), Rate::percent(70));
    assert!((2..9).all(|host| share(host) < Rate::percent(50)));
}
