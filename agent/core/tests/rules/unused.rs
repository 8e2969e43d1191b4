//! Breakers without calls: when they close, and when a full store evicts them.

use std::time::Duration;

use breaker_core::breaker::state::{Action, LocalOverride, StateKind};
use breaker_core::cluster::peers::Channel;
use breaker_core::digest::{FailureDigest, HostView, Liveness, PeerReport};
use breaker_core::name::{HostId, ServiceName};
use breaker_core::outcome::Outcome::Failure;
use breaker_core::policy::Policy;
use breaker_core::reason::Reason;
use breaker_core::registry::{Answer, Settings};
use breaker_core::services::Elsewhere;
use breaker_core::services::OpenEnds;
use breaker_core::services::inheritance::{Inheritance, RecursiveOverride};
use breaker_core::time::{Moment, MonoTime};

use crate::support::{Fixture, S, local_override, settings, three_in_a_row};

/// Room for four services.
fn in_time(policy: Policy) -> Fixture {
    Fixture::with(policy, Settings { open_ends: OpenEnds::InTime, ..settings() })
}

fn tripped(policy: Policy, names: &[&str]) -> Fixture {
    let mut fixture = in_time(policy);
    for name in names {
        fixture.calls(name, Failure, 3);
    }
    fixture
}

fn restarted(before: &Fixture, away: Duration) -> Fixture {
    let mut fixture = in_time(three_in_a_row());
    for kept in before.registry.services().kept(before.now, None, 10).0 {
        fixture.context(|registry, context| registry.restore(context, kept, away));
    }
    fixture
}

fn name() -> ServiceName {
    ServiceName::parse(S).expect("a name")
}

const DEAD: [&str; 4] = ["a", "b", "c", "d"];

#[test]
fn after_an_override_it_closes_after_ten_seconds_without_calls() {
    let mut fixture = in_time(three_in_a_row());
    fixture.operate(S, Action::ForceOpen(local_override(Some(MonoTime::from_millis(2_000)))));
    assert_eq!(fixture.at_ms(11_999).advance().state(S), StateKind::HalfOpen);
    assert_eq!(fixture.at_ms(12_000).advance().state(S), StateKind::Closed);
    assert_eq!(fixture.registry.deadline(), None);
}

#[test]
fn after_an_override_the_maximum_wait_opens_nothing_if_no_call_was_tried() {
    let mut policy = three_in_a_row();
    policy.half_open.max_wait = Duration::from_secs(3);
    let mut fixture = in_time(policy);
    fixture.operate(S, Action::ForceOpen(local_override(Some(MonoTime::from_millis(2_000)))));
    assert_eq!(fixture.at_ms(5_000).advance().state(S), StateKind::Closed);
}

#[test]
fn a_failing_health_check_keeps_it_open_and_it_closes_when_that_stops() {
    let mut fixture = in_time(three_in_a_row());
    for second in 0..4_000 {
        let reason = Reason::ChecksFail { failed: 3, hosts: 1 };
        fixture.at_ms(second * 1_000).context(|registry, context| registry.pings_fail(context, &name(), reason));
    }
    assert_eq!(fixture.path_of_states(), [(StateKind::Closed, StateKind::Open)]);
    assert_eq!(fixture.wait_ms(10_000).advance().state(S), StateKind::Closed);
}

#[test]
fn a_successful_ping_closes_only_an_unused_breaker() {
    let mut fixture = tripped(three_in_a_row(), &[S]);
    for (ms, state) in [(9_999, StateKind::HalfOpen), (10_000, StateKind::Closed)] {
        fixture.at_ms(ms).context(|registry, context| registry.ping_succeeded(context, &name()));
        assert_eq!(fixture.state(S), state, "{ms}");
    }
}

#[test]
fn downtime_counts_towards_the_hour() {
    let before = tripped(three_in_a_row(), &[S]);
    for (away_s, state) in [(60, StateKind::Open), (3_600, StateKind::Closed)] {
        assert_eq!(restarted(&before, Duration::from_secs(away_s)).at_ms(15_000).advance().state(S), state);
    }
}

#[test]
fn after_a_crash_peers_and_applications_get_ten_seconds_to_report() {
    let mut before = in_time(three_in_a_row());
    before.operate(S, Action::ForceOpen(local_override(Some(MonoTime::from_millis(2_000)))));
    before.at_ms(3_000).advance();
    let mut fixture = restarted(&before, Duration::from_secs(50));
    let restored = fixture.registry.services().view(S).expect("it was restored");
    assert_eq!(restored.reason_to_close(MonoTime::from_millis(100), Elsewhere::Healthy), None);
    for (ms, is_closed) in [(100, false), (9_999, false), (10_000, true)] {
        fixture.at_ms(ms).context(|registry, context| registry.update_members(context, Vec::new()));
        assert_eq!(fixture.state(S) == StateKind::Closed, is_closed, "{ms}");
    }
}

#[test]
fn open_peer_without_calls_does_not_outweigh_a_failing_health_check() {
    let (mut fixture, host) = (in_time(three_in_a_row()), HostId::new("peer"));
    let member =
        HostView { host: host.clone(), incarnation: 1, last_contact: Duration::ZERO, liveness: Liveness::Live };
    let report =
        PeerReport { host, incarnation: 1, age: Duration::ZERO, digest: FailureDigest::of(name(), StateKind::Open) };
    fixture.context(|registry, context| {
        registry.update_members(context, vec![member]);
        registry.receive(context, &report, Channel::State);
        registry.pings_fail(context, &name(), Reason::ChecksFail { failed: 3, hosts: 1 });
    });
    assert_eq!(fixture.state(S), StateKind::Open);
}

#[test]
fn unused_open_services_can_be_evicted_after_a_minute() {
    let mut policy = three_in_a_row();
    (policy.recovery_timeout, policy.backoff.max) = (Duration::from_secs(600), Duration::from_secs(600));
    let mut fixture = tripped(policy, &DEAD);
    assert_eq!(fixture.at_ms(59_999).ask(S), Answer::Untracked);
    fixture.rejected("a");
    fixture.at_ms(60_000).calls("x/y/z", Failure, 3).rejected("x/y/z");
    assert_eq!(fixture.state("a"), StateKind::Open, "it is still in use");
}

#[test]
fn names_that_were_saved_long_ago_make_room_at_once() {
    let mut fixture = restarted(&tripped(three_in_a_row(), &DEAD), Duration::from_secs(60 * 86_400));
    fixture.calls(S, Failure, 3).rejected(S);
}

#[test]
fn services_in_use_do_not_evict_each_other_while_abandoned_ones_remain() {
    let mut fixture = tripped(three_in_a_row(), &DEAD[1..]);
    fixture.at_ms(100_000);
    for _ in 0..3 {
        fixture.calls("x", Failure, 1).calls("y", Failure, 1);
    }
    assert_eq!([fixture.state("x"), fixture.state("y")], [StateKind::Open; 2]);
}

#[test]
fn a_new_instance_does_not_evict_its_own_service_or_an_override() {
    let mut fixture = tripped(three_in_a_row(), &[S]);
    for name in &DEAD[1..] {
        fixture.operate(name, Action::ForceOpen(local_override(None)));
    }
    fixture.at_ms(100_000).ask("payments/a");
    assert!(DEAD[1..].iter().chain(&[S]).all(|name| fixture.state(name) != StateKind::Closed));
}

#[test]
fn inherited_overrides_leave_room_for_other_services() {
    let mut fixture = in_time(three_in_a_row());
    let action = Some(Action::Disable(LocalOverride { uid: 0, reason: None, until: None }));
    let disabled = RecursiveOverride { issued: Moment::before(fixture.now, Duration::ZERO), action };
    let mut inheritance = Inheritance::default();
    inheritance.recursive.insert(ServiceName::parse("api").expect("a name"), disabled.into());
    fixture.context(|registry, context| registry.set_inheritance(context, inheritance));
    for name in ["api/1", "api/2", "api/3", "api/4", "other", "api/1"] {
        fixture.calls(name, Failure, 3);
        let state = fixture.registry.services().view(name).expect("it is tracked").state();
        assert_eq!(state, if name == "other" { StateKind::Open } else { StateKind::Disabled }, "{name}");
    }
}
