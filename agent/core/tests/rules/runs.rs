//! A broken instance is named until it answers, although callers that keep their connections avoid it after one failure.

use std::ops::Range;
use std::time::Duration;

use breaker_core::instances::{Observation, Siblings};
use breaker_core::name::HostId;
use breaker_core::time::MonoTime;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const PODS: usize = 6;
const FAILED: Observation = Observation::Failed { was_overdue: false };

/// Each host makes a call a second over one connection, which a failure or its age retires. The first begins at pod 0.
struct Cluster {
    hosts: Vec<Host>,
    /// The pods in the name's answer.
    listed: Range<usize>,
    second: u64,
    tests: u32,
    dice: StdRng,
}

struct Host {
    siblings: Siblings,
    pod: usize,
    stagger: f64,
}

impl Cluster {
    fn new(hosts: usize, seed: u64) -> Self {
        let mut dice = StdRng::seed_from_u64(seed);
        let host = |index| Host { siblings: Siblings::new(MonoTime::START), pod: index % PODS, stagger: dice.random() };
        let mut cluster = Self { hosts: (0..hosts).map(host).collect(), listed: 0..PODS, second: 0, tests: 0, dice };
        cluster.run(20, |_, _, _| false);
        cluster
    }

    /// `fails` takes the host and the pod. Returns how many hosts name an instance after each second.
    fn run(&mut self, seconds: u64, fails: impl Fn(usize, usize, &mut StdRng) -> bool) -> Vec<usize> {
        let mut naming = Vec::new();
        for _ in 0..seconds {
            self.second += 1;
            for host in 0..self.hosts.len() {
                self.call(host, &fails);
                self.review(host);
            }
            naming.push(self.hosts.iter().filter(|host| !host.siblings.outliers.names().is_empty()).count());
        }
        naming
    }

    fn now(&self, host: usize) -> MonoTime {
        MonoTime::from_millis(self.second * 1_000 + host as u64 * 10)
    }

    fn call(&mut self, index: usize, fails: impl Fn(usize, usize, &mut StdRng) -> bool) {
        let (now, host) = (self.now(index), &mut self.hosts[index]);
        let due = host.siblings.outliers.runs.due_for_test(now, host.stagger);
        let due = due.filter(|name| !host.siblings.weights().contains_key(*name));
        let tested = due.map(|name| name.parse().unwrap()).find(|pod| self.listed.contains(pod));
        let pod = tested.unwrap_or(host.pod);
        let has_failed = fails(index, pod, &mut self.dice);
        host.siblings.offer(now, self.listed.len() as u32);
        host.siblings.record(now, &pod.to_string(), if has_failed { FAILED } else { answer(20) }, 1);
        self.tests += u32::from(tested.is_some());
        while tested.is_none() && (has_failed || self.second % 60 == 0) && host.pod == pod {
            host.pod = self.dice.random_range(self.listed.clone());
        }
    }

    fn review(&mut self, host: usize) {
        let (now, id, siblings) = (self.now(host), HostId::new(&host.to_string()), &mut self.hosts[host].siblings);
        let (evidence, calls) = (siblings.review(now), siblings.outliers.runs.share(now));
        for (_, peer) in self.hosts.iter_mut().enumerate().filter(|(peer, _)| *peer != host) {
            evidence.iter().for_each(|evidence| peer.siblings.receive(id.clone(), evidence.clone()));
            calls.iter().for_each(|calls| peer.siblings.outliers.runs.receive(now, &id, calls.clone()));
        }
    }
}

fn answer(ms: u64) -> Observation {
    Observation::Answered { took: Some(Duration::from_millis(ms)), was_overdue: false, is_ignored: false }
}

fn clusters() -> impl Iterator<Item = Cluster> {
    [1, 3, 12].into_iter().flat_map(|hosts| (0..10).map(move |seed| Cluster::new(hosts, seed)))
}

#[test]
fn a_broken_pod_is_named_everywhere_within_30_s_and_until_90_s_after_its_repair_at_most() {
    for (index, mut cluster) in clusters().enumerate() {
        let (hosts, lasting) = (cluster.hosts.len(), 300 + 7 * index as u64);
        let naming = cluster.run(lasting, |_, pod, _| pod == 0);
        assert!(naming[29..].iter().all(|naming| *naming == hosts), "{index}: {naming:?}");
        assert!(u64::from(cluster.tests) <= 2 + lasting / 60, "{index}: {} tests", cluster.tests);
        assert!(cluster.run(200, |_, _, _| false)[89..].iter().all(|naming| *naming == 0), "{index}");
        let has_answered = |host: &Host| host.siblings.outliers.runs.has_answered_since("0", MonoTime::START);
        assert!(cluster.hosts.iter().any(has_answered), "{index}");
    }
}

#[test]
fn a_removed_pod_is_dropped_three_minutes_after_its_last_call_without_an_answer() {
    let mut cluster = Cluster::new(3, 1);
    let began = cluster.now(3);
    cluster.run(25, |_, pod, _| pod == 0);
    cluster.listed = 1..PODS;
    let naming = cluster.run(200, |_, pod, _| pod == 0);
    assert_eq!((naming[155], naming[180]), (3, 0));
    assert!(!cluster.hosts.iter().any(|host| host.siblings.outliers.runs.has_answered_since("0", began)));
}

/// The weight is low only for a moment, and the caller's next answer comes after that.
#[test]
fn an_outlier_stays_named_although_its_weight_returns_before_a_sibling_answers() {
    let mut siblings = Siblings::new(MonoTime::START);
    let mut named = Vec::new();
    for second in 0..60 {
        let now = MonoTime::from_millis(second * 1_000);
        siblings.offer(now, 2);
        match second {
            20 => siblings.record(now, "broken", FAILED, 2),
            21..24 => {}
            _ => siblings.record(now, "healthy", answer(20), 1),
        }
        siblings.review(now);
        named.push(siblings.outliers.contains("broken"));
    }
    named.dedup();
    assert_eq!(named, [false, true]);
}

#[test]
fn one_chance_failure_names_nothing() {
    for mut cluster in clusters() {
        let naming = [cluster.run(1, |host, _, _| host == 0), cluster.run(100, |_, _, _| false)].concat();
        assert!(naming.iter().all(|naming| *naming == 0) && cluster.tests <= 1, "{naming:?}");
    }
}

#[test]
fn an_outage_of_all_pods_leaves_none_named() {
    for seconds in [2, 3, 5, 40] {
        for mut cluster in clusters() {
            cluster.run(seconds, |_, _, _| true);
            let naming = cluster.run(100, |_, _, _| false);
            assert!(naming[45..].iter().all(|naming| *naming == 0), "{seconds} s: {naming:?}");
        }
    }
}

/// The first pod that answers again gets all further calls, so the others look worse than it.
#[test]
fn a_brief_outage_of_all_pods_leaves_no_run_named_for_a_busy_caller() {
    let mut siblings = Siblings::new(MonoTime::START);
    for step in 0..1_200 {
        let now = MonoTime::from_millis(step * 50);
        let is_down = (400..440).contains(&step);
        siblings.offer(now, 4);
        let pod = if is_down { step % 4 } else { 0 };
        siblings.record(now, &pod.to_string(), if is_down { FAILED } else { answer(20) }, 1);
        if step % 5 == 0 {
            siblings.review(now);
        }
        assert!(["1", "2", "3"].iter().all(|pod| siblings.outliers.runs.named(pod).is_none()), "{step}");
    }
}

#[test]
fn failures_that_all_pods_share_seldom_name_one() {
    for share in [0.001, 0.01, 0.1] {
        let (mut named, mut looks) = (0, 0);
        for mut cluster in (0..10).map(|seed| Cluster::new(3, seed)) {
            let naming = cluster.run(1_000, |_, _, dice| dice.random_bool(share));
            (named, looks) = (named + naming.iter().sum::<usize>(), looks + 3 * PODS * naming.len());
        }
        assert!(named * 100 < looks, "{share}: {named} of {looks}");
    }
}

#[test]
fn an_answer_to_a_call_that_began_before_the_failure_still_leaves_a_test() {
    for (took_ms, tests) in [(1_500, 1), (20, 0)] {
        let mut siblings = Siblings::new(MonoTime::START);
        siblings.record(MonoTime::from_millis(10_000), "a", FAILED, 1);
        siblings.record(MonoTime::from_millis(11_000), "a", answer(took_ms), 1);
        assert_eq!(siblings.outliers.runs.due_for_test(MonoTime::from_millis(20_000), 0.0).count(), tests);
    }
}

#[test]
fn calls_that_hang_on_several_hosts_count_as_failed_once_they_time_out() {
    let mut cluster = Cluster::new(2, 1);
    cluster.run(25, |_, pod, _| pod == 0);
    for seen in [Observation::Overdue, Observation::Failed { was_overdue: true }] {
        let now = cluster.now(0);
        cluster.hosts.iter_mut().for_each(|host| host.siblings.record(now, "0", seen, 1));
        cluster.run(2, |_, _, _| false);
    }
    let calls: Vec<_> = cluster.hosts.iter().map(|host| host.siblings.outliers.runs.of("0").unwrap().calls()).collect();
    assert!(calls[0] == calls[1] && calls[0].slow == 0.0 && calls[0].failed >= 4.0, "{calls:?}");
}

#[test]
fn a_test_that_hangs_names_the_pod_before_its_timeout() {
    let mut siblings = Siblings::new(MonoTime::START);
    let mut named = (0..30).map(|second| {
        let now = MonoTime::from_millis(second * 1_000);
        match second {
            0 => siblings.record(now, "frozen", FAILED, 1),
            17 => siblings.record(now, "frozen", Observation::Overdue, 1),
            1..17 => siblings.record(now, "healthy", answer(20), 1),
            _ => {}
        }
        siblings.review(now);
        siblings.outliers.contains("frozen")
    });
    assert_eq!(named.position(|is_named| is_named), Some(19));
}
