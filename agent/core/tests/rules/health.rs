//! A broken instance is named until it answers, and gets only tests. Healthy and removed ones are not named.

use std::ops::Range;
use std::time::Duration;

use breaker_core::instances::{Answer, Counts, LatestCall, Observation, RunReport, Siblings, State, Unlisted};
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
        let due = host.siblings.outliers.health.due_for_test(now, host.stagger);
        let is_out = |name: &str| host.siblings.outliers.health.state(name) == State::Out;
        let due = due.filter(|name| is_out(name) || !host.siblings.weights().contains_key(*name));
        let tested = due.map(|name| name.parse().unwrap()).find(|pod| self.listed.contains(pod));
        let pod = tested.unwrap_or(host.pod);
        tested.inspect(|pod| host.siblings.record_test(now, &pod.to_string()));
        let has_failed = fails(index, pod, &mut self.dice);
        host.siblings.offer(now, self.listed.len() as u32);
        host.siblings.record(now, &pod.to_string(), if has_failed { FAILED } else { answer(20) }, 1);
        self.tests += u32::from(tested.is_some());
        while tested.is_none() && (has_failed || self.second % 60 == 0) && host.pod == pod {
            let drawn = self.dice.random_range(self.listed.clone());
            host.pod = if host.siblings.outliers.health.state(&drawn.to_string()) == State::Out { pod } else { drawn };
        }
    }

    fn review(&mut self, host: usize) {
        let (now, id, siblings) = (self.now(host), HostId::new(&host.to_string()), &mut self.hosts[host].siblings);
        let (evidence, calls) = (siblings.review(now), siblings.outliers.health.share(now));
        for (_, peer) in self.hosts.iter_mut().enumerate().filter(|(peer, _)| *peer != host) {
            evidence.iter().for_each(|evidence| peer.siblings.receive(id.clone(), evidence.clone()));
            calls.iter().for_each(|calls| peer.siblings.receive_latest_calls(now, &id, calls.clone()));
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
fn broken_pod_is_named_within_30_s_and_cleared_within_90_s() {
    for (index, mut cluster) in clusters().enumerate() {
        let (hosts, lasting) = (cluster.hosts.len(), 300 + 7 * index as u64);
        let naming = cluster.run(lasting, |_, pod, _| pod == 0);
        assert!(naming[29..].iter().all(|naming| *naming == hosts), "{index}: {naming:?}");
        assert!(u64::from(cluster.tests) <= 5 + lasting / 60, "{index}: {} tests", cluster.tests);
        assert!(cluster.run(170, |_, _, _| false)[89..].iter().all(|naming| *naming == 0), "{index}");
        let has_answered = |host: &Host| host.siblings.outliers.health.has_answered_since("0", MonoTime::START);
        assert!(cluster.hosts.iter().any(has_answered), "{index}");
    }
}

#[test]
fn ejected_pod_is_tested_within_30_s_after_a_short_fault() {
    for (index, mut cluster) in clusters().enumerate() {
        cluster.run(30 + index as u64, |_, pod, _| pod == 0);
        assert_eq!(cluster.hosts[0].siblings.outliers.health.state("0"), State::Out, "{index}");
        assert_eq!(cluster.run(25, |_, _, _| false).last(), Some(&0), "{index}");
    }
}

/// The second host always tests first.
#[test]
fn one_hosts_bad_link_does_not_keep_a_repaired_pod_out() {
    let mut cluster = Cluster::new(3, 1);
    cluster.hosts.iter_mut().zip([0.5, 0.0, 0.9]).for_each(|(host, stagger)| host.stagger = stagger);
    cluster.run(200, |_, pod, _| pod == 0);
    cluster.run(150, |host, pod, _| host == 1 && pod == 0);
    for health in [0, 2].map(|host| &cluster.hosts[host].siblings.outliers.health) {
        assert!(health.state("0") < State::Out && health.has_answered_since("0", MonoTime::from_millis(220_000)));
    }
}

#[test]
fn the_failures_of_one_peer_put_no_pod_out() {
    let mut cluster = Cluster::new(2, 1);
    cluster.hosts[0].stagger = 0.0;
    for _ in 0..25 {
        cluster.second += 1;
        cluster.call(0, |_, pod, _| pod == 0);
        (0..2).for_each(|host| cluster.review(host));
    }
    let states: Vec<_> = cluster.hosts.iter().map(|host| host.siblings.outliers.health.state("0")).collect();
    assert_eq!(states, [State::Out, State::Outlier]);
}

#[test]
fn a_rare_caller_loses_at_most_one_call_in_eleven_to_tests() {
    let mut cluster = Cluster::new(1, 1);
    cluster.run(30, |_, pod, _| pod == 0);
    let before = cluster.tests;
    for _ in 0..110 {
        cluster.second += 14;
        cluster.run(1, |_, pod, _| pod == 0);
    }
    assert!((5..=10).contains(&(cluster.tests - before)), "{}", cluster.tests - before);
}

/// Returns a host on which `broken` has just gone out, and the time in seconds.
fn beside_broken() -> (Siblings, u64) {
    let mut siblings = Siblings::new(MonoTime::START);
    look_up(&mut siblings, 0, "api", &["broken", "healthy"]);
    for second in 0..15 {
        call(&mut siblings, second, "broken", FAILED);
        call(&mut siblings, second, "healthy", answer(20));
    }
    assert_eq!(siblings.outliers.health.state("broken"), State::Out);
    (siblings, 15)
}

fn call(siblings: &mut Siblings, second: u64, pod: &str, seen: Observation) {
    let now = MonoTime::from_millis(second * 1_000 + if seen == FAILED { 0 } else { 500 });
    siblings.offer(now, 2);
    siblings.record(now, pod, seen, 1);
    siblings.review(now);
}

fn look_up(siblings: &mut Siblings, second: u64, name: &str, addresses: &[&str]) {
    let addresses: Vec<_> = addresses.iter().map(|address| (*address).to_owned()).collect();
    siblings.record_lookup(
        MonoTime::from_millis(second * 1_000),
        Answer { name, addresses: &addresses, is_continued: false },
    );
}

#[test]
fn a_pod_that_leaves_the_answer_is_cleared_but_stays_out_until_it_returns() {
    let (mut siblings, start) = beside_broken();
    look_up(&mut siblings, start, "api", &["healthy", "new"]);
    let mut named_after = |seconds: u64| {
        call(&mut siblings, start + seconds, "healthy", answer(20));
        siblings.outliers.contains("broken")
    };
    assert_eq!([10, 25].map(&mut named_after), [true, false]);
    assert_eq!(siblings.outliers.health.unlisted("broken"), Some(Unlisted::Left));
    assert_eq!(siblings.outliers.health.due_for_test(MonoTime::from_millis(100_000), 0.0).count(), 0);
    look_up(&mut siblings, start + 60, "api", &["broken", "new"]);
    assert!(siblings.outliers.contains("broken") && siblings.outliers.health.out().count() == 1);
}

#[test]
fn the_answer_for_another_name_or_its_continuation_clears_no_pod() {
    let (mut siblings, start) = beside_broken();
    look_up(&mut siblings, start, "other", &["a", "b"]);
    look_up(&mut siblings, start, "api", &["healthy", "new"]);
    let rest = Answer { name: "api", addresses: &["broken".to_owned()], is_continued: true };
    siblings.record_lookup(MonoTime::from_millis(start * 1_000), rest);
    call(&mut siblings, start + 40, "healthy", answer(20));
    assert!(siblings.outliers.contains("broken"));
}

#[test]
fn the_only_address_of_a_name_is_no_outlier() {
    let (mut siblings, start) = beside_broken();
    look_up(&mut siblings, start, "api", &["broken"]);
    siblings.review(MonoTime::from_millis(start * 1_000));
    assert!(siblings.outliers.names().is_empty() && !siblings.has_called("broken"));
}

#[test]
fn a_test_whose_lookup_lacks_the_pod_is_due_again_at_once() {
    for (listed, due) in [(["healthy", "new"], 1), (["healthy", "broken"], 0)] {
        let ((mut siblings, _), now) = (beside_broken(), MonoTime::from_millis(40_000));
        siblings.record_test(now, "broken");
        look_up(&mut siblings, 40, "api", &listed);
        assert_eq!(siblings.outliers.health.due_for_test(now, 0.0).count(), due);
    }
}

#[test]
fn no_pod_is_out_while_its_siblings_fail_too() {
    let (mut siblings, start) = beside_broken();
    let do_siblings_fail = [0, 1].map(|seconds| {
        call(&mut siblings, start + seconds, "healthy", FAILED);
        siblings.outliers.health.do_siblings_fail(MonoTime::from_millis((start + seconds) * 1_000))
    });
    assert_eq!(do_siblings_fail, [false, true]);
}

#[test]
fn a_pod_that_answers_any_host_slowly_is_not_out_until_it_fails() {
    let mut siblings = Siblings::new(MonoTime::START);
    let mut state_after = |peer: &str, ago: u64, is_slow, failed| {
        let (now, calls) = (MonoTime::from_millis(30_000), Counts { slow: 1.0, failed, good: 0.0 });
        let run = RunReport { lasted: Duration::from_secs(15), first_host: None, calls, is_confirmed: true, is_slow };
        let call = LatestCall { ago: Duration::from_secs(ago), run: Some(run) };
        siblings.receive_latest_calls(now, &HostId::new(peer), [("pod".into(), call)].into());
        siblings.review(now);
        siblings.outliers.health.state("pod")
    };
    let states = [state_after("a", 2, false, 0.0), state_after("b", 4, true, 0.0), state_after("c", 1, false, 0.0)];
    assert_eq!((states, state_after("c", 0, false, 1.0)), ([State::Outlier; 3], State::Out));
}

#[test]
fn no_pod_is_out_while_its_only_sibling_hangs() {
    let (mut siblings, start) = beside_broken();
    call(&mut siblings, start, "healthy", Observation::Overdue);
    let after =
        |seconds: u64| siblings.outliers.health.do_siblings_fail(MonoTime::from_millis((start + seconds) * 1_000));
    assert_eq!([1, 3].map(after), [false, true]);
}

/// Process 2 fails on all pods, while process 1 works.
fn fail_everywhere(siblings: &mut Siblings, now: MonoTime) {
    siblings.record_of(now, 1, "healthy", answer(20), 1);
    ["other", "broken"].iter().for_each(|pod| siblings.record_of(now, 2, pod, FAILED, 1));
}

#[test]
fn peers_hear_of_a_repair_although_a_failing_process_calls_the_pod_next() {
    let ((mut siblings, _), now) = (beside_broken(), MonoTime::from_millis(20_000));
    siblings.record_of(now, 1, "broken", answer(20), 1);
    fail_everywhere(&mut siblings, now);
    assert_eq!(siblings.outliers.health.share(now).unwrap()["broken"].run, None);
}

#[test]
fn peers_bad_call_does_not_confirm_a_failing_callers_low_weight() {
    let mut siblings = Siblings::new(MonoTime::START);
    for second in 0..20 {
        let now = MonoTime::from_millis(second * 1_000);
        siblings.offer(now, 3);
        fail_everywhere(&mut siblings, now);
        let faults = [("broken".into(), Counts { slow: 1.0, ..Counts::default() })].into();
        siblings.outliers.receive(now, HostId::new("peer"), faults);
        siblings.review(now);
        assert!(siblings.outliers.names().is_empty(), "{second}");
    }
    assert!(siblings.weights()["broken"].weight < 0.25);
}

/// One process stays on pod 0. Each failure moves the other to a random pod.
#[test]
fn a_process_that_fails_on_every_pod_names_none() {
    for (seed, failing) in (0..20).zip([1.0, 0.9, 0.6].into_iter().cycle()) {
        let (mut siblings, mut dice, mut pod) = (Siblings::new(MonoTime::START), StdRng::seed_from_u64(seed), 1);
        for step in 0..1_000 {
            let now = MonoTime::from_millis(step * 250);
            let has_failed = step > 80 && dice.random_bool(failing);
            siblings.offer(now, PODS as u32);
            siblings.record_of(now, 1, "0", answer(20), 1);
            siblings.record_of(now, 2, &pod.to_string(), if has_failed { FAILED } else { answer(20) }, 1);
            pod = if has_failed { (pod + dice.random_range(1..PODS)) % PODS } else { pod };
            siblings.review(now);
            assert!(siblings.outliers.names().is_empty(), "{seed}: step {step}");
        }
    }
}

/// The caller moves on once the weight is under a quarter. Returns its calls to the first pod, and whether that was named.
fn after_slowdown(sibling_ms: u64) -> (u64, bool) {
    let (mut siblings, mut calls, mut was_named) = (Siblings::new(MonoTime::START), 0, false);
    look_up(&mut siblings, 0, "api", &["first", "second"]);
    (0..30).for_each(|second| call(&mut siblings, second, "first", answer(30)));
    let mut pod = "first";
    for second in 30..90 {
        pod = if siblings.weights().get(pod).is_some_and(|of| of.weight < 0.25) { "second" } else { pod };
        calls += u64::from(pod == "first");
        call(&mut siblings, second, pod, answer(if pod == "first" { 800 } else { sibling_ms }));
        was_named |= !siblings.outliers.names().is_empty();
    }
    (calls, was_named)
}

#[test]
fn caller_leaves_slow_pod_and_names_it_if_another_is_quick() {
    let [(calls, was_named), (_, was_named_among_slow)] = [30, 800].map(after_slowdown);
    assert!(calls <= 15 && was_named && !was_named_among_slow, "{calls} {was_named} {was_named_among_slow}");
}

#[test]
fn a_removed_pod_is_dropped_three_minutes_after_its_last_call_without_an_answer() {
    let mut cluster = Cluster::new(3, 1);
    let began = cluster.now(3);
    cluster.run(25, |_, pod, _| pod == 0);
    cluster.listed = 1..PODS;
    let naming = cluster.run(200, |_, pod, _| pod == 0);
    assert_eq!((naming[155], naming[180]), (3, 0));
    assert!(!cluster.hosts.iter().any(|host| host.siblings.outliers.health.has_answered_since("0", began)));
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
        assert!(["1", "2", "3"].iter().all(|pod| siblings.outliers.health.naming_run(pod).is_none()), "{step}");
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
        assert_eq!(siblings.outliers.health.due_for_test(MonoTime::from_millis(20_000), 0.0).count(), tests);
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
    let calls: Vec<_> =
        cluster.hosts.iter().map(|host| host.siblings.outliers.health.run("0").unwrap().calls()).collect();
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
