//! Draws none, one or two faults, which end together.
//!
//! A fault of instances strikes one, several or most of them. It begins with the first in the list that has no fault
//! yet, and spares the last. Half of the second faults are a slowdown of all instances, which holds no worker. Backups
//! exist for a dead primary, so half of the first faults in ordered lists are drawn from those that kill it.

use rand::RngExt;
use rand::rngs::StdRng;

use super::Api;
use crate::scenario::systems::one_of;

#[derive(Default)]
pub(super) struct Faults {
    /// The items of the scenario's list.
    pub(super) lines: String,
    /// Whether instances restart cold.
    pub(super) has_cold_start: bool,
    /// How many instances have been struck.
    struck: usize,
}

#[derive(Clone, Copy)]
enum Kind {
    Refuses,
    Hangs,
    FailsAll,
    FailsSome,
    HangsSome,
    Slow,
    NotFound,
    Cold,
    CommonSlowdown,
}

impl Faults {
    /// The first begins at `start`, in seconds.
    pub(super) fn draw(rng: &mut StdRng, api: &Api, start: f64) -> Self {
        let mut faults = Self::default();
        let (count, first, other) = (one_of(rng, [0, 1, 1, 1, 2, 2, 2, 2]), one_of(rng, KINDS), one_of(rng, KINDS));
        let death = one_of(rng, [Kind::Refuses, Kind::Hangs, Kind::FailsAll]);
        let first = if rng.random() && api.is_ordered { death } else { first };
        let second = (one_of(rng, [Kind::CommonSlowdown, other]), start + one_of(rng, [0.0, 10.0]));
        for (kind, at) in [(first, start), second].into_iter().take(count) {
            faults.add(rng, api, kind, at);
        }
        faults
    }

    fn add(&mut self, rng: &mut StdRng, api: &Api, kind: Kind, at: f64) {
        let percent = one_of(rng, [15, 30, 60]);
        let delay_ms = 1e3 * api.median * one_of(rng, [3.0, 10.0, 30.0]);
        // A star stands for the instance.
        let (what, until) = match kind {
            Kind::Refuses => ("service_down: *".to_owned(), END_S),
            Kind::Hangs => ("service_down: *, mode: hang".to_owned(), END_S),
            Kind::FailsAll => ("service_errors: {service: *, rate: 100%}".to_owned(), END_S),
            Kind::FailsSome => (format!("service_errors: {{service: *, rate: {percent}%}}"), END_S),
            Kind::HangsSome => (format!("service_errors: {{service: *, rate: {percent}%}}, mode: hang"), END_S),
            Kind::Slow => (format!("service_slow: {{service: *, by: {delay_ms:.0}ms}}"), END_S),
            Kind::NotFound => ("not_found: *".to_owned(), END_S),
            Kind::Cold => {
                self.has_cold_start = true;
                ("service_down: *".to_owned(), at + RESTART_S)
            }
            Kind::CommonSlowdown => return self.slow_down_all(rng, api, at),
        };
        let spared = api.instances.len() - 1;
        let victims = one_of(rng, [1, 1, spared.div_ceil(3).max(2), (spared * 4).div_ceil(5)]).min(spared);
        for index in self.struck..self.struck + victims {
            self.push(at, until, &what.replace('*', &format!("api/{}", index % spared + 1)));
        }
        self.struck += victims;
    }

    /// Calls come to take two to five times as long, at once or in a step every two seconds.
    fn slow_down_all(&mut self, rng: &mut StdRng, api: &Api, at: f64) {
        let (delay, steps) = (api.median * one_of(rng, [1.0, 2.0, 4.0]), one_of(rng, [1, 10]));
        let what = format!("service_slow: {{service: api, by: {:.0}ms}}", 1e3 * delay / f64::from(steps));
        (0..steps).for_each(|step| self.push(at + 2.0 * f64::from(step), END_S, &what));
    }

    fn push(&mut self, at: f64, until: f64, what: &str) {
        self.lines += &format!("  - {{at: {at}s, for: {}s, {what}}}\n", until - at);
    }
}

const KINDS: [Kind; 11] = [
    Kind::Refuses,
    Kind::Hangs,
    Kind::Hangs,
    Kind::FailsAll,
    Kind::FailsSome,
    Kind::HangsSome,
    Kind::Slow,
    Kind::NotFound,
    Kind::NotFound,
    Kind::Cold,
    Kind::CommonSlowdown,
];

/// When all faults end.
pub(super) const END_S: f64 = 60.0;

/// How long an instance is down before its cold start.
const RESTART_S: f64 = 2.0;
