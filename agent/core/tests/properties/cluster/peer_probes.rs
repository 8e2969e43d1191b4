//! A quiet host that has tripped alone probes once its peers succeed.

use breaker_core::breaker::state::StateKind;
use breaker_core::cluster::Authority;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::{Policy, Recovery};
use breaker_core::registry::Answer;

use super::world::World;
use crate::support::S;

/// The first host calls every 2 s, and trips at 20 s. The others call every 7 s. Returns the seconds at which the first
/// host sends calls after its trip.
fn calls_after_trip(policy: &Policy, authority: Authority, fails: fn(usize, u64) -> bool) -> Vec<u64> {
    let mut world = World::with(3, policy, |cluster| cluster.authority = authority);
    world.step_ms = 100;
    let mut sent = Vec::new();
    world.run_to(80_000, |world, ms| {
        for host in world.ids().filter(|host| ms.is_multiple_of(if *host == 0 { 2_000 } else { 7_000 })) {
            let Answer::Granted(granted) = world.hosts[host].ask(S) else { continue };
            let call = Call::of(if fails(host, ms / 1_000) { Outcome::Failure } else { Outcome::Success });
            world.hosts[host].report_call(granted.permit, &call).expect("the permit is outstanding");
            sent.extend((host == 0 && ms > 20_000).then_some(ms / 1_000));
        }
        assert!(ms != 20_000 || world.states(S) == [StateKind::Open, StateKind::Closed, StateKind::Closed]);
    });
    sent
}

#[test]
fn a_peers_success_earns_a_probe() {
    let sent = calls_after_trip(&Policy::default(), Authority::Authoritative, |_, second| second < 25);
    assert_eq!(sent[..3], [30, 32, 34]);
}

crate::needs_rule!(peer_probes, a_peers_success_earns_a_probe);

#[test]
fn a_host_that_fails_alone_probes_at_a_bounded_pace() {
    let sent = calls_after_trip(&Policy::default(), Authority::Authoritative, |host, _| host == 0);
    assert!(sent.len() >= 4 && sent.windows(2).all(|pair| pair[1] - pair[0] >= 5), "{sent:?}");
}

#[test]
fn a_fixed_wait_and_advisory_peers_earn_none() {
    let fixed = Policy { recovery: Recovery::Fixed, ..Policy::default() };
    for (policy, authority) in [(fixed, Authority::Authoritative), (Policy::default(), Authority::Advisory)] {
        let sent = calls_after_trip(&policy, authority, |_, second| second < 25);
        assert!(sent[0] >= 35, "{authority:?}: {sent:?}");
    }
}
