//! Operators are told the real size of a fault, and nothing of a weight that chance has reduced.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_core::instances::{Counts, Observation, Siblings, spread_weight};
use breaker_core::name::HostId;
use breaker_core::time::MonoTime;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Hosts that choose by weight, and exchange their evidence at once.
struct Cluster {
    hosts: Vec<Siblings>,
    /// The first ones make no calls.
    idle_hosts: usize,
    instances: usize,
    /// Calls a second of all hosts.
    rate: f64,
    dice: StdRng,
    ms: u64,
    pending: BTreeMap<u64, Vec<(usize, usize, Observation)>>,
}

/// Hosts, instances, and calls a second.
const SIZES: [(usize, usize, f64); 4] = [(1, 3, 30.0), (3, 3, 90.0), (3, 6, 24.0), (8, 6, 40.0)];

const STEP_MS: u64 = 10;
const USUAL_MS: f64 = 20.0;

impl Cluster {
    fn new((hosts, instances, rate): (usize, usize, f64), seed: u64) -> Self {
        let (hosts, dice) = (vec![Siblings::new(MonoTime::START); hosts], StdRng::seed_from_u64(seed));
        Self { hosts, idle_hosts: 0, instances, rate, dice, ms: 0, pending: BTreeMap::new() }
    }

    fn now(&self) -> MonoTime {
        MonoTime::from_millis(self.ms)
    }

    /// `serve` returns the milliseconds that an instance takes, or `None` if it fails.
    fn run(&mut self, seconds: u64, serve: impl Fn(usize, &mut StdRng) -> Option<f64>) {
        for _ in 0..seconds * 1_000 / STEP_MS {
            self.ms += STEP_MS;
            let later = self.pending.split_off(&(self.ms + 1));
            for (host, instance, seen) in std::mem::replace(&mut self.pending, later).into_values().flatten() {
                self.hosts[host].record(MonoTime::from_millis(self.ms), &instance.to_string(), seen, 1);
            }
            for host in 0..self.hosts.len() {
                let calls = self.rate / self.hosts.len() as f64 * STEP_MS as f64 / 1e3;
                if host >= self.idle_hosts && self.dice.random_bool(calls) {
                    self.call(host, &serve);
                }
                self.review(host);
            }
        }
    }

    fn call(&mut self, host: usize, serve: impl Fn(usize, &mut StdRng) -> Option<f64>) {
        let siblings = &self.hosts[host];
        let instance = loop {
            let drawn = self.dice.random_range(0..self.instances);
            if self.dice.random_bool(siblings.weights().get(&*drawn.to_string()).map_or(1.0, |of| of.weight)) {
                break drawn;
            }
        };
        let took = serve(instance, &mut self.dice).map(|ms| Duration::from_secs_f64(ms / 1e3));
        let overdue = siblings.slow_after().filter(|limit| took > Some(*limit));
        let was_overdue = overdue.is_some();
        let end = took.map_or(Observation::Failed { was_overdue }, |took| answer(took, was_overdue));
        let overdue = overdue.map(|after| (after, Observation::Overdue));
        for (after, seen) in overdue.into_iter().chain([(took.unwrap_or_default(), end)]) {
            self.pending.entry(self.ms + after.as_millis() as u64).or_default().push((host, instance, seen));
        }
    }

    fn review(&mut self, host: usize) {
        let (now, siblings) = (self.now(), &mut self.hosts[host]);
        siblings.offer(now, self.instances as u32);
        let Some(evidence) = (siblings.deadline() <= now).then(|| siblings.review(now)).flatten() else { return };
        let (faults, id) = (siblings.outliers.faults(now, &evidence, siblings.weights()), host.to_string());
        for (_, peer) in self.hosts.iter_mut().enumerate().filter(|(peer, _)| *peer != host) {
            peer.receive(HostId::new(&id), evidence.clone());
            peer.outliers.receive(now, HostId::new(&id), faults.clone());
        }
    }

    /// What each host that names instance 0 states of it.
    fn stated(&self) -> impl Iterator<Item = Counts> {
        let naming = self.hosts.iter().filter(|host| host.outliers.contains("0"));
        naming.map(|host| host.outliers.fault(self.now(), "0", &host.outlier("0").unwrap()).unwrap_or_default())
    }

    fn has_outlier(&self) -> bool {
        self.hosts.iter().any(|host| !host.outliers.names().is_empty())
    }
}

fn answer(took: Duration, was_overdue: bool) -> Observation {
    Observation::Answered { took: Some(took), was_overdue, is_ignored: false }
}

fn log_normal(sigma: f64, dice: &mut StdRng) -> f64 {
    let normal = (0..12).map(|_| dice.random::<f64>()).sum::<f64>() - 6.0;
    USUAL_MS * (sigma * normal).exp()
}

/// The mean share of calls that the hosts state as failed, and as slow, over the first 20 s of several faults.
fn stated_rates(size: (usize, usize, f64), usual_ms: f64, share: f64, sick_ms: Option<f64>) -> [f64; 2] {
    let serve =
        |instance, dice: &mut StdRng| if instance == 0 && dice.random_bool(share) { sick_ms } else { Some(usual_ms) };
    let mut stated = Vec::new();
    for mut cluster in (0..5).map(|seed| Cluster::new(size, seed)) {
        cluster.run(20, |_, _| Some(usual_ms));
        for _ in 0..20 {
            cluster.run(1, serve);
            stated.extend(cluster.stated().map(|of| (of.failed / of.calls(), of.slow / of.calls())));
        }
    }
    let (failed, slow): (Vec<_>, Vec<_>) = stated.into_iter().unzip();
    [failed, slow].map(|rates| rates.iter().sum::<f64>() / rates.len() as f64)
}

#[test]
#[ignore = "needs an optimized build"]
fn the_stated_rate_is_that_since_the_fault_began() {
    for size in SIZES {
        for (share, expected) in [(1.0, 0.95..1.01), (0.6, 0.4..0.85)] {
            let [failed, slow] = stated_rates(size, USUAL_MS, share, None);
            assert!(expected.contains(&failed) && slow == 0.0, "{size:?}: {share} fail, stated {failed}");
            let [failed, slow] = stated_rates(size, USUAL_MS, share, Some(300.0));
            assert!(expected.contains(&slow) && failed == 0.0, "{size:?}: {share} are slow, stated {slow}");
        }
    }
}

#[test]
fn good_calls_that_quick_failures_overtake_are_no_part_of_the_fault() {
    assert!(stated_rates((1, 3, 90.0), 1_000.0, 1.0, None)[0] > 0.99);
}

#[test]
fn a_host_without_calls_of_its_own_states_those_of_its_peers() {
    let mut cluster = Cluster::new((3, 3, 90.0), 1);
    cluster.run(20, |_, _| Some(USUAL_MS));
    cluster.idle_hosts = 1;
    cluster.run(5, |instance, _| (instance > 0).then_some(USUAL_MS));
    let stated: Vec<_> = cluster.stated().collect();
    assert!(stated.len() == 3 && stated.iter().all(|of| of.failed > 0.0 && of.good == 0.0), "{stated:?}");
}

#[test]
fn a_heavy_tail_makes_no_outlier() {
    let tails: [fn(&mut StdRng) -> f64; 3] = [
        |dice| log_normal(1.0, dice),
        |dice| log_normal(1.5, dice),
        |dice| USUAL_MS * if dice.random_bool(0.02) { 20.0 } else { 1.0 },
    ];
    let mut degraded_seconds = 0;
    for (size, tail) in SIZES.into_iter().flat_map(|size| tails.map(|tail| (size, tail))) {
        let mut cluster = Cluster::new(size, 1);
        for _ in 0..90 {
            cluster.run(1, |_, dice| Some(tail(dice)));
            degraded_seconds += u32::from(cluster.has_outlier());
        }
    }
    assert!(degraded_seconds <= 5, "{degraded_seconds}");
}

#[test]
fn a_slow_instance_is_an_outlier_until_it_is_repaired() {
    for size in SIZES {
        let mut cluster = Cluster::new(size, 1);
        cluster.run(10, |_, _| Some(USUAL_MS));
        cluster.run(8, |instance, _| Some(if instance == 0 { 300.0 } else { USUAL_MS }));
        assert!(cluster.has_outlier(), "{size:?}");
        cluster.run(40, |_, _| Some(USUAL_MS));
        assert!(!cluster.has_outlier(), "{size:?}");
    }
}

/// Instance 0 takes so many times as long as its siblings.
fn slower(times: f64) -> impl Fn(usize, &mut StdRng) -> Option<f64> {
    move |instance, dice| Some(3.0 * log_normal(0.1, dice) * if instance == 0 { times } else { 1.0 })
}

#[test]
fn an_instance_that_has_always_been_a_few_times_slower_is_no_outlier() {
    for size in SIZES {
        let (mut cluster, mut lowest) = (Cluster::new(size, 1), 1.0_f64);
        for _ in 0..60 {
            cluster.run(1, slower(4.0));
            assert!(!cluster.has_outlier(), "{size:?} at {} ms", cluster.ms);
            lowest = lowest.min(cluster.hosts[0].weights().get("0").map_or(1.0, |of| of.weight));
        }
        assert!(lowest < 0.5, "{size:?}: {lowest}");
    }
}

#[test]
fn an_instance_that_became_slower_or_started_far_slower_stays_an_outlier() {
    for (size, [before, after]) in SIZES.into_iter().flat_map(|size| [(size, [1.0, 4.0]), (size, [10.0, 10.0])]) {
        let mut cluster = Cluster::new(size, 1);
        cluster.run(40, slower(before));
        cluster.run(15, slower(after));
        for _ in 0..10 {
            cluster.run(10, slower(after));
            assert!(cluster.has_outlier(), "{size:?}: {before} to {after} at {} ms", cluster.ms);
        }
    }
}

#[test]
fn a_slower_instance_is_an_outlier_only_during_a_fault() {
    for (size, sick_ms) in SIZES.into_iter().flat_map(|size| [(size, None), (size, Some(1_500.0))]) {
        let mut cluster = Cluster::new(size, 1);
        cluster.run(20, slower(4.0));
        cluster.run(30, |instance, dice| if instance == 0 { sick_ms } else { slower(4.0)(instance, dice) });
        assert!(cluster.has_outlier(), "{size:?}: {sick_ms:?}");
        cluster.run(90, slower(4.0));
        assert!(!cluster.has_outlier(), "{size:?}: {sick_ms:?}");
    }
}

#[test]
fn a_few_slow_calls_make_an_outlier_only_once_they_hang() {
    let mut siblings = Siblings::new(MonoTime::START);
    siblings.record(MonoTime::START, "frozen", Observation::Overdue, 3);
    let shown = [1, 3].map(|second| {
        let now = MonoTime::from_millis(second * 1_000);
        siblings.record(now, "healthy", answer(Duration::from_millis(20), false), 20);
        siblings.review(now);
        (siblings.weights()["frozen"].weight < 0.5, siblings.outliers.contains("frozen"))
    });
    assert_eq!(shown, [(true, false), (true, true)]);
}

#[test]
fn the_others_became_slower_only_by_a_rise_beyond_chance() {
    for (factor, is_expected) in [(1.0, false), (4.0, true)] {
        let mut cluster = Cluster::new((3, 3, 90.0), 1);
        cluster.run(10, |_, dice| Some(5.0 * log_normal(0.7, dice)));
        let mut is_stated = false;
        for _ in 0..60 {
            let healthy = |dice: &mut StdRng| factor * 5.0 * log_normal(0.7, dice);
            cluster.run(1, |instance, dice| (instance > 0 || dice.random_bool(0.5)).then(|| healthy(dice)));
            is_stated |= cluster.hosts.iter().any(|host| host.is_needed("0"));
        }
        assert_eq!(is_stated, is_expected, "{factor}");
    }
}

#[test]
fn usage_covers_all_recent_calls_unless_there_is_a_fault() {
    let (now, mut siblings) = (MonoTime::START, Siblings::new(MonoTime::START));
    let usage = |siblings: &Siblings| siblings.outliers.usage(now, "a", None);
    siblings.record(now, "a", answer(Duration::from_millis(500), false), 99);
    siblings.record(now, "a", Observation::Failed { was_overdue: false }, 1);
    let healthy = usage(&siblings);
    assert_eq!((healthy.calls, healthy.counts), (100.0, Counts { good: 99.0, failed: 1.0, slow: 0.0 }));
    assert_eq!(healthy.latency, Some(Duration::from_millis(500)));

    siblings.record(now, "a", Observation::Overdue, 10);
    siblings.record(now, "a", Observation::Failed { was_overdue: true }, 10);
    siblings.outliers.count(now, "a", 5);
    let sick = usage(&siblings);
    assert_eq!((sick.calls, sick.counts.failed / sick.counts.calls(), sick.latency), (115.0, 1.0, None));
}

#[test]
fn calls_that_ignore_the_weights_raise_the_shown_one() {
    assert_eq!([0.0, 1.0].map(|spread| spread_weight(0.25, spread, 0.75)), [0.25, 1.0]);
    // Of two instances, the dead one gets half of the 40 % that are spread.
    assert!((spread_weight(0.0, 0.4, 0.5) - 0.2 / 0.8).abs() < 1e-9);
}
