//! Tests the exchange between the registry and its peers: incoming news, and outgoing alerts and notices.
//!
//! The registry decides what follows from news, which is tested in the core. These tests insert effects and notices
//! directly into the registry's output, so that each is covered even if no current rule produces it.

use breaker_client::wire::{Entry as WireEntry, Evidence, OpeningStep};

use super::*;
use crate::core::breaker::notice::{ClusterNotice, HostNotice, Notice, WayIn};
use crate::core::breaker::state::StateKind;
use crate::core::cluster::Authority;
use crate::core::cluster::peers::Channel;
use crate::core::digest::{Alert, FailureDigest, HostStatus, PeerReport, Urgency};
use crate::core::judgement::Judgement;
use crate::core::members::MemberView;
use crate::core::name::{HostId, ServiceName};
use crate::core::reason::Reason;
use crate::driver::convert::evidence::judgement;
use crate::driver::engine::{PUBLISH_PAUSE, settings};
use crate::mail::{ALERTS_MAX, GossipNews};

fn digest(service: &str) -> FailureDigest {
    FailureDigest::of(ServiceName::parse(service).unwrap(), StateKind::Closed)
}

fn heard(node: &str) -> GossipNews {
    let (host, age) = (HostId::new(node), Duration::ZERO);
    let peer_report = PeerReport { host, incarnation: 1, age, digest: digest(S) };
    GossipNews::Report { peer_report: Box::new(peer_report), way: Channel::Alert }
}

fn alert() -> Alert {
    Alert { urgency: Urgency::Trip, digest: digest(S) }
}

fn entered(number: u64, how: WayIn) -> ClusterNotice {
    ClusterNotice::Entered { number, from: None, how, on_peer_reports: true, judged: Judgement::default() }
}

/// Leaves a notice where the registry does, and lets the driver take a turn.
fn notice(fixture: &mut Fixture, notice: ClusterNotice) {
    fixture.driver.engine.registry.effects().notices.push((ServiceName::parse(S).unwrap(), Notice::Cluster(notice)));
    fixture.driver.wake(fixture.now);
}

#[test]
fn an_agent_judges_with_others_as_its_configuration_says() {
    let fixture = Fixture::new();
    let identity = &fixture.driver.engine.identity;
    let with = |yaml: &str, gossip| {
        let config = Config::load(yaml, "test.yaml").unwrap();
        settings(&config, identity, gossip, RuleSwitches { margin: false, ..RuleSwitches::ON })
    };
    assert!(with("", GossipHealth::Off).is_alone, "nobody takes them");
    let default = with("", GossipHealth::Running);
    assert_eq!((default.authority, default.shortest_span), (Authority::Authoritative, 1));
    assert_eq!((default.me.as_str(), default.zone.as_deref(), default.switches.margin), ("me", Some("here"), false));
    let written = "{authority: accelerate, sustained: 256ms, recovery_timeout: 3s}";
    let other = with(&format!("cluster: {written}\ngossip: {{cluster: green}}"), GossipHealth::Degraded);
    assert_eq!((other.authority, other.shortest_span), (Authority::Accelerate, 2));
    assert_eq!(other.recovery_timeout, SECOND * 3);
    assert_ne!(default.seed, other.seed);
    assert_eq!(default, with("gossip: {cluster: breakerd}", GossipHealth::Running));
}

#[test]
fn alone_or_in_a_cluster_an_agent_at_rest_wakes_once_a_second() {
    for gossip in [GossipHealth::Off, GossipHealth::Running, GossipHealth::Degraded] {
        let mut fixture = Fixture::start("", gossip);
        for second in 1..=5 {
            assert_eq!(fixture.driver.next_wake(), MonoTime::START + SECOND * second);
            fixture.pass(SECOND);
        }
        assert_eq!(fixture.seen(), []);
    }
}

#[test]
fn every_peer_report_is_observed_and_counted() {
    let mut fixture = Fixture::start("", GossipHealth::Running);
    let mut client = fixture.connect(None);
    fixture.pass(SECOND / 2);
    for node in ["b", "c", "b"] {
        fixture.receive(heard(node));
    }
    fixture.receive(GossipNews::Status { host: HostId::new("b"), incarnation: 1, status: HostStatus::default() });
    let service = ServiceName::parse(S).unwrap();
    fixture.receive(GossipNews::Withdrawn { host: HostId::new("b"), service });
    let seen = fixture.seen();
    assert!(seen.iter().all(|(at, what)| *at == fixture.now && what.starts_with("Report(")), "{seen:?}");
    assert_eq!((seen.len(), fixture.counter(&mut client, "testimonies_heard")), (3, 3));
}

/// The override ends half a second before the peer's news arrives, and the driver is not woken in between.
#[test]
fn due_timers_are_observed_before_new_mail() {
    let mut fixture = Fixture::start("", GossipHealth::Running);
    let mut root = fixture.connect(Some(0));
    let (service, action) = (S.to_owned(), WireAction::Disable);
    fixture.ask(&mut root, Request::Operate { service, action, for_ms: Some(500), reason: None });
    fixture.seen();
    fixture.now = fixture.now + SECOND;
    fixture.receive(heard("b"));
    let seen = fixture.seen();
    assert!(seen[0].1.contains("OverrideExpired") && seen[1].1.starts_with("Report("), "{seen:?}");
    assert_eq!(seen.len(), 2);
}

#[test]
fn alerts_go_out_with_the_turn_that_raised_them_and_its_time() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.now = fixture.now + SECOND;
    fixture.driver.engine.registry.effects().alerts.push(alert());
    fixture.driver.wake(fixture.now);
    assert_eq!(fixture.alerts.try_recv(), Ok(RaisedAlert { alert: alert(), at: fixture.now }));
    assert_eq!(fixture.counter(&mut client, "alerts_raised"), 1);
}

#[test]
fn alerts_that_find_no_room_are_lost_and_counted() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.driver.engine.registry.effects().alerts.extend(std::iter::repeat_n(alert(), ALERTS_MAX));
    fixture.driver.wake(fixture.now);
    assert_eq!(fixture.counter(&mut client, "alerts_lost"), 0);
    fixture.driver.engine.registry.effects().alerts.push(alert());
    fixture.driver.wake(fixture.now);
    assert_eq!(fixture.counter(&mut client, "alerts_lost"), 1);
    assert_eq!(std::iter::from_fn(|| fixture.alerts.try_recv().ok()).count(), ALERTS_MAX);
}

#[test]
fn host_notices_are_observed_counted_and_published_at_once() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.pass(SECOND / 2);
    let all = [
        HostNotice::Isolated(true),
        HostNotice::Outlier(true),
        HostNotice::Isolated(false),
        HostNotice::Outlier(false),
    ];
    fixture.driver.engine.registry.effects().host.extend(all);
    fixture.driver.wake(fixture.now);
    let seen: Vec<String> = fixture.seen().into_iter().map(|(_, what)| what).collect();
    assert_eq!(seen, ["Host(Isolated(true))", "Host(Outlier(true))", "Host(Isolated(false))", "Host(Outlier(false))"]);
    assert_eq!(fixture.counter(&mut client, "became_deaf"), 1);
    assert_eq!(fixture.counter(&mut client, "became_sick"), 1);
    assert_eq!(fixture.driver.engine.published_at, fixture.now, "at once, half a second after the last time");
}

#[test]
fn the_log_tells_the_end_of_a_partition_from_peers_that_no_longer_count() {
    let view = |(index, &seconds): (usize, &u32)| MemberView {
        last_contact: SECOND * seconds,
        ..evidence::member(&format!("peer-{index}"), None)
    };
    for (during, after, line) in [
        (&[5, 5][..], &[0, 0][..], "host no longer isolated"),
        (&[5, 5], &[0, 61], "host no longer isolated"),
        (&[5, 5], &[61, 59], "2 of 2 peers are still unreachable"),
        (&[0, 5, 5, 5], &[0, 61, 59, 59], "3 of 4 peers are still unreachable"),
    ] {
        let mut fixture = Fixture::new();
        for (silences, wait) in [(during, Duration::ZERO), (after, 56 * SECOND)] {
            fixture.pass(wait);
            fixture.receive(GossipNews::Members(silences.iter().enumerate().map(view).collect()));
        }
        let seen: Vec<String> = fixture.seen().into_iter().map(|(_, what)| what).collect();
        assert_eq!(seen, ["Host(Isolated(true))", "Host(Isolated(false))"], "{after:?}");
        let logged = fixture.driver.engine.end_of_isolation(fixture.now);
        assert!(logged.starts_with(line), "{after:?}: {logged}");
    }
}

#[test]
fn cluster_trip_steps_are_observed_and_counted_by_kind() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    for how in [WayIn::Started, WayIn::Joined, WayIn::Adopted, WayIn::Adopted] {
        notice(&mut fixture, entered(3, how));
    }
    notice(&mut fixture, ClusterNotice::HalfOpen { number: 3 });
    notice(&mut fixture, ClusterNotice::Probe { number: 3, probe: 1 });
    notice(&mut fixture, ClusterNotice::Probed { number: 3, probe: 1, good: true });
    notice(&mut fixture, ClusterNotice::Left { number: 3, reason: Reason::ProbesSucceeded { probes: 1 } });
    assert_eq!(fixture.seen().len(), 8);
    let counted = ["openings_started", "openings_joined", "openings_adopted", "probes_claimed"];
    assert_eq!(counted.map(|name| fixture.counter(&mut client, name)), [1, 1, 2, 1]);
}

#[test]
fn watchers_get_each_cluster_trip_step_with_number_and_evidence() {
    let mut fixture = Fixture::new();
    let mut watcher = fixture.connect(None);
    fixture.ask(&mut watcher, Request::Watch);
    notice(&mut fixture, entered(3, WayIn::Joined));
    notice(&mut fixture, ClusterNotice::HalfOpen { number: 3 });
    notice(&mut fixture, ClusterNotice::Probe { number: 3, probe: 1 });
    notice(&mut fixture, ClusterNotice::Probed { number: 3, probe: 1, good: false });
    notice(&mut fixture, ClusterNotice::Left { number: 3, reason: Reason::ProbesSucceeded { probes: 1 } });
    let reason = crate::encoding::reason(&Reason::ProbesSucceeded { probes: 1 });
    let judged = judgement(&Judgement::default());
    let steps = [
        OpeningStep::Entered { how: WireEntry::Joined, from: None, evidence: Evidence::Hearsay, judged },
        OpeningStep::HalfOpen,
        OpeningStep::ProbeClaimed { probe: 1 },
        OpeningStep::ProbeOver { probe: 1, good: false },
        OpeningStep::Left { reason },
    ];
    let expected = steps.map(|step| (0, Event::Opening { service: S.to_owned(), number: 3, step }));
    assert_eq!(watcher.events(), expected);
}

/// Also where what the agent does with calls stays the same, as for a host that moves on to a higher number.
#[test]
fn a_change_of_participation_is_published_at_once() {
    let mut fixture = Fixture::new();
    fixture.pass(SECOND / 2);
    notice(&mut fixture, entered(3, WayIn::Adopted));
    assert_eq!(fixture.driver.engine.published_at, fixture.now);
    notice(&mut fixture, entered(4, WayIn::Adopted));
    assert_eq!(fixture.driver.next_wake(), fixture.now + PUBLISH_PAUSE);
}

#[test]
fn that_gossip_is_degraded_is_shown() {
    let mut fixture = Fixture::start("cluster: {authority: advisory}", GossipHealth::Running);
    let mut client = fixture.connect(None);
    fixture.receive(GossipNews::Health { health: GossipHealth::Degraded, incarnation: 4 });
    let agent = fixture.page(&mut client, None, 1, WithPeers::No).agent;
    assert_eq!((agent.gossip, agent.incarnation), (GossipHealth::Degraded, 4));
    assert_eq!(agent.authority, breaker_client::wire::Authority::Advisory);
}
