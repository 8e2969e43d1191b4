//! An ordinary system drawn from the seed, with one fault, to be compared with its [twin](crate::outcome::twin).
//!
//! A busy and a quiet application call `leaf` through up to three more tiers, and `other` directly. Pools and timeouts
//! suit the latencies, so the system is healthy until `leaf` has its fault. A third of the calls on that path have
//! retries. In a quarter of the systems, a request calls `leaf` four times at once. Half of its outages end in a cold
//! restart. In a quarter of the systems, the workers of a job call `leaf` too, and half of those can wait. Without a
//! fan-out, half of the systems with a quick `leaf` have pages that call it several times in turn. Half of all systems
//! have request scopes.
//!
//! **Invariant:** no value here depends on a constant of the agent.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::swarm::Draw;
use crate::outcome::twin::recovery_time;

/// What `list` says of it.
pub const ABOUT: &str =
    "The seed draws tiers, pools, timeouts, retries, fan-outs, pages, jobs and a fault, beside a twin.";

/// The scenario of a draw.
pub fn text(draw: Draw) -> String {
    let rng = &mut StdRng::seed_from_u64(draw.seed);
    let hosts = draw.hosts.unwrap_or(one_of(rng, [1, 3, 3, 4]));
    let fault = one_of(rng, FAULTS);
    // Pages have their own stream, so that they change no other draw.
    let pages = &mut StdRng::seed_from_u64(!draw.seed);
    let (in_turn, scope) = (one_of(pages, [1, 1, 3, 6]), one_of(pages, ["on", "off"]));
    let (leaf, tiers) = (Leaf::draw(rng, fault, in_turn), one_of(rng, [0, 0, 1, 1, 2, 3]));
    let (busy, quiet) = (one_of(rng, [10.0, 20.0, 40.0]), one_of(rng, [0.5, 2.0, 5.0]));
    let rate = busy + quiet * hosts as f64;
    let name = |tier: usize| if tier < tiers { format!("tier-{}", tier + 1) } else { "leaf".to_owned() };

    let (at, lasts) = (40.0 + 4.0 * leaf.median, one_of(rng, [5.0, 50.0]));
    let duration = at + lasts + recovery_time(Duration::from_secs_f64(leaf.median)).as_secs_f64() + OBSERVED_S;
    let mut lines = vec![
        format!("name: systems\ntwin: on\nbatches: on\nduration: {duration:.0}s\nhosts: {hosts}\nservices:"),
        format!("  leaf: {{{}}}", leaf.keys(rate)),
        "  other: {capacity: 1000/s, latency: 10ms}".to_owned(),
    ];
    lines.extend((0..tiers).map(|tier| format!("  {}: {{capacity: 10000/s, latency: 1ms}}", name(tier))));
    lines.push("applications:".to_owned());
    for (application, on, rate) in [("busy", "h0", busy), ("quiet", "100%", quiet)] {
        lines.push(format!(
            "  {application}: {{hosts: {on}, workers: {}, users: {{rate: {rate}/s, timeout: {:.0}s}}, \
             scope: {scope}, calls: [{{service: other, share: 50%, timeout: 30s}}, {}]}}",
            leaf.pool(rng, rate),
            2.0 + leaf.slowest_page(),
            leaf.call(rng, &name(0)),
        ));
    }
    for tier in 0..tiers {
        let (workers, call) = (leaf.pool(rng, rate / hosts as f64), leaf.call(rng, &name(tier + 1)));
        lines.push(format!("  {}: {{workers: {workers}, scope: {scope}, calls: [{call}]}}", name(tier)));
    }
    lines.extend(one_of(rng, [true, false, false, false]).then(|| leaf.job(rng, busy / 5.0)));
    lines.push(format!("faults:\n  - {{at: {at:.0}s, for: {lasts}s, {fault}}}\n"));
    lines.join("\n")
}

/// The service at the bottom. Times are in seconds.
struct Leaf {
    median: f64,
    spread: f64,
    cache_hits_percent: u32,
    errors_percent: u32,
    /// The calls that a request makes to it at once.
    fan_out: u32,
    /// The calls that a request makes to it in turn.
    in_turn: u32,
    /// Whether it restarts with less capacity than the demand.
    restarts_cold: bool,
}

impl Leaf {
    fn draw(rng: &mut StdRng, fault: &str, in_turn: u32) -> Self {
        let median = one_of(rng, [0.001, 0.005, 0.02, 0.02, 0.08, 0.2, 0.2, 1.0, 5.0, 20.0]);
        let (spread, cache_hits_percent) = one_of(rng, [(0.3, 0), (0.3, 40), (0.3, 80), (0.7, 0), (1.2, 0)]);
        let (errors_percent, fan_out) = (one_of(rng, [0, 0, 1, 5]), one_of(rng, [1, 1, 1, 4]));
        let restarts_cold = rng.random() && fault.starts_with("service_down");
        let in_turn = if fan_out == 1 && median <= 0.2 { in_turn } else { 1 };
        Self { median, spread, cache_hits_percent, errors_percent, fan_out, in_turn, restarts_cold }
    }

    fn keys(&self, rate: f64) -> String {
        let Self { median, spread, cache_hits_percent, errors_percent, .. } = self;
        let calls = f64::from(self.fan_out * self.in_turn);
        // A few workers with quick calls have so much capacity that they would be warm at once.
        let size = if self.restarts_cold {
            format!("capacity: {:.0}/s, queue: 5s, warmup: {{from: 30%, work: 15s}}", 2.0 * rate * calls)
        } else {
            format!("workers: {:.0}", workers_needed(rate, self.mean()) * calls)
        };
        format!(
            "{size}, latency: {:.0}ms, spread: {spread}, cache_hits: {cache_hits_percent}%, errors: {errors_percent}%",
            median * 1e3,
        )
    }

    fn mean(&self) -> f64 {
        self.median * (self.spread.powi(2) / 2.0).exp()
    }

    /// A bound on the mean time in its queue. Only a leaf without workers has a queue while it is healthy.
    fn queueing(&self) -> f64 {
        if self.restarts_cold { 0.1 } else { 0.0 }
    }

    /// The latency that about one call in a thousand exceeds.
    fn slowest(&self) -> f64 {
        self.median * (3.0 * self.spread).exp() + 4.0 * self.queueing()
    }

    /// The same for all calls of a request.
    fn slowest_page(&self) -> f64 {
        self.slowest() + 2.0 * f64::from(self.in_turn - 1) * (self.mean() + self.queueing())
    }

    /// Draws the size of a pool that suffices. The largest stands for an event loop.
    fn pool(&self, rng: &mut StdRng, rate: f64) -> f64 {
        // A fan-out waits for its slowest call.
        let busy = self.mean() * f64::from(self.fan_out).powf(self.spread * 0.7) + self.queueing();
        workers_needed(rate, busy * f64::from(self.in_turn)).ceil().max(one_of(rng, [4.0, 16.0, 32.0, 200.0, 10_000.0]))
    }

    fn job(&self, rng: &mut StdRng, rate: f64) -> String {
        let (workers, timeout) = (2.0 * workers_needed(rate, self.mean() + self.queueing()), 10.0 + self.slowest());
        format!(
            "callers:\n  - {{service: leaf, hosts: h0, rate: {rate}/s, workers: {workers:.0}, timeout: {timeout:.0}s, \
             declares_timeout: off, retries: 2, backoff: 1s..4s{}}}",
            one_of(rng, ["", ", wait: 120s"]),
        )
    }

    /// Draws a call whose timeout suffices. The longest outlasts the run, and stands for none.
    fn call(&self, rng: &mut StdRng, service: &str) -> String {
        let (fan_out, in_turn, slowest) =
            if service == "leaf" { (self.fan_out, self.in_turn, self.slowest()) } else { (1, 1, self.slowest_page()) };
        let timeout_ms = 1e3 * slowest.max(one_of(rng, [0.5, 1.0, 5.0, 30.0, 600.0]));
        let (share, declares) = (one_of(rng, [30, 55, 100]), one_of(rng, ["on", "off"]));
        let retries = one_of(rng, ["", "", "", "", ", retries: 2", ", retries: 2, backoff: 100ms..1s"]);
        format!(
            "{{service: {service}, share: {share}%, timeout: {timeout_ms:.0}ms, declares_timeout: {declares}, \
             fan_out: {fan_out}, in_turn: {in_turn}{retries}}}"
        )
    }
}

/// Twice the mean number of requests in progress, and room for chance.
fn workers_needed(rate: f64, seconds: f64) -> f64 {
    3.0 + 2.0 * rate * seconds
}

pub(super) fn one_of<T: Copy, const N: usize>(rng: &mut StdRng, all: [T; N]) -> T {
    all[rng.random_range(0..N)]
}

const FAULTS: [&str; 6] = [
    "service_down: leaf",
    "service_down: leaf",
    "service_down: leaf, mode: hang",
    "service_errors: {service: leaf, rate: 60%}",
    "service_slow: {service: leaf, by: 1500ms}",
    "capacity: {service: leaf, to: 20%}",
];

/// How long a run continues once its traffic is due back.
const OBSERVED_S: f64 = 30.0;
