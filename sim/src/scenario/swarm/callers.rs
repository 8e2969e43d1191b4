//! The swarm's callers: their patterns, and rates, errors and quotas that differ by host.
//!
//! They have a random stream of their own, so they do not change the other draws of a seed.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

pub(super) struct Callers {
    rng: StdRng,
    hosts: usize,
}

/// How one service is called.
pub(super) struct Pattern {
    pub(super) fan_out: u32,
    /// The keys to append to a caller.
    keys: String,
}

impl Callers {
    pub(super) fn new(seed: u64, hosts: usize) -> Self {
        Self { rng: StdRng::seed_from_u64(seed ^ STREAM), hosts }
    }

    pub(super) fn pattern(&mut self) -> Pattern {
        let fan_out = self.sometimes(&[2, 4, 10]);
        let keys = [
            fan_out.map(|calls| format!(", fan_out: {calls}, cancel_siblings: {}", self.one_of(&["on", "on", "off"]))),
            self.sometimes(&["on", "5ms", "50ms"]).map(|delay| format!(", nested: {delay}")),
            self.sometimes(&[10, 50, 80]).map(|share| format!(", quiet_streams: {share}%")),
            self.sometimes(&[(20, 3), (60, 3), (50, 400), (100, 400)])
                .map(|(share, ms)| format!(", impatient: {{share: {share}%, after: {ms}ms}}")),
        ];
        Pattern { fan_out: fan_out.unwrap_or(1), keys: keys.into_iter().flatten().collect() }
    }

    /// Returns the callers of a service, with about `rate` calls a second on a busy host. `keys` are common to them.
    pub(super) fn lines(&mut self, keys: &str, rate: u32, pattern: &Pattern) -> Vec<String> {
        let rate = (rate / pattern.fan_out).max(1);
        let line = |rate: u32, hosts: &str| format!("  - {{{keys}, rate: {rate}/s{}{hosts}}}", pattern.keys);
        match self.sometimes(&[2, 3]).filter(|_| rate > 1) {
            Some(part) => vec![line(1, ""), line(rate, &format!(", hosts: h0..h{}", (self.hosts - 1) / part))],
            None => vec![line(rate, "")],
        }
    }

    /// Draws errors or a quota for the first hosts, which are the busy ones if any are.
    pub(super) fn fault(&mut self) -> Option<String> {
        let last = (self.hosts - 1) / self.sometimes(&[2, 3, 5])?;
        let target = format!("service: {SERVICE}, hosts: h0..h{last}");
        let what = if self.rng.random() {
            let (rate, mode) = (self.one_of(&[60, 100, 100]), self.one_of(&["refuse", "hang"]));
            format!("service_errors: {{{target}, rate: {rate}%}}, mode: {mode}")
        } else {
            let wait = self.one_of(&["", ", retry_after: 2s", ", retry_after: 30s"]);
            format!("rate_limit: {{{target}, to: 0.1/s}}{wait}")
        };
        // It precedes the other faults, which could otherwise hide it.
        Some(format!("  - {{at: 3s, for: {}ms, {what}}}", self.rng.random_range(15_000..=32_000)))
    }

    fn sometimes<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        self.rng.random_bool(CHANCE).then(|| self.one_of(all))
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.rng.random_range(0..all.len())]
    }
}

/// Every run has this service.
const SERVICE: &str = "s0";

/// The chance of each feature. About a third of the services have plain callers.
const CHANCE: f64 = 0.25;

/// Sets these draws apart from all others of the same seed.
const STREAM: u64 = 0x6361_6C6C_6572_7300;
