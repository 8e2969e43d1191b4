//! The latency of a service's healthy instances: when a call is slow, and whether they can carry the calls of the others.
//!
//! If they cannot, avoiding a sick instance would make every call time out in their queues. So the instances that
//! still answer get their weights back, and then a share of the calls ignores all weights. A proportional-integral
//! controller finds the least relief that keeps the latency near its usual value.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::evidence::Instance;
use super::weight::Weight;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Load {
    /// The latest answers, the newest first.
    latest: VecDeque<(Instance, Duration)>,
    slow_after: Option<Duration>,
    /// The latency that a tenth of the answers exceeded before any weight was reduced.
    usual: Option<Duration>,
    /// The excess latency at the last review, as a part of the usual one.
    error: f64,
    integral: f64,
    /// The output: up to 1 it is the floor, and the rest is the spread.
    relief: f64,
    /// For how long all calls have been spread.
    saturated_for: Duration,
}

impl Load {
    pub(super) fn slow_after(&self) -> Option<Duration> {
        self.slow_after
    }

    pub(super) fn spread(&self) -> f64 {
        (self.relief - 1.0).max(0.0)
    }

    /// The lowest weight of an instance that still answers.
    pub(super) fn floor(&self) -> f64 {
        self.relief.min(1.0)
    }

    /// Whether an answer may have waited in a queue.
    pub(super) fn is_delayed(&self, took: Duration) -> bool {
        self.usual.is_some_and(|usual| took > usual + JITTER)
    }

    pub(super) fn record(&mut self, instance: &Instance, took: Duration) {
        self.latest.truncate(KEPT - 1);
        self.latest.push_front((Instance::clone(instance), took));
    }

    /// `slowest` has the slowest recent answer of each healthy instance.
    pub(super) fn review(&mut self, elapsed: Duration, slowest: Vec<Duration>, reduced: &BTreeMap<Instance, Weight>) {
        if self.latest.len() < KNOWN {
            return;
        }
        self.slow_after = percentile(slowest, 50).map(|typical| typical * 2 + JITTER).or(self.slow_after);
        let is_controlled = (!reduced.is_empty() || self.relief > 0.0) && self.saturated_for < SATURATED_MAX;
        let Some(usual) = self.usual.filter(|_| is_controlled) else {
            self.usual = percentile(self.latest.iter().map(|(_, took)| *took).collect(), 90);
            (self.error, self.integral, self.relief, self.saturated_for) = Default::default();
            return;
        };
        // The answers that have reduced a weight start no relief. Once there is a queue, it may reduce any weight.
        let healthy = self.latest.iter().filter(|(instance, _)| self.relief > 0.0 || !reduced.contains_key(instance));
        let present = healthy.take(JUDGED).map(|(_, took)| *took).min().unwrap_or_default();
        let error = (present.div_duration_f64(usual + JITTER) - 1.0).min(1.0);
        let time = if error > 0.0 { RISE_TIME } else { FALL_TIME };
        // One late batch of answers does not show that they were late all along.
        let lasting = error.min(std::mem::replace(&mut self.error, error).max(0.0));
        self.integral = (self.integral + lasting * elapsed.div_duration_f64(time)).clamp(0.0, 2.0);
        self.relief = (self.integral + 2.0 * error.max(0.0)).min(2.0);
        self.saturated_for = if self.relief < 2.0 { Duration::ZERO } else { self.saturated_for + elapsed };
    }
}

/// Of two values, the median is the lower one.
fn percentile(mut values: Vec<Duration>, percent: usize) -> Option<Duration> {
    let index = values.len().checked_sub(1)? * percent / 100;
    Some(*values.select_nth_unstable(index).1)
}

const KEPT: usize = 128;
const KNOWN: usize = 7;

/// A queue delays even the faster of two answers. By chance, both exceed the usual latency once in 100 times.
const JUDGED: usize = 2;

/// A busy caller adds this much to any call.
const JITTER: Duration = Duration::from_millis(20);

/// A queue builds much faster than it drains, so the relief falls more slowly than it rises.
const RISE_TIME: Duration = Duration::from_millis(500);
const FALL_TIME: Duration = Duration::from_secs(30);

/// A latency that spreading all calls does not lower in this time has another cause, and becomes the usual one.
const SATURATED_MAX: Duration = Duration::from_secs(60);
