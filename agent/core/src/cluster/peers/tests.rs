//! Tests which peer reports are kept, and for how long.

use super::*;
use crate::breaker::state::StateKind;
use crate::calls::spans::Span;
use crate::digest::{FailureDigest, Liveness, Participation, Phase};
use crate::recovery::probes::Probes;

const BY_STATE: Channel = Channel::State;

fn no_peers() -> Peers {
    Peers::new(PeerTimeouts::of_gossip_every(Duration::from_millis(500)))
}

fn at(ms: u64) -> MonoTime {
    MonoTime::from_millis(ms)
}

fn name() -> ServiceName {
    ServiceName::parse("payments").unwrap()
}

fn peer_report(host: &str, incarnation: u64, sequence: u64, failed: u32) -> PeerReport {
    let spans = [Span { calls: 9, failed }; crate::calls::spans::SPANS];
    let digest = FailureDigest { sequence, spans, ..FailureDigest::of(name(), StateKind::Closed) };
    PeerReport { host: HostId::new(host), incarnation, age: Duration::ZERO, digest }
}

fn failed(peers: &Peers, now: MonoTime) -> Vec<u32> {
    peers.callers(now, &name()).map(|caller| caller.spans(Cutoff::NONE).0[6].failed).collect()
}

/// Returns the numbers of reachable peers and of known peers.
fn company(peers: &Peers, now: MonoTime) -> (usize, usize) {
    let count = |within| peers.hosts.values().filter(|host| host.is_reachable(now, within)).count();
    (count(peers.reach.reachable_for), count(peers.reach.known_for))
}

#[test]
fn the_newest_counts_in_whatever_order_they_come() {
    let latest = [peer_report("a", 1, 1, 1), peer_report("a", 1, 2, 2), peer_report("a", 2, 1, 3)];
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0], [1, 0, 2]] {
        let mut peers = no_peers();
        for index in order.into_iter().chain(order) {
            peers.receive(at(5), &latest[index], BY_STATE);
        }
        assert_eq!(failed(&peers, at(5)), [3], "{order:?}");
        assert_eq!(peers.peer_reports, 1);
    }
}

#[test]
fn duplicate_report_keeps_the_greater_age() {
    let mut peers = no_peers();
    let old = PeerReport { age: Duration::from_secs(2), ..peer_report("a", 1, 1, 1) };
    peers.receive(at(5_000), &peer_report("a", 1, 1, 1), BY_STATE);
    peers.receive(at(5_000), &old, BY_STATE);
    let age = peers.callers(at(5_000), &name()).next().unwrap().latest.unwrap().1;
    assert_eq!(age, Duration::from_secs(2));
}

#[test]
fn report_from_before_startup_keeps_its_age() {
    let mut peers = no_peers();
    let old = PeerReport { age: Duration::from_secs(2), ..peer_report("a", 1, 1, 1) };
    peers.receive(at(100), &old, BY_STATE);
    assert_eq!(peers.callers(at(200), &name()).next().unwrap().latest.unwrap().1, Duration::from_millis(2_100));
}

#[test]
fn withdrawn_report_is_replaced_only_by_a_newer_one() {
    let mut peers = no_peers();
    peers.receive(at(0), &peer_report("a", 1, 2, 2), BY_STATE);
    peers.withdrawn(at(10), &HostId::new("a"), &name());
    assert!(!peers.receive(at(20), &peer_report("a", 1, 1, 1), BY_STATE));
    assert_eq!(failed(&peers, at(20)), [0; 0]);
    assert!(peers.receive(at(20), &peer_report("a", 1, 3, 3), BY_STATE));
    assert_eq!(failed(&peers, at(20)), [3]);
}

#[test]
fn withdrawn_report_is_dropped_after_ten_seconds() {
    let mut peers = no_peers();
    peers.receive(at(0), &peer_report("a", 1, 1, 1), BY_STATE);
    peers.withdrawn(at(10), &HostId::new("a"), &name());
    peers.update(at(10_000), Vec::new());
    assert_eq!(peers.peer_reports, 1, "what is older may still come");
    peers.update(at(10_001), Vec::new());
    assert_eq!((peers.peer_reports, peers.of(&name()).is_some()), (0, false));
}

#[test]
fn a_peer_counts_for_three_seconds_and_is_known_for_a_minute() {
    let mut peers = no_peers();
    peers.receive(at(0), &peer_report("a", 1, 1, 1), BY_STATE);
    let seen = |ms| company(&peers, at(ms));
    assert_eq!([seen(3_000), seen(3_001), seen(60_000), seen(60_001)], [(1, 1), (0, 1), (0, 1), (0, 0)]);
    assert_eq!(failed(&peers, at(3_001)), [0; 0]);
}

#[test]
fn host_is_isolated_only_below_half_of_the_cluster() {
    for (heard, known, few) in [(0, 0, false), (0, 1, false), (0, 2, true), (1, 3, false), (1, 4, true), (2, 4, false)]
    {
        let mut peers = no_peers();
        for peer in 0..known {
            let ms = if peer < heard { 9_000 } else { 0 };
            peers.receive(at(ms), &peer_report(&format!("p{peer}"), 1, 1, 1), BY_STATE);
        }
        assert_eq!(peers.reaches_few(at(9_000)), few, "{heard} of {known}");
    }
}

#[test]
fn departed_peer_is_ignored_until_its_next_incarnation() {
    let mut peers = no_peers();
    let host = HostId::new("a");
    let view = |incarnation, left| HostView {
        host: host.clone(),
        incarnation,
        last_contact: Duration::ZERO,
        liveness: if left { Liveness::Left } else { Liveness::Live },
    };
    peers.update(at(0), vec![view(1, true)]);
    peers.receive(at(1), &peer_report("a", 1, 1, 1), BY_STATE);
    assert_eq!((company(&peers, at(1)), failed(&peers, at(1))), ((0, 0), vec![]));
    peers.update(at(2), vec![view(2, false)]);
    assert_eq!(company(&peers, at(2)), (1, 1));
    assert_eq!(peers.peer_reports, 0, "its former life is over");
}

#[test]
fn unlisted_peer_is_forgotten_after_a_minute() {
    let mut peers = no_peers();
    peers.receive(at(0), &peer_report("a", 1, 1, 1), BY_STATE);
    peers.record_status(&HostId::new("a"), 1, HostStatus { rates: vec![(name(), 7)], ..HostStatus::default() });
    peers.update(at(60_000), Vec::new());
    assert_eq!((peers.hosts.len(), peers.peer_reports), (1, 1));
    peers.update(at(60_001), Vec::new());
    assert_eq!(peers, no_peers());
}

#[test]
fn rates_are_replaced_by_those_told_next() {
    let mut peers = no_peers();
    let host = HostId::new("a");
    peers.receive(at(0), &peer_report("a", 1, 1, 1), BY_STATE);
    peers.record_status(&host, 1, HostStatus { rates: vec![(name(), 7)], ..HostStatus::default() });
    assert_eq!(peers.callers(at(0), &name()).next().unwrap().rate, 7);
    peers.record_status(&host, 0, HostStatus::default());
    assert_eq!(peers.callers(at(0), &name()).next().unwrap().rate, 7, "said in a former life");
    peers.record_status(&host, 1, HostStatus::default());
    assert_eq!(peers.callers(at(0), &name()).next().unwrap().rate, 0);
}

#[test]
fn full_store_drops_new_reports_but_updates_known_ones() {
    let mut peers = no_peers();
    let of = |number: usize, sequence| {
        let mut latest = peer_report("a", 1, sequence, 1);
        latest.digest.service = ServiceName::parse(&format!("s{number}")).unwrap();
        latest
    };
    for number in 0..PEER_REPORTS_MAX {
        assert!(peers.receive(at(0), &of(number, 1), BY_STATE));
    }
    assert_eq!(peers.dropped(), 0);
    assert!(!peers.receive(at(0), &of(PEER_REPORTS_MAX, 1), BY_STATE));
    assert_eq!((peers.peer_reports, peers.dropped(), peers.services.len()), (PEER_REPORTS_MAX, 1, PEER_REPORTS_MAX));
    assert!(peers.receive(at(0), &of(7, 2), BY_STATE));
}

#[test]
fn hosts_are_kept_to_the_limit() {
    let mut peers = no_peers();
    for number in 0..HOSTS_MAX {
        assert!(peers.receive(at(0), &peer_report(&format!("h{number}"), 1, 1, 1), BY_STATE));
    }
    assert!(!peers.receive(at(0), &peer_report("one-more", 1, 1, 1), BY_STATE));
    assert_eq!((peers.hosts.len(), peers.dropped()), (HOSTS_MAX, 1));
}

#[test]
fn trip_numbers_outlive_reports_up_to_a_limit() {
    let mut peers = no_peers();
    for number in 0..=QUIET_MAX {
        let mut latest = peer_report("a", 1, 1, 1);
        latest.digest.service = ServiceName::parse(&format!("s{number:05}")).unwrap();
        latest.digest.participation =
            Some(Participation { number: 9, phase: Phase::Open, age: Duration::ZERO, probes: Probes::default() });
        peers.receive(at(0), &latest, BY_STATE);
        peers.withdrawn(at(20_000), &latest.host, &latest.digest.service);
    }
    let known = |number: usize| peers.of(&ServiceName::parse(&format!("s{number:05}")).unwrap()).is_some();
    assert!(!known(0) && known(1) && known(QUIET_MAX));
    assert_eq!(peers.services.len(), QUIET_MAX);
}

#[test]
fn peers_that_come_and_go_take_no_numbers_with_them() {
    let mut peers = no_peers();
    let mut latest = peer_report("a", 1, 1, 1);
    latest.digest.participation =
        Some(Participation { number: 9, phase: Phase::Open, age: Duration::ZERO, probes: Probes::default() });
    peers.receive(at(0), &latest, BY_STATE);
    for life in 2..QUIET_MAX as u64 + 10 {
        peers.record_status(&latest.host, life, HostStatus::default());
    }
    assert_eq!(peers.of(&latest.digest.service).map(|known| known.numbers.highest), Some(9));
}

#[test]
fn report_with_impossible_trip_number_is_dropped() {
    let mut peers = no_peers();
    for (number, heard) in [(0, false), (1, true), (NUMBER_MAX, true), (NUMBER_MAX + 1, false)] {
        let mut latest = peer_report("a", 1, 1 + number, 1);
        let participation =
            Participation { number, phase: Phase::Open, age: Duration::ZERO, probes: Probes::default() };
        latest.digest.participation = Some(participation);
        assert_eq!(peers.receive(at(0), &latest, BY_STATE), heard, "{number}");
    }
    assert_eq!(peers.dropped(), 2);
}

#[test]
fn alert_expires_unless_the_state_plane_confirms_it() {
    const BY_ALERT: Channel = Channel::Alert;
    for (ways, kept) in [
        (vec![BY_ALERT], 0),
        (vec![BY_STATE], 1),
        (vec![BY_ALERT, BY_STATE], 1),
        (vec![BY_STATE, BY_ALERT], 1),
        (vec![BY_ALERT, BY_ALERT], 0),
    ] {
        for sequences in [[1, 1], [1, 2], [2, 1]] {
            let mut peers = no_peers();
            for (way, sequence) in ways.iter().zip(sequences) {
                peers.receive(at(0), &peer_report("a", 1, sequence, 1), *way);
            }
            peers.sweep(at(60_000));
            assert_eq!(peers.peer_reports, 1, "{ways:?}");
            peers.sweep(at(60_001));
            assert_eq!(peers.peer_reports, kept, "{ways:?} {sequences:?}");
        }
    }
}

#[test]
fn slow_gossip_keeps_peers_reachable_for_longer() {
    let heard_at_the_end_of = |interval: u64, ms: u64| {
        let mut peers = Peers::new(PeerTimeouts::of_gossip_every(Duration::from_millis(interval)));
        peers.receive(at(0), &peer_report("a", 1, 1, 1), BY_STATE);
        company(&peers, at(ms)).0 == 1
    };
    for (interval, until) in [(50, 3_000), (500, 3_000), (501, 3_006), (60_000, 360_000)] {
        assert!(heard_at_the_end_of(interval, until) && !heard_at_the_end_of(interval, until + 1), "{interval}");
    }
}

#[test]
fn static_member_is_reachable_in_any_incarnation() {
    let mut peers = no_peers();
    peers.receive(at(0), &peer_report("a", 7, 1, 1), BY_STATE);
    let view =
        HostView { host: HostId::new("a"), incarnation: 0, last_contact: Duration::ZERO, liveness: Liveness::Live };
    peers.update(at(9_000), vec![view]);
    assert_eq!(company(&peers, at(9_000)), (1, 1));
}
