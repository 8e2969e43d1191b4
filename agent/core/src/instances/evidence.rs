//! The recent calls to an instance, and how far they are worse than those to its siblings.

use std::collections::BTreeMap;
use std::iter::Sum;
use std::ops::{Add, Sub};
use std::sync::Arc;
use std::time::Duration;

/// The name of an instance within its service.
pub type Instance = Arc<str>;

/// Numbers of calls, which decay with age. A *bad* call is a failed or a slow one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Counts {
    pub good: f64,
    pub failed: f64,
    pub slow: f64,
}

/// One host's calls to the instances of a service.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Evidence {
    pub listed: BTreeMap<Instance, InstanceEvidence>,
    /// The sum over its other instances.
    pub rest: Counts,
    /// Whether the latency of the healthy ones keeps growing.
    pub has_queue: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct InstanceEvidence {
    pub counts: Counts,
    /// The calls that have failed or hung since its latest answer.
    pub run: u32,
}

impl Counts {
    pub fn bad(self) -> f64 {
        self.failed + self.slow
    }

    pub fn calls(self) -> f64 {
        self.good + self.bad()
    }

    pub(super) fn bad_rate(self) -> f64 {
        if self.calls() > NEGLIGIBLE { self.bad() / self.calls() } else { 0.0 }
    }

    /// The same calls, with the slow ones counted as good.
    pub(super) fn at_any_speed(self) -> Self {
        Self { good: self.good + self.slow, failed: self.failed, slow: 0.0 }
    }

    /// Counts overdue calls as failed instead of slow, as far as they have not decayed.
    pub(super) fn with_overdue_failed(self, calls: f64) -> Self {
        let moved = calls.min(self.slow);
        Self { failed: self.failed + moved, slow: self.slow - moved, ..self }
    }

    /// Adds the assumed `unseen` calls, in proportion to how many fewer calls these siblings have than the `judged`
    /// instance.
    pub(super) fn with_unseen(self, unseen: Self, judged: Self) -> Self {
        self + unseen.times((1.0 - self.calls() / judged.calls().max(NEGLIGIBLE)).max(0.0))
    }

    pub(super) fn times(self, factor: f64) -> Self {
        Self { good: self.good * factor, failed: self.failed * factor, slow: self.slow * factor }
    }

    pub(super) fn aged(self, age: Duration) -> Self {
        self.times((-age.div_duration_f64(HALF_LIFE)).exp2())
    }

    /// Keeps the rates, but no more than [`CALLS_MAX`] calls.
    pub(super) fn bounded(self) -> Self {
        self.times(CALLS_MAX / self.calls().max(CALLS_MAX))
    }

    /// The bad calls beyond those that the siblings' rate and chance explain. The margin applies to the odds, so that a
    /// dead instance stands out even if most of its siblings are dead too.
    pub(super) fn excess(self, siblings: Self) -> f64 {
        let rate = siblings.bad_rate();
        let tolerated = MARGIN * rate / (1.0 + (MARGIN - 1.0) * rate);
        // The rate of fewer calls is less certain.
        let imbalance = (self.calls() / siblings.calls().max(1.0)).max(1.0);
        let chance = DEVIATIONS * (self.calls() * rate * (1.0 - rate) * imbalance).max(0.0).sqrt();
        self.bad() - self.calls() * tolerated.max(TOLERATED_MIN) - chance
    }
}

impl Evidence {
    /// Sums the calls to the instances that `is_counted` accepts. `rest` counts under the empty name, which no instance
    /// has.
    pub(super) fn total(&self, is_counted: impl Fn(&str) -> bool) -> Counts {
        let rest = is_counted("").then_some(self.rest);
        self.listed.iter().filter(|(name, _)| is_counted(name)).map(|(_, of)| of.counts).chain(rest).sum()
    }

    /// The instances that have answered since the `earlier` evidence of the same host, in which they kept failing.
    pub(super) fn repaired_since<'e>(&'e self, earlier: &'e Self) -> impl Iterator<Item = &'e Instance> {
        let answers = |name| self.listed.get(name).is_some_and(|of| of.run == 0 && of.counts.good > NEGLIGIBLE);
        earlier.listed.iter().filter(move |(name, of)| of.run > 1 && answers(*name)).map(|(name, _)| name)
    }

    pub(super) fn age(&mut self, age: Duration) {
        self.rest = self.rest.aged(age);
        self.listed.values_mut().for_each(|of| of.counts = of.counts.aged(age));
    }
}

impl Add for Counts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { good: self.good + other.good, failed: self.failed + other.failed, slow: self.slow + other.slow }
    }
}

impl Sub for Counts {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        let Self { good, failed, slow } = self + other.times(-1.0);
        Self { good: good.max(0.0), failed: failed.max(0.0), slow: slow.max(0.0) }
    }
}

impl Sum for Counts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}

/// The most peers that get a host's evidence. More would add traffic, and hardly speed up detection. In a
/// larger cluster, not all hosts share their evidence, so a sick instance gets a larger trickle.
pub const AUDIENCE_MAX: usize = 32;

/// The most instances that a host lists for its peers. With addresses as names, this many fit in one datagram.
pub const LISTED_MAX: usize = 32;

/// The half-life of the evidence. A dead instance gets a few calls in each, which replace the evidence that has
/// decayed.
const HALF_LIFE: Duration = Duration::from_secs(10);

/// The most calls that count for one host and instance, so that neither a long healthy past nor one busy host hides a
/// fault.
const CALLS_MAX: f64 = 100.0;

/// How many times its siblings' odds of a bad call an instance may have, and how many standard deviations more.
const MARGIN: f64 = 1.5;
const DEVIATIONS: f64 = 2.0;

/// The rate of bad calls that is tolerated beside flawless siblings.
const TOLERATED_MIN: f64 = 0.01;

/// A count that has decayed below this is treated as zero.
pub(super) const NEGLIGIBLE: f64 = 0.05;
