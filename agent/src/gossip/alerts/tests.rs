//! Which alerts are pushed, relayed and suppressed: on one host, then in whole clusters.

mod cluster;
mod properties;
mod settled;
mod spread;
mod waiting;

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::kind::FAN_OUT_REPORT;
use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::digest::{Participation, Phase};
use crate::core::recovery::probes::Probes;

/// One host and its clock.
struct Host {
    alerts: Alerts,
    counters: Arc<Counters>,
    rng: StdRng,
    now: MonoTime,
}

impl Host {
    /// Host 0 in its fifth incarnation, with `peers` live peers.
    fn with_peers(peers: u16) -> Self {
        let counters = Arc::<Counters>::default();
        let mut alerts = Alerts::new(speaker(0), View::new(host(0), 1), Arc::clone(&counters));
        alerts.update_neighbours(&(1..=peers).map(neighbour).collect::<Vec<_>>());
        Self { alerts, counters, rng: StdRng::seed_from_u64(7), now: MonoTime::from_millis(10_000) }
    }

    fn push(&mut self, urgency: Urgency, digest: FailureDigest) {
        self.alerts.push(Alert { urgency, digest }, Duration::ZERO, self.now);
    }

    /// Receives reports from a peer and returns the services with news.
    fn receive(&mut self, from: u16, told: &[AlertEntry]) -> Vec<String> {
        let mut message = AlertMessage::new(ClusterTag::of("test"));
        told.iter().for_each(|told| message.add(&wire::entry(told.to, &told.peer_report, Duration::ZERO).unwrap()));
        let came = ReceivedAlerts { from: address(from), message: &message.into_bytes(), waited: Duration::ZERO };
        let news = self.alerts.receive(came, self.now);
        news.iter().map(|peer_report| format!("{} {}", peer_report.host, peer_report.digest.service)).collect()
    }

    /// Returns what is sent in the next `millis` milliseconds.
    fn sent_within(&mut self, millis: u64) -> Vec<OutgoingAlerts> {
        let end = self.now + Duration::from_millis(millis);
        let mut sent = Vec::new();
        while let Some(at) = self.alerts.next_at().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            sent.extend(self.alerts.send(self.now, &mut self.rng));
        }
        self.now = end;
        sent
    }

    fn counted(&self, name: &str) -> u64 {
        let name = format!("gossip_alert{name}");
        self.counters.iter().find(|(known, _)| *known == name).expect("a known counter").1
    }
}

fn speaker(number: u16) -> AlertSender {
    AlertSender { host: host(number), incarnation: 5, cluster: ClusterTag::of("test") }
}

fn host(number: u16) -> HostId {
    HostId::new(&format!("host-{number}"))
}

fn address(number: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], number + 1))
}

fn neighbour(number: u16) -> Neighbour {
    Neighbour { host: host(number), incarnation: 1, address: address(number) }
}

fn service(name: &str) -> ServiceName {
    ServiceName::parse(name).unwrap()
}

/// A host whose calls fail.
fn failing(name: &str, sequence: u64) -> FailureDigest {
    FailureDigest { sequence, total: 20, failed: 12, ..FailureDigest::of(service(name), StateKind::Closed) }
}

/// A host in a cluster trip, and the probes it knows of.
fn cluster_trip(name: &str, sequence: u64, number: u64, phase: Phase, probes: Probes) -> FailureDigest {
    let participation = Participation { number, phase, age: Duration::ZERO, probes };
    FailureDigest { sequence, participation: Some(participation), ..FailureDigest::of(service(name), StateKind::Open) }
}

fn open(name: &str, sequence: u64, number: u64) -> FailureDigest {
    cluster_trip(name, sequence, number, Phase::Open, Probes::default())
}

fn told_of(number: u16, digest: FailureDigest) -> AlertEntry {
    let peer_report = PeerReport { host: host(number), incarnation: 1, age: Duration::from_millis(3), digest };
    AlertEntry { to: Audience::All, peer_report }
}

/// What a message says.
fn read(parcel: &OutgoingAlerts) -> Vec<AlertEntry> {
    wire::read(ClusterTag::of("test"), &parcel.message).map(Result::unwrap).collect()
}

#[test]
fn news_goes_to_six_different_peers_at_once_and_only_once() {
    let mut me = Host::with_peers(20);
    assert_eq!(me.alerts.next_at(), None);
    me.push(Urgency::Trip, open("pay", 1, 3));
    let sent = me.sent_within(0);
    let to: BTreeSet<_> = sent.iter().map(|parcel| parcel.to).collect();
    assert_eq!((sent.len(), to.len()), (FAN_OUT, FAN_OUT));
    assert_eq!(
        read(&sent[0]),
        [AlertEntry {
            to: Audience::All,
            peer_report: PeerReport { host: host(0), incarnation: 5, age: Duration::ZERO, digest: open("pay", 1, 3) }
        }]
    );
    assert_eq!(me.sent_within(60_000), []);
    assert_eq!((me.counted("s_sent"), me.counted("_datagrams_sent")), (1, 6));
}

#[test]
fn a_report_goes_to_four_peers_and_a_trip_update_to_six() {
    for urgency in [Urgency::Failing, Urgency::Lone] {
        let mut me = Host::with_peers(20);
        me.push(urgency, failing("a", 1));
        me.push(Urgency::Trip, open("b", 2, 3));
        let sent = me.sent_within(0);
        let to: BTreeSet<_> = sent.iter().map(|parcel| parcel.to).collect();
        assert_eq!((sent.len(), to.len()), (6, 6));
        let saying =
            |name| sent.iter().flat_map(read).filter(|told| told.peer_report.digest.service == service(name)).count();
        assert_eq!((saying("a"), saying("b")), (4, 6));
    }
}

/// Otherwise probes of two hundred services would crowd out the failures of another.
#[test]
fn probes_of_many_services_leave_room_for_what_fails() {
    let mut me = Host::with_peers(20);
    (0..200).for_each(|number| me.push(Urgency::Trip, open(&number.to_string(), 1, 1)));
    me.sent_within(5_000);
    for claimed in 1..=20 {
        let probes = Probes { claimed, ..Probes::default() };
        (0..200)
            .for_each(|number| me.push(Urgency::Trip, cluster_trip(&number.to_string(), 2, 1, Phase::Open, probes)));
        me.sent_within(50);
    }
    me.push(Urgency::Failing, failing("pay", 1));
    let is_reported =
        |parcel: &OutgoingAlerts| read(parcel).iter().any(|told| told.peer_report.digest.service == service("pay"));
    assert!(me.sent_within(50).iter().any(is_reported));
}

#[test]
fn later_alerts_are_batched_for_a_millisecond_or_two() {
    let mut me = Host::with_peers(20);
    me.push(Urgency::Failing, failing("a", 1));
    assert_eq!(me.sent_within(0).len(), FAN_OUT_REPORT);
    me.push(Urgency::Failing, failing("b", 2));
    me.push(Urgency::Failing, failing("c", 3));
    assert_eq!(me.sent_within(0), []);
    let sent = me.sent_within(2);
    assert_eq!(sent.len(), FAN_OUT_REPORT);
    assert_eq!(read(&sent[0]).len(), 2);
    me.now = me.now + Duration::from_millis(2);
    me.push(Urgency::Failing, failing("d", 4));
    assert_eq!(me.sent_within(0).len(), FAN_OUT_REPORT, "after a quiet moment it leaves at once");
}

#[test]
fn a_received_alert_is_delivered_aged_and_relayed_once() {
    let mut me = Host::with_peers(20);
    me.push(Urgency::Failing, failing("mine", 1));
    me.sent_within(0);
    let told = told_of(3, failing("pay", 8));
    assert_eq!(me.receive(4, std::slice::from_ref(&told)), ["host-3 pay"]);
    assert_eq!(me.receive(5, std::slice::from_ref(&told)), [""; 0]);
    let sent = me.sent_within(2);
    assert_eq!(sent.len(), FAN_OUT_REPORT);
    assert!(sent.iter().all(|parcel| parcel.to != address(3) && parcel.to != address(4)));
    let [passed_on] = &read(&sent[0])[..] else { panic!("one report") };
    assert_eq!(passed_on.peer_report.digest, failing("pay", 8));
    let held = passed_on.peer_report.age - told.peer_report.age;
    assert!(held >= Duration::from_millis(1) && held <= Duration::from_millis(2), "{held:?}");
    assert_eq!(me.receive(6, &[told, told_of(3, failing("pay", 7))]), [""; 0], "known, and older");
    assert_eq!(me.sent_within(60_000), []);
    assert_eq!((me.counted("s_received"), me.counted("s_relayed")), (4, 1));
}

#[test]
fn that_a_third_host_joined_is_told_to_the_driver_and_nobody_else() {
    let mut me = Host::with_peers(20);
    assert_eq!(me.receive(3, &[told_of(3, open("pay", 1, 3))]).len(), 1);
    assert_eq!(me.sent_within(0).len(), FAN_OUT);
    assert_eq!(me.receive(4, &[told_of(4, open("pay", 1, 3))]), ["host-4 pay"]);
    assert_eq!(me.sent_within(10).len(), FAN_OUT, "the second, which convinces whoever finds its own calls failing");
    assert_eq!(me.receive(5, &[told_of(5, open("pay", 1, 3))]), ["host-5 pay"]);
    me.push(Urgency::Trip, open("pay", 1, 3));
    assert_eq!(me.sent_within(60_000), []);
    assert_eq!(me.counted("s_suppressed"), 2);
}

#[test]
fn each_new_trip_update_is_relayed_from_any_sender() {
    let probes =
        |highest, failed, failures, good| Probes { claimed: 0, highest, failed, failures, good, fastest_us: None };
    let at = |phase, probes| cluster_trip("pay", 1, 3, phase, probes);
    let updates = [
        open("pay", 1, 3),
        at(Phase::HalfOpen, probes(0, 0, 0, 0)),
        at(Phase::HalfOpen, probes(1, 0, 0, 0)),
        at(Phase::HalfOpen, probes(1, 1, 1, 0)),
        at(Phase::HalfOpen, probes(2, 1, 1, 0)),
        at(Phase::HalfOpen, probes(2, 1, 1, 1)),
        at(Phase::Closed, probes(2, 1, 1, 1)),
        open("pay", 1, 4),
    ];
    let mut me = Host::with_peers(20);
    for (number, cluster_trip) in (1..).zip(updates) {
        me.receive(number, &[told_of(number, cluster_trip.clone())]);
        assert_eq!(me.sent_within(10).len(), FAN_OUT, "{:?}", cluster_trip.participation);
        if cluster_trip.participation.is_some_and(|participation| participation.phase == Phase::Closed) {
            continue;
        }
        let participation = cluster_trip
            .participation
            .map(|participation| Participation { probes: Probes { good: 0, ..participation.probes }, ..participation });
        me.receive(number + 9, &[told_of(number + 9, FailureDigest { participation, ..cluster_trip })]);
        let is_second_host = participation.is_some_and(|participation| participation.phase == Phase::Open);
        assert_eq!(me.sent_within(10).len(), if is_second_host { FAN_OUT } else { 0 });
    }
}

#[test]
fn alerts_about_this_host_are_dropped_and_higher_incarnations_noted() {
    let mut me = Host::with_peers(20);
    // The last one is bogus: outnumbering it would leave no number for the next incarnation.
    for incarnation in [4, 5, INCARNATION_MAX + 1] {
        let mut told = told_of(0, open("pay", 99, 3));
        told.peer_report.incarnation = incarnation;
        assert_eq!(me.receive(3, &[told]), [""; 0]);
        assert_eq!(me.alerts.outnumbered_by(), None);
    }
    let mut told = told_of(0, open("pay", 99, 3));
    told.peer_report.incarnation = 6;
    assert_eq!(me.receive(3, &[told]), [""; 0]);
    assert_eq!((me.alerts.outnumbered_by(), me.sent_within(60_000)), (Some(6), vec![]));
}

#[test]
fn lone_failures_beyond_the_budget_go_only_to_listeners() {
    let mut me = Host::with_peers(19);
    let (mut to_all, mut listeners_only) = (0, BTreeSet::new());
    for sequence in 0..100 {
        me.push(Urgency::Lone, failing("pay", sequence));
        let sent = me.sent_within(1_000);
        let [told] = &read(&sent[0])[..] else { panic!("one report") };
        match told.to {
            Audience::All => to_all += 1,
            Audience::Listeners => listeners_only.extend(sent.iter().map(|parcel| parcel.to)),
        }
    }
    let listeners = me.alerts.view.listeners().iter().map(|peer| peer.address).collect();
    assert_eq!((to_all, listeners_only), (25, listeners));
}

#[test]
fn listeners_do_not_relay_alerts_meant_for_them() {
    let mut me = Host::with_peers(20);
    let listeners_only = AlertEntry { to: Audience::Listeners, ..told_of(3, failing("pay", 8)) };
    assert_eq!(me.receive(3, &[listeners_only]), ["host-3 pay"]);
    assert_eq!(me.sent_within(60_000), []);
}

/// Thousands of services fail, and each failure reaches at least the listeners.
#[test]
fn when_the_budget_is_used_up_listeners_still_hear_of_every_failure() {
    let mut me = Host::with_peers(30);
    let (mut told, mut heard) = (0, BTreeSet::new());
    for _ in 0..1_000 {
        for _ in 0..3 {
            told += 1;
            me.push(Urgency::Failing, failing(&format!("service-{told}"), told));
        }
        let sent = me.sent_within(1);
        heard.extend(sent.iter().flat_map(read).map(|told| told.peer_report.digest.sequence));
    }
    heard.extend(me.sent_within(2_000).iter().flat_map(read).map(|told| told.peer_report.digest.sequence));
    assert_eq!(heard.len() as u64, told);
}

#[test]
fn many_reports_are_packed_into_few_datagrams_of_limited_size() {
    let mut me = Host::with_peers(20);
    for number in 0..40 {
        me.push(Urgency::Failing, failing(&format!("{number:0>30}"), number));
    }
    let sent = me.sent_within(0);
    assert!(sent.iter().all(|parcel| parcel.message.len() + crate::seal::OVERHEAD <= wire::DATAGRAM_MAX));
    assert_eq!((sent.len(), me.counted("s_sent")), (3 * FAN_OUT_REPORT, 40));
}

/// Everything fails at once, for ten seconds.
#[test]
fn under_load_the_budget_holds_and_trip_updates_still_go() {
    let mut me = Host::with_peers(30);
    let (mut sent, mut sequence) = (0, 0);
    let mut updates = Vec::new();
    for milli in 0..10_000_u64 {
        for name in 0..3 {
            sequence += 1;
            me.push(Urgency::Failing, failing(&format!("service-{}", (milli * 3 + name) % 400), sequence));
        }
        if milli % 100 == 50 {
            me.push(Urgency::Trip, open(&format!("place-{milli}"), sequence, 3));
        }
        for parcel in me.sent_within(1) {
            sent += 1;
            updates
                .extend(read(&parcel).iter().filter_map(|told| told.peer_report.digest.participation.map(|_| milli)));
        }
    }
    let allowed = u64::from(10 * budget::DATAGRAMS_PER_SECOND + DATAGRAMS_BURST);
    assert!((allowed - 300..=allowed).contains(&sent), "{sent}");
    assert_eq!(updates.len(), 100 * FAN_OUT);
    let waited = updates.iter().map(|milli| milli % 100 - 50).max();
    assert!(waited <= Some(21), "a trip update waited {waited:?} ms");
}

// A relay skips the sender, so trip updates from different hosts go to different peers.
#[test]
fn trip_updates_of_hundreds_of_services_are_relayed_within_100_ms() {
    let mut me = Host::with_peers(9);
    let (mut went, mut oldest) = (0, Duration::ZERO);
    for turn in 0..2_000_u64 {
        let from = 1 + (turn % 9) as u16;
        let name = format!("service-{}", turn % 200);
        me.receive(from, &[told_of(from, open(&name, turn, 1 + turn / 200))]);
        for told in me.sent_within(2).iter().flat_map(read) {
            went += 1;
            oldest = oldest.max(told.peer_report.age);
        }
    }
    assert!(went >= 1_900 * FAN_OUT, "{went}");
    assert!(oldest < Duration::from_millis(100), "{oldest:?}");
}

#[test]
fn only_the_newest_queued_report_per_host_and_service_is_sent() {
    let mut me = Host::with_peers(20);
    me.push(Urgency::Failing, failing("a", 1));
    me.sent_within(0);
    for sequence in 2..10 {
        me.push(Urgency::Failing, failing("pay", sequence));
    }
    let sent = me.sent_within(2);
    assert_eq!(read(&sent[0]).iter().map(|told| told.peer_report.digest.sequence).collect::<Vec<_>>(), [9]);
}

#[test]
fn alone_nothing_is_sent_nor_kept() {
    let mut me = Host::with_peers(0);
    me.push(Urgency::Trip, open("pay", 1, 3));
    assert_eq!(me.alerts.next_at(), None);
    let mut me = Host::with_peers(2);
    me.push(Urgency::Trip, open("pay", 1, 3));
    me.alerts.update_neighbours(&[]);
    assert_eq!((me.alerts.next_at(), me.sent_within(1_000)), (None, vec![]));
}

#[test]
fn a_name_of_the_longest_kind_at_both_ends_is_not_sent_and_counted() {
    let mut me = Host::with_peers(20);
    let long = |len| open(&"s".repeat(len), u64::MAX, u64::MAX);
    me.push(Urgency::Trip, long(crate::core::name::NAME_MAX));
    assert_eq!((me.sent_within(0).len(), me.counted("s_dropped")), (FAN_OUT, 0));
    let speaker = AlertSender { host: HostId::new(&"h".repeat(64)), ..speaker(0) };
    me.alerts = Alerts::new(speaker, View::new(host(0), 1), Arc::clone(&me.counters));
    me.alerts.update_neighbours(&[neighbour(1)]);
    me.push(Urgency::Trip, long(crate::core::name::NAME_MAX));
    assert_eq!((me.sent_within(10), me.counted("s_dropped"), me.counted("s_overflowed")), (vec![], 1, 1));
}
