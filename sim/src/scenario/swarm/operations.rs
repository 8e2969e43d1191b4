//! The swarm's operations: operators, autoscaling, restarts from saved state, and skewed clocks.
//!
//! They have a random stream of their own, so they do not change the other draws of a seed. Orders go to a service of
//! their own, because an override would keep the other faults from taking effect. Some hosts never call that service.
//! One seed in eight is long enough for gossip to collect deleted values, and some of those to forget dead hosts.
//!
//! Long runs last 180 to 720 s on eight hosts, because gossip collects deleted values after 60 s and forgets dead hosts
//! after 600 s. They have autoscaling, and so do half of the other runs with operations.

use std::collections::BTreeSet;
use std::ops::Range;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

pub(super) struct Operations {
    rng: StdRng,
    seconds: u64,
    lines: Vec<String>,
}

impl Operations {
    /// Returns `None` for a seed without operations.
    pub(super) fn draw(seed: u64) -> Option<Self> {
        let mut rng = StdRng::seed_from_u64(seed ^ STREAM);
        let seconds = match rng.random_range(0..24) {
            0..12 => return None,
            12..21 => SHORT_S,
            21..23 => rng.random_range(180..=360),
            _ => 720,
        };
        Some(Self { rng, seconds, lines: Vec::new() })
    }

    pub(super) fn seconds(&self) -> u64 {
        self.seconds
    }

    pub(super) fn is_long(&self) -> bool {
        self.seconds > SHORT_S
    }

    /// The callers of the managed service.
    pub(super) fn callers(&mut self, hosts: usize) -> String {
        let last = self.rng.random_range(hosts / 2..hosts);
        format!("  - {{service: managed, rate: 2/s, timeout: 500ms, hosts: [h0..h{last}]}}")
    }

    /// Returns the lines of the faults. `disturbed` hosts crash or pause, so they get no role here.
    pub(super) fn faults(mut self, hosts: usize, disturbed: &BTreeSet<usize>) -> Vec<String> {
        // The first host is a seed and may be sick, and the last may be the only liar: both stay.
        let mut free: Vec<usize> = (1..hosts.saturating_sub(1)).filter(|host| !disturbed.contains(host)).collect();
        free.shuffle(&mut self.rng);
        let late = self.late();
        if let Some(host) = free.pop_if(|_| self.rng.random_bool(0.6)) {
            let at = self.time(late.start.max(late.end.saturating_sub(60_000))..late.end);
            self.fault(at, &format!("join: h{host}"));
        }
        if let Some(host) = free.pop_if(|_| self.rng.random_bool(0.4)) {
            // Its last order must outlive it.
            let at = self.time(late.start..late.start + 10_000);
            self.cluster_override(at - 2_000, host);
            self.fault(at, &format!("leave: h{host}"));
        }
        if let Some(host) = free.pop_if(|_| self.rng.random_bool(0.5)) {
            let at = self.time(OVERRIDES_BEGIN_MS + 3_000..late.start);
            let back = self.time(if self.is_long() { late.end - 10_000..late.end } else { at + 1_000..late.end });
            self.cluster_override(at - 2_500, host);
            self.fault(at, &format!("crash: h{host}, restart_after: {}ms", back - at));
        } else if !disturbed.contains(&0) && self.rng.random_bool(0.4) {
            // A host that is down for longer than its peers remember it would be locked out, by design.
            let at = self.time(OVERRIDES_BEGIN_MS..late.start);
            self.fault(at, "operator: {run: rotate-keys}");
        }
        if self.is_long() || self.rng.random_bool(0.5) {
            self.autoscale(&mut free);
        }
        free.extend([0, hosts - 1].into_iter().filter(|host| !disturbed.contains(host)));
        self.commands(&free);
        self.clocks(hosts);
        if self.rng.random_bool(0.4) {
            // It precedes all orders, which could otherwise hide it.
            let lasts = self.time(4_000..25_000);
            self.fault(3_000, &format!("for: {lasts}ms, service_down: managed"));
        }
        if self.rng.random_bool(0.3) {
            let at = self.time(late);
            self.fault(at, &format!("rolling_restart: {{every: {}ms}}", (10_000 / hosts).clamp(1, 1_000)));
        }
        self.lines.push("saved_state: on".to_owned());
        self.lines
    }

    /// Replaces hosts at even intervals. Each stops cleanly or is killed, shortly before or after its successor starts.
    fn autoscale(&mut self, free: &mut Vec<usize>) {
        let (late, replacements) = (self.late(), (free.len() / 2).min(REPLACEMENTS_MAX));
        let every = ((late.end - late.start - OVERLAP_MS) / replacements.max(1) as u64).min(REPLACE_EVERY_MAX_MS);
        for (turn, pair) in (0..).zip(free.split_off(free.len() - 2 * replacements).chunks(2)) {
            let begins = late.start + turn * every;
            let departure = if self.rng.random() { "leave" } else { "crash" };
            for (what, host) in [departure, "join"].into_iter().zip(pair) {
                let at = self.time(begins..begins + OVERLAP_MS);
                self.fault(at, &format!("{what}: h{host}"));
            }
        }
    }

    /// Draws orders and reloads on hosts that stay up.
    fn commands(&mut self, hosts: &[usize]) {
        for _ in 0..self.rng.random_range(1..=5).min(hosts.len() * 5) {
            let host = hosts[self.rng.random_range(0..hosts.len())];
            let end = if self.rng.random_bool(0.7) { super::END_MS } else { self.late().end };
            let at = self.time(OVERRIDES_BEGIN_MS..end);
            self.cluster_override(at, host);
            if self.rng.random_bool(0.2) {
                let at = self.time(at..end);
                self.fault(at, &format!("operator: {{run: reload, host: h{host}}}"));
            }
        }
    }

    fn cluster_override(&mut self, at: u64, host: usize) {
        let (run, is_timed) = OVERRIDES[self.rng.random_range(0..OVERRIDES.len())];
        let length = if is_timed { format!("for: {}ms, ", self.time(1_000..30_000)) } else { String::new() };
        self.fault(at, &format!("{length}operator: {{run: {run}, service: managed, host: h{host}}}"));
    }

    /// Skews some clocks within the tolerance, or one far beyond it if enough others can outvote it.
    fn clocks(&mut self, hosts: usize) {
        let (skewed, by) = match self.rng.random_range(0..4) {
            0 => (self.rng.random_range(1..=hosts).to_string(), self.time(100..1_900)),
            1 if hosts >= 5 => (format!("h{}", self.rng.random_range(0..hosts)), self.time(10_000..86_400_000)),
            _ => return,
        };
        let direction = if self.rng.random() { "ahead" } else { "behind" };
        self.fault(0, &format!("clock_skew: {{hosts: {skewed}, {direction}: {by}ms}}"));
    }

    /// The time after the other faults, in milliseconds, that leaves enough of the run to see the effects.
    fn late(&self) -> Range<u64> {
        super::END_MS + 1_000..self.seconds * 1_000 - AFTERMATH_MS
    }

    fn time(&mut self, ms: Range<u64>) -> u64 {
        self.rng.random_range(ms)
    }

    fn fault(&mut self, at_ms: u64, fault: &str) {
        self.lines.push(format!("  - {{at: {at_ms}ms, {fault}}}"));
    }
}

/// The service that operators manage.
pub(super) const SERVICE: &str = "  managed: {capacity: 100/s, latency: 20ms, queue: 1s}";

/// The orders to draw from, and whether each has a duration.
const OVERRIDES: [(&str, bool); 9] = [
    ("force-open", true),
    ("force-open", true),
    ("force-open", true),
    ("force-open", false),
    ("force-close", false),
    ("force-close", false),
    ("disable", true),
    ("disable", false),
    ("deploy", true),
];

/// The length of a run with operations that is not long.
const SHORT_S: u64 = 100;

const OVERRIDES_BEGIN_MS: u64 = 7_000;

/// Successors are absent at first, and enough hosts must remain for the other faults.
const REPLACEMENTS_MAX: usize = 2;

/// The longest time between a departure and its successor's start.
const OVERLAP_MS: u64 = 8_000;

/// A successor starts while gossip still passes on the previous departure.
const REPLACE_EVERY_MAX_MS: u64 = 120_000;

/// Nothing begins in this last part of a run.
const AFTERMATH_MS: u64 = 40_000;

/// Sets these draws apart from all others of the same seed.
const STREAM: u64 = 0x6F70_6572_6174_6500;
