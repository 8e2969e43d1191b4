//! One roster that receives the lists of a cluster with the longest ids and IPv6 addresses.

use std::collections::BTreeSet;
use std::net::{Ipv6Addr, SocketAddr};

use proptest::prelude::*;

use super::*;

const SILENT: Duration = Duration::from_secs(3);

fn id(host: u32, incarnation: u64) -> ChitchatId {
    ChitchatId::new(format!("{host:064}"), incarnation, SocketAddr::from((Ipv6Addr::from_bits(host.into()), 7_373)))
}

/// The address of host 1, which sends all lists.
fn sender() -> SocketAddr {
    id(1, 1).gossip_advertise_addr
}

fn listed(id: ChitchatId, heartbeat: u64) -> Listed {
    Listed { id, heartbeat, forgotten: 0, newest: 5 }
}

fn at(seconds: u64) -> MonoTime {
    MonoTime::from_millis(seconds * 1_000)
}

/// Host 0, and a peer that never forgets an incarnation.
struct Cluster {
    roster: Roster,
    running: BTreeSet<ChitchatId>,
    heartbeats: BTreeMap<ChitchatId, u64>,
    /// What chitchat would know.
    known: BTreeSet<ChitchatId>,
    second: u64,
    evictions: usize,
}

impl Cluster {
    fn of(hosts: u32) -> Self {
        let running = (1..hosts).map(|host| id(host, 1)).collect();
        let (heartbeats, known) = (BTreeMap::new(), BTreeSet::from([id(0, 1)]));
        let mut cluster =
            Self { roster: Roster::new(id(0, 1), SILENT), running, heartbeats, known, second: 0, evictions: 0 };
        cluster.run(2);

        cluster
    }

    fn replace(&mut self, old: &ChitchatId, new: ChitchatId) {
        assert!(self.running.remove(old));
        self.running.insert(new);
    }

    /// Delivers one list a second, and checks that the result is within chitchat's limit.
    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.second += 1;
            self.heartbeats.extend(self.running.iter().map(|id| (id.clone(), self.second)));
            let list = self.heartbeats.iter().map(|(id, heartbeat)| listed(id.clone(), *heartbeat)).collect();
            let Admission { list, evicted, .. } = self.roster.admit(sender(), list, at(self.second));
            assert!(evicted.iter().all(|id| self.known.remove(id) && !self.running.contains(id)));
            self.evictions += usize::from(!evicted.is_empty());
            self.known.extend(list.into_iter().map(|entry| entry.id));
            assert!(self.known.iter().map(Listed::bytes).sum::<usize>() <= LIMIT.bytes);
        }
    }

    fn missing(&self) -> usize {
        self.running.difference(&self.known).count()
    }

    fn excluded(&self) -> usize {
        self.roster.excluded(at(self.second))
    }
}

#[test]
fn rolling_restarts_of_500_hosts_exclude_nobody_with_the_same_names_or_new_ones() {
    for renamed in [0, 1_000] {
        let mut cluster = Cluster::of(500);
        for host in 1..500 {
            cluster.replace(&id(host, 1), id(host + renamed, 2));
            if host % 50 == 0 || host == 499 {
                cluster.run(4);
                assert_eq!((cluster.missing(), cluster.excluded()), (0, 0), "at host {host}");
            }
        }
        let evictions = cluster.evictions;
        cluster.run(5);
        assert_eq!(cluster.evictions, evictions, "the dead do not return");
    }
}

#[test]
fn hosts_that_restart_all_at_once_are_admitted_with_their_second_heartbeat() {
    let mut cluster = Cluster::of(500);
    (1..500).for_each(|host| cluster.replace(&id(host, 1), id(host, 2)));
    cluster.run(2);
    assert_eq!((cluster.missing(), cluster.evictions), (0, 1));
}

#[test]
fn hosts_in_a_crash_loop_do_not_keep_a_new_host_out() {
    let mut cluster = Cluster::of(499);
    for incarnation in 1..20 {
        (400..440).for_each(|host| cluster.replace(&id(host, incarnation), id(host, incarnation + 1)));
        if incarnation == 10 {
            cluster.running.insert(id(7_000, 1));
        }
        cluster.run(if incarnation % 2 == 0 { 2 } else { 1 });
        assert_eq!(cluster.known.contains(&id(7_000, 1)), incarnation >= 10);
    }
    cluster.run(2);
    assert_eq!((cluster.missing(), cluster.excluded()), (0, 0));
}

#[test]
fn a_partition_evicts_nobody_while_no_host_needs_the_room() {
    let mut cluster = Cluster::of(500);
    cluster.running.retain(|host| *host < id(100, 0));
    cluster.run(10);
    assert_eq!((cluster.known.len(), cluster.evictions), (500, 0));
}

#[test]
fn running_hosts_beyond_the_limit_are_reported_until_there_is_room() {
    let mut cluster = Cluster::of(540);
    cluster.run(8);
    assert_eq!((cluster.known.len(), cluster.missing(), cluster.excluded()), (529, 11, 11));
    cluster.running.retain(|host| *host < id(500, 0));
    cluster.run(4);
    assert_eq!((cluster.missing(), cluster.excluded()), (0, 0));
}

#[test]
fn a_higher_incarnation_of_our_own_name_needs_no_heartbeat() {
    let mut cluster = Cluster::of(529);
    cluster.running.pop_last();
    cluster.heartbeats.insert(id(0, 9), 1);
    cluster.run(4);
    assert!(cluster.known.contains(&id(0, 9)));
}

#[test]
fn a_forgotten_member_returns_only_with_a_new_heartbeat() {
    let mut roster = Roster::new(id(0, 1), SILENT);
    roster.admit(sender(), vec![listed(id(1, 1), 7)], at(0));
    roster.reconcile(&BTreeMap::from([(id(0, 1), ())]));
    assert_eq!(roster.admit(sender(), vec![listed(id(1, 1), 7)], at(1)).list, []);
    assert_eq!(roster.admit(sender(), vec![listed(id(1, 1), 8)], at(2)).list, [listed(id(1, 1), 8)]);
}

#[test]
fn dead_incarnations_are_not_sent_to_peers_that_lack_them() {
    let mut roster = Roster::new(id(0, 1), SILENT);
    roster.admit(sender(), vec![listed(id(1, 1), 7)], at(0));
    roster.admit(sender(), vec![listed(id(2, 1), 7)], at(1));
    roster.admit(sender(), vec![listed(id(2, 1), 8), listed(id(2, 2), 9)], at(2));
    let list = roster.admit(sender(), Vec::new(), at(3)).list;
    let claimed: Vec<_> = list.iter().map(|entry| (entry.heartbeat, entry.newest)).collect();
    assert_eq!(claimed, [(7, u64::MAX), (8, u64::MAX), (9, 0)]);
}

#[test]
fn departed_hosts_are_not_adopted_from_a_peer_that_keeps_listing_them() {
    let mut roster = Roster::new(id(0, 1), SILENT);
    let previous_owner = ChitchatId { gossip_advertise_addr: sender(), ..id(3, 1) };
    for second in 0..700 {
        let list = vec![listed(id(1, 1), second), listed(id(2, 1), 7), listed(previous_owner.clone(), 7)];
        roster.admit(sender(), list, at(second));
    }
    assert!(roster.admitted.keys().eq([&id(1, 1)]));
}

#[test]
fn declined_incarnations_take_bounded_memory() {
    let mut roster = Roster::new(id(0, 1), SILENT);
    for round in 0..12 {
        roster.admit(sender(), (1..500).map(|host| listed(id(round * 500 + host, 1), 1)).collect(), at(round.into()));
        assert!(roster.declined.len() <= DECLINED_MAX);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn no_lists_exceed_the_limit_or_lose_track_of_an_incarnation(
        width in 0_usize..70,
        lists in prop::collection::vec(prop::collection::vec((0_u32..900, 0_u64..3, 0_u64..9), 0..700), 1..10),
    ) {
        let named = |host, incarnation| ChitchatId { node_id: format!("{host:0width$}").into(), ..id(host, incarnation) };
        let mut roster = Roster::new(named(0, 1), SILENT);
        let mut known = BTreeSet::from([named(0, 1)]);
        for (second, list) in (0..).zip(lists) {
            let list = list.into_iter().map(|(host, incarnation, beat)| listed(named(host, incarnation), beat));
            let Admission { list, evicted, .. } = roster.admit(sender(), list.collect(), at(second * 2));
            known.retain(|id| !evicted.contains(id));
            known.extend(list.into_iter().map(|entry| entry.id));
            let size = known.iter().fold(Size::default(), Size::with);
            prop_assert!(size.is_within(LIMIT));
            prop_assert_eq!(size, roster.size);
        }
    }
}
