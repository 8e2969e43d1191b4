//! A cluster of checks without a network: reports arrive at once, except across a partition.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::digest::{HostView, Liveness};

const INTERVAL: Duration = Duration::from_secs(30);

fn plans(services: usize) -> BTreeMap<ServiceName, CheckPlan> {
    let plan = CheckPlan { interval: INTERVAL, unhealthy_after: 3 };
    (0..services).map(|number| (ServiceName::parse(&format!("s{number}")).unwrap(), plan)).collect()
}

/// Sets the member list. Each host is live (`true`) or silent.
fn list(peers: &mut Peers, now: MonoTime, hosts: impl IntoIterator<Item = (HostId, bool)>) {
    let view = |(host, lives)| HostView {
        host,
        incarnation: 1,
        last_contact: Duration::ZERO,
        liveness: if lives { Liveness::Live } else { Liveness::Silent },
    };
    peers.update(now, hosts.into_iter().map(view).collect());
}

/// Hosts in groups that hear each other, with a clock.
struct Cluster {
    hosts: Vec<(Checks, usize, Peers)>,
    now: MonoTime,
    rng: StdRng,
    /// Who pinged what, and when.
    pings: Vec<(MonoTime, usize, ServiceName)>,
}

impl Cluster {
    fn of(hosts: usize, services: usize) -> Self {
        let mut rng = StdRng::seed_from_u64(7);
        let new = |host: usize| {
            let mut checks = Checks::new(HostId::new(&format!("h{host}")), 1);
            checks.plan(plans(services), MonoTime::START, &mut rng);
            (checks, 0, Peers::default())
        };
        let hosts = (0..hosts).map(new).collect();
        let mut cluster = Self { hosts, now: MonoTime::START, rng, pings: Vec::new() };
        cluster.meet();
        cluster
    }

    /// Applies the hosts' groups to their member lists. A host that is alone in its group is dead to the others.
    fn meet(&mut self) {
        let is_first = self.now == MonoTime::START;
        let known: Vec<(HostId, usize, BTreeSet<Mark>)> =
            self.hosts.iter().map(|(checks, group, _)| (checks.me.clone(), *group, checks.marks())).collect();
        for (checks, group, peers) in &mut self.hosts {
            let me = checks.me.clone();
            let heard = known.iter().filter(|(host, of, _)| of == group && *host != me);
            let others = known.iter().filter(|(host, ..)| *host != me);
            list(peers, self.now, others.map(|(host, of, _)| (host.clone(), of == group)));
            // Marks are sent only once.
            if is_first {
                heard.for_each(|(host, _, marks)| checks.has(host.clone(), marks.clone()));
            }
        }
    }

    /// Lets time pass; services answer as `is_good` says.
    fn pass(&mut self, time: Duration, is_good: impl Fn(&ServiceName) -> bool) {
        let until = self.now + time;
        while self.now < until {
            self.now = self.now + Duration::from_millis(100);
            for host in 0..self.hosts.len() {
                let (checks, _, peers) = &mut self.hosts[host];
                for service in checks.due(self.now, peers, &mut self.rng) {
                    self.hosts[host].0.ended(&service, is_good(&service), false);
                    self.pings.push((self.now, host, service.clone()));
                    let (me, group) = (self.hosts[host].0.me.clone(), self.hosts[host].1);
                    let told = self.hosts[host].0.published().get(&service).copied();
                    for (peer, ..) in self.hosts.iter_mut().filter(|(peer, of, _)| *of == group && peer.me != me) {
                        peer.receive(me.clone(), service.clone(), told);
                    }
                }
            }
        }
    }

    /// Returns the pings that one group has made since `since`, per service and interval.
    fn rate(&self, since: MonoTime, group: usize, services: usize) -> f64 {
        let pings = self.pings.iter().filter(|(at, host, _)| *at > since && self.hosts[*host].1 == group).count();
        pings as f64 / services as f64 / (self.now.since(since).as_secs_f64() / INTERVAL.as_secs_f64())
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn a_service_is_pinged_about_twice_an_interval_by_however_many_hosts() {
    for hosts in [1, 2, 3, 100] {
        let mut cluster = Cluster::of(hosts, 20);
        cluster.pass(INTERVAL * 10, |_| true);
        let rate = cluster.rate(MonoTime::START + INTERVAL, 0, 20);
        let wanted = hosts.min(2) as f64;
        assert!((0.9 * wanted..1.1 * wanted).contains(&rate), "{hosts} hosts: {rate}");
    }
}

/// Hosts die and are cut off at random. Among the connected hosts no service goes unpinged for over two intervals.
#[test]
fn no_service_stops_being_pinged_where_hosts_die() {
    let mut cluster = Cluster::of(30, 20);
    cluster.pass(INTERVAL * 2, |_| true);
    for _ in 0..10 {
        for host in 0..30 {
            // Group 0 goes on, the others are dead.
            cluster.hosts[host].1 = if cluster.rng.random_bool(0.5) { 0 } else { host + 1 };
        }
        cluster.meet();
        let since = cluster.now;
        cluster.pass(INTERVAL * 2, |_| true);
        for service in plans(20).keys() {
            let group = |host: &usize| cluster.hosts[*host].1 == 0;
            let first = cluster.pings.iter().find(|(at, host, of)| *at > since && group(host) && of == service);
            let first = first.unwrap_or_else(|| panic!("nobody pings {service}")).0;
            assert!(first.since(since) <= INTERVAL, "{service}: {:?}", first.since(since));
        }
    }
}

#[test]
fn service_is_unhealthy_on_all_hosts_when_all_pingers_fail() {
    let dead = ServiceName::parse("s3").unwrap();
    let mut cluster = Cluster::of(10, 5);
    cluster.pass(INTERVAL * 2, |_| true);
    assert!(cluster.hosts.iter().all(|(checks, _, peers)| checks.complained_of(peers).is_empty()));
    let since = cluster.now;
    while cluster.hosts[0].0.illness(cluster.now, &cluster.hosts[0].2, &dead).is_none() {
        cluster.pass(Duration::from_millis(100), |service| *service != dead);
        assert!(cluster.now.since(since) < INTERVAL * 3);
    }
    let failed = cluster.pings.iter().filter(|(at, _, service)| *at > since && *service == dead).count();
    assert_eq!(failed, 4, "two hosts find out together, after two pings each");
    for (checks, _, peers) in &cluster.hosts {
        assert_eq!(
            checks.illness(cluster.now, peers, &dead),
            Some(Reason::ChecksFail { failed: 4, hosts: 2 }),
            "{}",
            checks.me
        );
        assert_eq!(checks.complained_of(peers), BTreeSet::from([dead.clone()]));
    }
    cluster.pass(INTERVAL * 2, |_| true);
    assert!(cluster.hosts.iter().all(|(checks, _, peers)| checks.complained_of(peers).is_empty()));
}

/// One of the two pingers cannot reach the service: its network is broken, not the service.
#[test]
fn one_failing_pinger_does_not_make_a_service_unhealthy() {
    let mut cluster = Cluster::of(5, 1);
    let service = ServiceName::parse("s0").unwrap();
    cluster.pass(INTERVAL * 2, |_| true);
    let (_, broken, _) = cluster.pings[cluster.pings.len() - 1].clone();
    for _ in 0..5 {
        cluster.hosts[broken].0.ended(&service, false, false);
    }
    assert_eq!(cluster.hosts[broken].0.illness(cluster.now, &cluster.hosts[broken].2, &service), None);
    assert_eq!(cluster.hosts[broken].0.published()[&service].failed, 3, "no more than are needed");
    // Nor with one lost ping of the other.
    let other = HostId::new("other");
    let (checks, _, peers) = &mut cluster.hosts[broken];
    list(peers, MonoTime::START, BTreeMap::from([(other.clone(), true)]));
    checks.has(other.clone(), BTreeSet::from([Mark::of(&service)]));
    for (failed, condition) in [(1, None), (2, Some(Reason::ChecksFail { failed: 5, hosts: 2 }))] {
        checks.receive(
            other.clone(),
            service.clone(),
            Some(Pings { failed, needed: 3, interval: INTERVAL, number: failed }),
        );
        assert_eq!(checks.illness(MonoTime::START, peers, &service), condition);
    }
}

#[test]
fn hosts_without_the_check_are_passed_over() {
    let mut cluster = Cluster::of(10, 8);
    for host in 0..7 {
        cluster.hosts[host].0.plan(BTreeMap::new(), MonoTime::START, &mut cluster.rng);
    }
    cluster.meet();
    cluster.pass(INTERVAL * 10, |_| true);
    let rate = cluster.rate(MonoTime::START + INTERVAL, 0, 8);
    assert!((1.8..2.2).contains(&rate), "{rate}");
    assert!(cluster.pings.iter().all(|(_, host, _)| *host >= 7));
}

/// One side of a partition could not reach the service. Its failed pings must not count after the partition heals.
#[test]
fn pings_from_a_healed_partition_count_after_two_intervals() {
    let (me, service) = (HostId::new("me"), ServiceName::parse("s0").unwrap());
    let (mut checks, peers) = (Checks::new(me, 1), &mut Peers::default());
    let hosts = |lives| BTreeMap::from(["a", "b"].map(|host| (HostId::new(host), lives)));
    list(peers, MonoTime::START, hosts(true));
    for host in ["a", "b"].map(HostId::new) {
        checks.has(host.clone(), BTreeSet::from([Mark::of(&service)]));
        checks.receive(host, service.clone(), Some(Pings { failed: 3, needed: 3, interval: INTERVAL, number: 3 }));
    }
    assert_eq!(checks.illness(MonoTime::START, peers, &service), Some(Reason::ChecksFail { failed: 6, hosts: 2 }));
    list(peers, MonoTime::START, hosts(false));
    list(peers, MonoTime::START, hosts(true));
    assert_eq!(checks.illness(MonoTime::START, peers, &service), None);
    assert_eq!(
        checks.illness(MonoTime::START + INTERVAL * 2, peers, &service),
        Some(Reason::ChecksFail { failed: 6, hosts: 2 })
    );
}
