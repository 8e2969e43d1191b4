//! Tests the checks of overrides and causes (S14 and L10), and of the agents' lists of peers (S16 and L11).

use std::time::Duration;

use breaker_client::wire::{Action, State};

use super::*;
use crate::world::{Reply, Status};

/// Three hosts with disks. The last never calls.
fn operated(faults: Vec<Fault>) -> Fixture {
    let mut run = run(3, &["a"], faults);
    run.scenario.saved_state = true;
    run.scenario.callers[0].hosts = vec![0, 1];
    Fixture::of(&run)
}

fn order(fixture: &Fixture, host: usize, action: Action, seconds: Option<u64>, reply: Reply) {
    let order = fixture.world.overridden(host, "a", action, seconds.map(Duration::from_secs));
    fixture.world.replied(order, reply);
}

fn status(state: State) -> Status {
    let live_peers = [0, 1, 2].map(crate::fabric::node_name).into();
    Status { states: [("a".to_owned(), state)].into(), live_peers, ..Status::default() }
}

fn shows(fixture: &Fixture, host: usize, state: State) -> &Fixture {
    fixture.world.polled(host, &status(state));
    fixture
}

#[test]
fn force_open_is_a_cause_only_if_accepted_and_unexpired() {
    for (ms, reply, is_broken) in
        [(10_000, Reply::Accepted, false), (11_000, Reply::Accepted, true), (1_000, Reply::Refused, true)]
    {
        let fixture = operated(vec![]);
        order(&fixture, 0, Action::ForceOpen, Some(10), reply);
        assert_eq!(breaks(shows(fixture.until(ms), 2, State::ForcedOpen), "S14"), is_broken, "{ms} {reply:?}");
    }
}

#[test]
fn an_idle_host_must_close_after_an_override() {
    for (ms, is_broken) in [(49_000, false), (51_000, true)] {
        let fixture = operated(vec![]);
        order(&fixture, 0, Action::ForceOpen, Some(10), Reply::Accepted);
        shows(fixture.until(10_000), 2, State::ForcedOpen);
        assert_eq!(breaks(shows(fixture.until(ms), 2, State::HalfOpen), "S14"), is_broken, "{ms}");
    }
}

#[test]
fn an_outage_is_a_cause_for_as_long_as_it_lasts() {
    let fixture = operated(vec![fault(0, 500, down())]);
    fixture.fault(0, FaultEdge::Begins);
    assert!(!breaks(shows(fixture.until(400_000), 2, State::Open), "S14"));
}

#[test]
fn an_order_must_arrive_within_the_settling_time_unless_the_network_is_cut() {
    for (ms, is_cut, is_broken) in [(14_000, false, false), (15_000, false, true), (60_000, true, false)] {
        let fixture = operated(vec![fault(0, 100, partition(0..1, 1..3))]);
        if is_cut {
            fixture.fault(0, FaultEdge::Begins);
        }
        order(&fixture, 0, Action::Disable, None, Reply::Accepted);
        assert_eq!(breaks(shows(fixture.until(ms), 1, State::Closed), "L10"), is_broken, "{ms}");
    }
}

#[test]
fn a_revoked_order_must_not_return_after_a_restart() {
    let fixture = operated(vec![]);
    order(&fixture, 0, Action::ForceOpen, None, Reply::Accepted);
    order(fixture.until(5_000), 1, Action::ForceClose, None, Reply::Accepted);
    shows(fixture.until(30_000), 2, State::Closed).lives(2, HostChange::Crashed).lives(2, HostChange::Started);
    assert!(breaks(shows(&fixture, 2, State::ForcedOpen), "L10"));
}

#[test]
fn simultaneous_orders_may_resolve_either_way_but_the_same_way_everywhere() {
    for (states, is_broken) in [
        ([State::Disabled, State::Disabled], false),
        ([State::ForcedOpen, State::ForcedOpen], false),
        ([State::ForcedOpen, State::Disabled], true),
    ] {
        let fixture = operated(vec![]);
        order(&fixture, 0, Action::ForceOpen, None, Reply::Accepted);
        order(&fixture, 1, Action::Disable, None, Reply::Accepted);
        shows(fixture.until(20_000), 0, states[0]);
        assert_eq!(breaks(shows(&fixture, 1, states[1]), "L10"), is_broken, "{states:?}");
    }
}

#[test]
fn a_running_peer_must_be_listed() {
    for (ms, is_broken) in [(29_000, false), (30_000, true)] {
        let fixture = operated(vec![]);
        fixture
            .until(ms)
            .world
            .polled(0, &Status { live_peers: [crate::fabric::node_name(1)].into(), ..Status::default() });
        assert_eq!(breaks(&fixture, "L11"), is_broken, "{ms}");
    }
}

#[test]
fn a_peer_that_is_shutting_down_need_not_be_listed() {
    let rolling = FaultKind::RollingRestart { every: Duration::from_secs(5) };
    for (what, ms, is_broken) in [
        (FaultKind::Leave { hosts: vec![2] }, 40_100, false),
        (FaultKind::Leave { hosts: vec![1] }, 40_100, true),
        (rolling.clone(), 49_000, true),
        (rolling, 50_100, false),
    ] {
        let fixture = operated(vec![fault(40, 51, what.clone())]);
        let without_h2 = Status { live_peers: [crate::fabric::node_name(1)].into(), ..Status::default() };
        fixture.until(ms).world.polled(0, &without_h2);
        assert_eq!(breaks(&fixture, "L11"), is_broken, "{what:?} at {ms}");
    }
}

#[test]
fn a_departed_host_is_listed_only_by_its_witnesses_and_for_ten_minutes() {
    use crate::world::HostChange;
    for (ms, has_restarted, is_broken) in [(50_000, false, false), (50_000, true, true), (640_000, false, true)] {
        let fixture = operated(vec![]);
        fixture.world.host_changed(2, Duration::ZERO, HostChange::Crashed);
        if has_restarted {
            fixture.until(40_000).world.host_changed(0, Duration::from_secs(40), HostChange::Started);
        }
        let status = Status { departed_peers: [crate::fabric::node_name(2)].into(), ..Status::default() };
        fixture.until(ms).world.polled(0, &status);
        assert_eq!(breaks(&fixture, "S16"), is_broken, "{ms}");
    }
}
