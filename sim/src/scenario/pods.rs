//! Processes that call the pods behind one name, drawn from the seed, to judge [their choice](crate::outcome::choice) and
//! which pods the views name.
//!
//! One to six hosts each run up to ten processes. They keep their connections, lose them after each call, or use `choose`.
//! A lookup returns all pods, or a changing part of them. The pods have room for each other's calls. The seeds take the
//! troubles in turn, and a pod's fault lasts 40 s or ten minutes.
//!
//! **Invariant:** no value here depends on a constant of the agent.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::swarm::Draw;
use super::systems::one_of;

/// What `list` says of it.
pub const ABOUT: &str = "The seed draws processes with connections, and a broken pod, a deploy or a failing caller.";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    /// One or two pods fail all calls until their repair.
    Broken,
    /// A broken pod is deleted, and a new one replaces it.
    Deleted,
    /// Each pod is replaced, and refuses connections for a moment before the name drops it.
    Deploy,
    /// One job's calls fail on every pod. A pod may be broken too.
    FailingJob,
    /// A broken pod is repaired, and then becomes the only one.
    ScaledIn,
    /// One pod or all of them become slow.
    Slow,
}

/// The parts of a scenario that its trouble decides. Times are in seconds.
struct Story {
    /// The keys of each pod.
    pods: Vec<String>,
    faults: Vec<String>,
    end: u32,
}

/// The scenario of a draw.
pub fn text(draw: Draw) -> String {
    let rng = &mut StdRng::seed_from_u64(draw.seed);
    let trouble = TROUBLES[(draw.seed % TROUBLES.len() as u64) as usize];
    let (hosts, pods) = (draw.hosts.unwrap_or(one_of(rng, [1, 3, 3, 6])), one_of(rng, [3, 6, 6, 12]));
    let (latency_ms, timeout, errors) = (one_of(rng, [30, 150]), one_of(rng, [2, 5, 30]), one_of(rng, [0.0, 0.1]));
    let (processes, is_serial) = (one_of(rng, [1, 1, 3, 10]), rng.random_ratio(1, 3) || trouble == Trouble::Slow);
    let rate = if is_serial { 0.5 * f64::from(processes) } else { one_of(rng, [1.0, 3.0, 10.0]) };
    let rate = rate.max(1.2 / hosts as f64);
    let route = route(rng, trouble, pods, is_serial);
    let story = Story::draw(rng, trouble, pods, latency_ms);
    let mut lines = vec![
        format!("name: pods\ntwin: choice\nduration: {}s\nhosts: {hosts}\nservices:\n  api:", story.end + OBSERVED_S),
        format!("    workers: {}\n    latency: {latency_ms}ms\n    errors: {errors}%", 64 * story.pods.len()),
        "    instances:".to_owned(),
    ];
    lines.extend(story.pods.iter().zip(1..).map(|(keys, number)| format!("      {number}: {{{keys}}}")));
    let call = format!("service: api, timeout: {timeout}s, {route}");
    lines.push(format!("callers:\n  - {{{call}, rate: {rate:.2}/s, processes: {processes}}}"));
    if trouble == Trouble::FailingJob {
        let on = if hosts > 1 && rng.random() { "[h0, h1]" } else { "h0" };
        lines.push(format!("  - {{{call}, name: job, hosts: {on}, rate: {:.2}/s, processes: 1}}", rate / 3.0));
    }
    lines.push("faults:".to_owned());
    lines.extend(story.faults.iter().map(|fault| format!("  - {{{fault}}}")));
    lines.join("\n") + "\n"
}

fn route(rng: &mut StdRng, trouble: Trouble, pods: usize, is_serial: bool) -> String {
    if matches!(trouble, Trouble::Broken | Trouble::FailingJob) && rng.random_ratio(1, 4) {
        return "choose: on".to_owned();
    }
    let (keeps, serial) = (one_of(rng, ["on", "on", "off"]), if is_serial { "on" } else { "off" });
    let addresses = if pods > 3 && rng.random_ratio(1, 4) { pods * 2 / 3 } else { 64 };
    format!("balance: {{keep_alive: {keeps}, serial: {serial}, addresses: {addresses}}}")
}

impl Story {
    fn draw(rng: &mut StdRng, trouble: Trouble, pods: usize, latency_ms: u32) -> Self {
        let mut story = Self { pods: vec![String::new(); pods], faults: Vec::new(), end: START_S };
        match trouble {
            Trouble::Broken => {
                let lasts = one_of(rng, [40, 600]);
                (1..=one_of(rng, [1, pods / 3])).for_each(|pod| story.break_pod(rng, pod, lasts));
            }
            Trouble::Deleted => {
                story.break_pod(rng, 1, 240);
                story.replace(1, START_S + 90);
            }
            Trouble::Deploy => {
                for (pod, at) in (1..=pods).zip((START_S..).step_by(one_of(rng, [5, 20]))) {
                    story.faults.push(format!("at: {at}s, service_down: api/{pod}"));
                    story.replace(pod, at + 3);
                    story.end = at + 60;
                }
            }
            Trouble::FailingJob => {
                let what = one_of(rng, JOB_FAULTS);
                story.add(240, what);
                if rng.random_ratio(1, 3) {
                    story.break_pod(rng, 1, 240);
                }
            }
            Trouble::ScaledIn => {
                story.break_pod(rng, 1, 90);
                story.pods[1..].fill(format!("listed_until: {}s", START_S + 95));
                story.faults.extend((2..=pods).map(|pod| format!("at: {}s, service_down: api/{pod}", START_S + 95)));
                story.end += 60;
            }
            Trouble::Slow => {
                let slow = one_of(rng, ["api/1", "api/1", "api"]);
                story.add(120, &format!("service_slow: {{service: {slow}, by: {}ms}}", 500 + 2 * latency_ms));
            }
        }
        story
    }

    fn break_pod(&mut self, rng: &mut StdRng, pod: usize, lasts: u32) {
        self.add(lasts, &one_of(rng, POD_FAULTS).replace('*', &format!("api/{pod}")));
    }

    fn add(&mut self, lasts: u32, what: &str) {
        self.faults.push(format!("at: {START_S}s, for: {lasts}s, {what}"));
        self.end = self.end.max(START_S + lasts);
    }

    fn replace(&mut self, pod: usize, at: u32) {
        self.pods[pod - 1] = format!("listed_until: {at}s");
        self.pods.push(format!("listed_from: {}s", at - 5));
    }
}

const TROUBLES: [Trouble; 8] = [
    Trouble::Broken,
    Trouble::Broken,
    Trouble::FailingJob,
    Trouble::Deleted,
    Trouble::Deploy,
    Trouble::Broken,
    Trouble::ScaledIn,
    Trouble::Slow,
];

/// A star stands for the pod.
const POD_FAULTS: [&str; 5] = [
    "service_errors: {service: *, rate: 100%}",
    "service_errors: {service: *, rate: 100%}",
    "service_down: *, mode: hang",
    "service_down: *, mode: hang",
    "service_down: *",
];

const JOB_FAULTS: [&str; 3] = [
    "rate_limit: {service: api, to: 0.01/s, caller: job}",
    "service_errors: {service: api, rate: 100%, caller: job}",
    "service_errors: {service: api, rate: 80%, caller: job}",
];

/// When the trouble begins, and how long a run continues after its end.
const START_S: u32 = 30;
const OBSERVED_S: u32 = 100;
