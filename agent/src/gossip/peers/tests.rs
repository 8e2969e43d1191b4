//! Tests the peer table turn by turn, as peers appear, publish, fall silent, restart and leave.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use breaker_client::wire::{ProxyKind, ProxyState};

use super::peer::{DIGESTS_MAX, MUTE_AFTER};
use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Span;
use crate::core::checks::Pings;
use crate::core::digest::{FailureDigest, HostStatus, PeerReport};
use crate::core::name::ServiceName;
use crate::gossip::wire::digest::LABEL_MAX;
use crate::gossip::wire::entry::{
    BYE, HOST, PROXIES, checks_key, checks_value, digest_key, digest_value, host_value, pings_key, pings_value,
    proxies_value,
};
use crate::gossip::wire::heartbeat::Stamp;
use crate::gossip::wire::host_status::RoundedStatus;

struct Cluster {
    peers: PeerTable,
    counters: Arc<Counters>,
    now: MonoTime,
    /// The ages of all delivered failure digests.
    ages: Vec<Duration>,
}

/// A node as chitchat would show it.
#[derive(Clone)]
struct Somebody {
    node: Arc<str>,
    incarnation: u64,
    address: SocketAddr,
    progress: NodeVersions,
    values: Vec<(String, String, u64)>,
}

impl Cluster {
    /// The local node is "me", in its fifth incarnation.
    fn new() -> Self {
        let counters = Arc::<Counters>::default();
        let me = NodeIdentity { node: HostId::new("me"), incarnation: 5, address: ADDRESS };
        let peers = PeerTable::new(me, INTERVAL, Arc::clone(&counters));
        Self { peers, counters, now: MonoTime::START, ages: Vec::new() }
    }

    /// Takes a turn half a second after the last and returns the news for the driver.
    fn turn(&mut self, all: &[&Somebody]) -> Vec<String> {
        self.now = self.now + Duration::from_millis(500);
        for somebody in all {
            let values =
                somebody.values.iter().map(|(key, value, version)| NodeValue { key, value, version: *version });
            self.peers.observe(somebody.shown(), somebody.progress, values, self.now);
        }
        self.peers.settle(self.now);
        self.told()
    }

    fn told(&mut self) -> Vec<String> {
        let mut told = Vec::new();
        while let Some(news) = self.peers.next_change(self.now) {
            told.push(match news {
                GossipNews::Report { peer_report, .. } => {
                    let PeerReport { host, incarnation, age, digest } = *peer_report;
                    self.ages.push(age);
                    format!("{host}.{incarnation} {} {}", digest.service, digest.failed)
                }
                GossipNews::Status { host, incarnation, status } => {
                    format!("{host}.{incarnation} in {:?} {:?}", status.zone, status.rates)
                }
                GossipNews::Withdrawn { host, service } => format!("{host} no {service}"),
                GossipNews::Pings { host, service, pings } => {
                    format!("{host} pings {service}: {:?}", pings.map(|pings| pings.failed))
                }
                GossipNews::Checks { host, marks } => format!("{host} pings {}", marks.len()),
                GossipNews::Waits { host, waits } => format!("{host}: {waits:?}"),
                GossipNews::Proxies { host, proxies } => format!("{host} has {proxies:?}"),
                other => panic!("{other:?} is not a change of a digest"),
            });
            self.peers.mark_delivered();
        }
        told
    }

    fn members(&self) -> Vec<MemberView> {
        let mut members = Vec::new();
        self.peers.show(&mut members, self.now);
        members
    }

    fn presence(&self, node: &str) -> Option<(u64, Liveness)> {
        let members = self.members();
        members.iter().find(|member| member.node.as_str() == node).map(|member| (member.incarnation, member.liveness))
    }

    fn counted(&self, name: &str) -> u64 {
        self.counters.iter().find(|(known, _)| *known == name).expect("a known counter").1
    }
}

impl Somebody {
    fn new(node: &str, incarnation: u64) -> Self {
        let progress = NodeVersions { heartbeat: 1, newest: 0, forgotten: 0 };
        Self { node: node.into(), incarnation, address: ADDRESS, progress, values: Vec::new() }
    }

    fn shown(&self) -> NodeRef<'_> {
        NodeRef { node: &self.node, incarnation: self.incarnation, address: self.address }
    }

    fn beat(&mut self) -> &Self {
        self.progress.heartbeat += 1;
        self
    }

    fn write(&mut self, key: &str, value: String) -> &mut Self {
        self.delete(key);
        self.values.push((key.to_owned(), value, self.progress.newest));
        self
    }

    fn delete(&mut self, key: &str) -> &mut Self {
        self.progress.newest += 1;
        self.values.retain(|(written, _, _)| written != key);
        self
    }

    fn fails(&mut self, name: &str, sequence: u64, failed: u64) -> &mut Self {
        let service = ServiceName::parse(name).unwrap();
        let digest = FailureDigest { sequence, total: 100, failed, ..FailureDigest::of(service, StateKind::Open) };
        let stamp = Stamp {
            heartbeat: self.progress.heartbeat,
            beat: Duration::from_millis(50),
            held: Duration::from_millis(7),
        };
        self.write(&digest_key(&digest.service), digest_value(&digest, stamp))
    }

    fn says(&mut self, zone: &str, rates: &[(&str, u32)]) -> &mut Self {
        let rates = rates.iter().map(|(name, rate)| (ServiceName::parse(name).unwrap(), *rate)).collect();
        let status = HostStatus { zone: Some(zone.into()), rates, ..HostStatus::default() };
        self.write(HOST, host_value(&RoundedStatus::of(&status)))
    }
}

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7);

#[test]
fn a_digest_is_told_when_written_and_rewritten_and_withdrawn_and_not_in_between() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.says("eu", &[]).fails("pay", 1, 7);
    assert_eq!(cluster.turn(&[&b]), ["b.1 in Some(\"eu\") []", "b.1 pay 7"]);
    assert_eq!(cluster.turn(&[b.beat()]), [""; 0]);
    b.fails("pay", 2, 8).fails("mail", 3, 1);
    assert_eq!(cluster.turn(&[b.beat()]), ["b.1 mail 1", "b.1 pay 8"]);
    b.delete("d/pay");
    assert_eq!(cluster.turn(&[b.beat()]), ["b no pay"]);
    let member = cluster.members().remove(0);
    assert_eq!((member.zone.as_deref(), member.digests), (Some("eu"), 1));
}

#[test]
fn a_resent_state_is_read_only_once_its_heartbeat_is_known() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.fails("pay", 1, 7).progress.heartbeat = 0;
    assert_eq!(cluster.turn(&[&b]), [""; 0]);
    b.progress.heartbeat = 2_001;
    assert_eq!(cluster.turn(&[&b]), ["b.1 pay 7"]);
    assert_eq!(cluster.ages, [Duration::from_millis(100_007)]);
}

#[test]
fn host_status_is_delivered_on_change_and_for_each_incarnation() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.says("eu", &[("pay", 3)]);
    assert_eq!(cluster.turn(&[&b]), ["b.1 in Some(\"eu\") [(ServiceName(\"pay\"), 3)]"]);
    assert_eq!(cluster.turn(&[b.beat()]), [""; 0]);
    let mut b = Somebody::new("b", 2);
    assert_eq!(cluster.turn(&[&b]), [""; 0]);
    assert_eq!(cluster.members()[0].zone, None, "what the former life said is forgotten");
    b.says("us", &[]);
    assert_eq!(cluster.turn(&[b.beat()]), ["b.2 in Some(\"us\") []"]);
}

/// A value's age is its writer's heartbeats since then, plus the time that we hold it.
#[test]
fn a_digest_is_told_with_its_age_as_near_as_can_be_told() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.fails("pay", 1, 7);
    b.progress.heartbeat += 40;
    assert_eq!(cluster.turn(&[&b]).len(), 1);
    assert_eq!(cluster.ages, [Duration::from_millis(7 + 40 * 50)]);
    b.fails("pay", 2, 8);
    cluster.peers.observe(b.shown(), b.progress, value_of(&b), cluster.now);
    cluster.now = cluster.now + Duration::from_secs(3);
    cluster.told();
    assert_eq!(cluster.ages[1], Duration::from_millis(7 + 3_000), "told late, it is older");
}

#[test]
fn the_spans_of_a_digest_are_two_intervals_older_than_they_were_written() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    let written = std::array::from_fn(|index| Span { calls: 10 << index, failed: 1 << index });
    let digest =
        FailureDigest { spans: written, ..FailureDigest::of(ServiceName::parse("pay").unwrap(), StateKind::Open) };
    let stamp = Stamp { heartbeat: 1, beat: Duration::from_millis(50), held: Duration::ZERO };
    b.write(&digest_key(&digest.service), digest_value(&digest, stamp));
    cluster.peers.observe(b.shown(), b.progress, value_of(&b), cluster.now);
    let Some(GossipNews::Report { peer_report, .. }) = cluster.peers.next_change(cluster.now) else {
        panic!("it is heard")
    };
    let PeerReport { age, digest, .. } = *peer_report;
    let nothing = Span::default();
    // Of the 1,024 ms only the last 24 are known of, as the next longer span tells them.
    let expected = [nothing, nothing, nothing, written[1], written[4], written[5], written[6]];
    assert_eq!((age, digest.spans), (Duration::ZERO, expected));
}

fn value_of(of: &Somebody) -> impl Iterator<Item = NodeValue<'_>> {
    of.values.iter().map(|(key, value, version)| NodeValue { key, value, version: *version })
}

#[test]
fn peer_liveness_follows_its_heartbeat() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    for _ in 0..20 {
        cluster.turn(&[&b]);
        assert_eq!(cluster.presence("b"), Some((1, Liveness::Silent)), "it may long be dead");
    }
    cluster.turn(&[b.beat()]);
    for turns in 0..6 {
        assert_eq!(cluster.presence("b"), Some((1, Liveness::Live)));
        assert_eq!(cluster.members()[0].last_contact, Duration::from_millis(500) * turns);
        cluster.turn(&[&b]);
    }
    assert_eq!(cluster.presence("b"), Some((1, Liveness::Silent)));
    cluster.turn(&[]);
    assert_eq!(cluster.presence("b"), None);
}

#[test]
fn a_restarted_peer_keeps_only_its_newest_incarnation() {
    for order in [[0, 1], [1, 0]] {
        let mut cluster = Cluster::new();
        let (mut old, mut new) = (Somebody::new("b", 1), Somebody::new("b", 2));
        old.fails("pay", 9, 7);
        assert_eq!(cluster.turn(&[old.beat()]), ["b.1 pay 7"]);
        assert_eq!(cluster.turn(&order.map(|at| [&old, &new][at])), ["b no pay"]);
        new.fails("mail", 1, 1);
        old.fails("pay", 10, 8);
        assert_eq!(cluster.turn(&order.map(|at| [&old, &new][at])), ["b.2 mail 1"]);
        new.beat();
        old.beat();
        cluster.turn(&order.map(|at| [&old, &new][at]));
        assert_eq!(cluster.presence("b"), Some((2, Liveness::Live)));
        assert_eq!(cluster.members().len(), 1);
    }
}

/// Good pings are not published, so the next incarnation may never mention a service that this one found dead.
#[test]
fn with_a_life_of_a_peer_ends_what_its_pings_and_proxies_said() {
    let (mut cluster, mut old) = (Cluster::new(), Somebody::new("b", 1));
    let service = ServiceName::parse("pay").unwrap();
    old.write(&pings_key(&service), pings_value(Pings { failed: 3, needed: 3, interval: INTERVAL, number: 1 }));
    old.write(&checks_key(0), checks_value(&[1, 2, 3]));
    old.write(PROXIES, proxies_value(&BTreeMap::from([(ProxyKind::Envoy, ProxyState::Obeys)])));
    assert_eq!(cluster.turn(&[old.beat()]), ["b pings pay: Some(3)", "b pings 1", "b has {Envoy: Obeys}"]);
    let new = Somebody::new("b", 2);
    assert_eq!(cluster.turn(&[&new]), ["b pings pay: None", "b pings 0", "b has {}"]);
}

#[test]
fn a_goodbye_marks_the_peer_left_and_drops_its_reports() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.fails("pay", 1, 7);
    cluster.turn(&[b.beat()]);
    b.write(BYE, "1".to_owned());
    assert_eq!(cluster.turn(&[b.beat()]), ["b no pay"]);
    b.fails("pay", 2, 8);
    for _ in 0..3 {
        assert_eq!(cluster.turn(&[b.beat()]), [""; 0]);
        assert_eq!(cluster.presence("b"), Some((1, Liveness::Left)));
    }
}

#[test]
fn a_silent_peers_reports_expire_and_return_when_it_is_heard() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.fails("pay", 1, 7);
    cluster.turn(&[&b]);
    cluster.turn(&[b.beat()]);
    let heard = cluster.now;
    while cluster.now.since(heard) < MUTE_AFTER - Duration::from_millis(500) {
        assert_eq!(cluster.turn(&[&b]), [""; 0]);
    }
    assert_eq!(cluster.turn(&[&b]), ["b no pay"]);
    assert_eq!(cluster.turn(&[&b]), [""; 0]);
    assert_eq!(cluster.turn(&[b.beat()]), ["b.1 pay 7"]);
}

#[test]
fn a_namesake_is_no_peer_and_outnumbers_only_from_our_incarnation() {
    let mut cluster = Cluster::new();
    let (me, mut former) = (Somebody::new("me", 5), Somebody::new("me", 4));
    former.fails("pay", 1, 7);
    assert_eq!(cluster.turn(&[&former, &me]), [""; 0]);
    assert_eq!(cluster.peers.outnumbered_by(), None);
    let mut same_number = Somebody::new("me", 5);
    same_number.address.set_port(8);
    cluster.turn(&[&me, &same_number]);
    assert_eq!(cluster.peers.outnumbered_by(), Some(5));
    cluster.turn(&[&me, &Somebody::new("me", 9), &same_number, &Somebody::new("me", INCARNATION_MAX + 1)]);
    assert_eq!(cluster.peers.outnumbered_by(), Some(9));
    cluster.peers.restart(10);
    cluster.turn(&[&Somebody::new("me", 9), &Somebody::new("me", 10)]);
    assert_eq!(cluster.peers.outnumbered_by(), None);
    assert!(cluster.members().is_empty());
}

#[test]
fn older_and_malformed_values_are_counted_and_ignored() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.fails("pay", 5, 7);
    assert_eq!(cluster.turn(&[&b]), ["b.1 pay 7"]);
    b.fails("pay", 4, 8);
    b.write("d/mail", "?".to_owned());
    assert_eq!(cluster.turn(&[&b]), [""; 0]);
    assert_eq!((cluster.counted("gossip_stale_values"), cluster.counted("gossip_malformed_values")), (1, 1));
    cluster.turn(&[b.beat()]);
    assert_eq!(cluster.counted("gossip_malformed_values"), 1, "each is counted once");
}

/// Chitchat resends the whole state, in pieces, to a peer that has missed deletions.
#[test]
fn a_state_sent_anew_is_read_anew() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.fails("pay", 1, 7).fails("mail", 2, 1);
    cluster.turn(&[&b]);
    let whole = b.clone();
    b.values.truncate(1);
    b.progress = NodeVersions { newest: 1, forgotten: 1, ..b.progress };
    assert_eq!(cluster.turn(&[&b]), ["b no mail"]);
    b.values = whole.values;
    b.progress.newest = whole.progress.newest;
    assert_eq!(cluster.turn(&[&b]), ["b.1 mail 1"]);
}

#[test]
fn a_new_life_of_gossip_begins_with_nobody() {
    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    b.fails("pay", 1, 7);
    cluster.turn(&[&b]);
    cluster.peers.restart(6);
    assert_eq!(cluster.told(), ["b no pay"]);
    assert_eq!(cluster.turn(&[&b]), ["b.1 pay 7"]);
}

#[test]
fn as_many_peers_and_digests_are_kept_as_allowed_and_not_one_more() {
    let mut cluster = Cluster::new();
    let all: Vec<_> = (0..=PEERS_MAX).map(|number| Somebody::new(&format!("b{number}"), 1)).collect();
    cluster.turn(&all.iter().collect::<Vec<_>>());
    assert_eq!(cluster.members().len(), PEERS_MAX);
    assert_eq!(cluster.counted("gossip_beyond_limits"), 1);

    let (mut cluster, mut b) = (Cluster::new(), Somebody::new("b", 1));
    for sequence in 0..=DIGESTS_MAX as u64 {
        b.fails(&format!("s{sequence}"), sequence, 1);
    }
    assert_eq!(cluster.turn(&[&b]).len(), DIGESTS_MAX);
    assert_eq!(cluster.counted("gossip_beyond_limits"), 1);
}

#[test]
fn a_peer_whose_name_cannot_be_printed_is_not_kept() {
    let mut cluster = Cluster::new();
    for (node, kept) in [("z".repeat(LABEL_MAX), 1), ("z".repeat(LABEL_MAX + 1), 1), ("\u{1b}[2J".to_owned(), 1)] {
        cluster.turn(&[&Somebody::new(&"z".repeat(LABEL_MAX), 1), &Somebody::new(&node, 1)]);
        assert_eq!(cluster.members().len(), kept);
    }
    assert_eq!(cluster.counted("gossip_beyond_limits"), 2);
}

const INTERVAL: Duration = Duration::from_millis(500);

// Chitchat lists names in order. A duplicate or reread name has the same text in another allocation.
#[test]
fn whoever_comes_and_goes_and_in_whatever_letters_everybody_is_himself() {
    let mut cluster = Cluster::new();
    let [mut a, mut c, mut e] = ["a", "c", "e"].map(|node| Somebody::new(node, 1));
    for one in [&mut a, &mut c, &mut e] {
        let zone = Arc::clone(&one.node);
        one.says(&zone, &[]);
    }
    let zones = |cluster: &Cluster| {
        let zone =
            |member: MemberView| (member.node.as_str() == &**member.zone.as_ref().unwrap()).then_some(member.node);
        cluster.members().into_iter().map(|member| zone(member).expect("its own zone").to_string()).collect::<String>()
    };
    cluster.turn(&[&a, &e]);
    assert_eq!(zones(&cluster), "ae");
    cluster.turn(&[&a, &c, &e]);
    assert_eq!(zones(&cluster), "ace");
    let (again, b) = (Somebody { node: (&*c.node).into(), ..c.clone() }, Somebody::new("b", 1).says("b", &[]).clone());
    cluster.turn(&[&e, &again, &b, &a]);
    assert_eq!(zones(&cluster), "abce");
    cluster.turn(&[&b, &c]);
    assert_eq!(zones(&cluster), "bc");
}
