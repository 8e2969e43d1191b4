//! The delays and failures of the calls in the last quarter of a second.
//!
//! Delays are kept as a histogram of six classes, because hosts must be able to add up theirs, and because the mean
//! says little: one call in ten that takes ten times as long is normal, while a queue delays *all* calls. So what
//! counts is the delay that a third of the calls stayed below.
//!
//! A quarter of a second, in eight buckets on whole multiples of 32 ms, is long enough for hosts to pool enough calls,
//! and short enough that a queue is noticed while it is short.

use std::time::Duration;

use crate::policy::Rate;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delays {
    /// Calls by how long they were delayed, as a fraction of the tolerable delay: below 5, 10, 20, 40, 100 %, and
    /// longer or still outstanding.
    pub delayed: [u32; DELAY_CLASSES],
    pub failed: u32,
}

impl Delays {
    /// One call, delayed by `permille` thousandths of the tolerable delay.
    pub fn delayed_by(permille: u32) -> Self {
        let class = DELAYS.iter().position(|most| permille < *most).unwrap_or(DELAY_CLASSES - 1);
        let mut seen = Self::default();
        seen.delayed[class] = 1;
        seen
    }

    /// How many calls ended, or are overdue.
    pub fn calls(self) -> u32 {
        self.delayed.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Scales the counts down to at most `most` calls.
    pub fn at_most(self, most: u32) -> Self {
        let calls = self.calls();
        if calls <= most {
            return self;
        }
        let part = |count: u32| u32::try_from(u64::from(count) * u64::from(most) / u64::from(calls)).unwrap_or(most);
        Self { delayed: self.delayed.map(part), failed: part(self.failed.min(calls)) }
    }

    /// Leaves out the prompt calls that the usual share of cache `hits` explains.
    pub(super) fn without_hits(mut self, hits: Rate) -> Self {
        let expected = (u64::from(self.calls()) * u64::from(hits.ppm()) + 500_000) / 1_000_000;
        self.delayed[0] = self.delayed[0].saturating_sub(expected as u32);
        self
    }

    /// Returns the delay that a third of the calls stayed below, in thousandths of the tolerable delay; zero without
    /// calls. With few calls it is capped below the target, so that they do not cut the share.
    pub fn delay(self) -> u32 {
        let third = self.below(THIRD_PERCENT);
        if self.calls() < FEW { third.min(DELAY_TARGET - 1) } else { third }
    }

    /// Returns the sum of the delays, each at the lower bound of its class.
    pub(super) fn total_delay(self) -> u64 {
        self.delayed[1..].iter().zip(DELAYS).map(|(calls, delay)| u64::from(*calls) * u64::from(delay)).sum()
    }

    /// Whether the median delay ends a climb, which is fast and must stop in time. Fewer than six calls need a
    /// proportionally larger delay.
    pub(super) fn ends_a_climb(self) -> bool {
        let (half, calls) = (self.below(50), self.calls());
        calls >= FEW && half >= DELAY_NONE && half.saturating_mul(calls) >= DELAY_SURE
    }

    /// Whether the median delay is no longer tolerable.
    pub(super) fn is_a_queue(self) -> bool {
        self.below(50) >= TOLERABLE
    }

    fn below(self, percent: u64) -> u32 {
        let mut wanted = u64::from(self.calls()) * percent;
        let mut least = 0;
        for (count, most) in self.delayed.iter().zip(DELAYS) {
            let in_class = u64::from(*count) * 100;
            if wanted <= in_class {
                let part = (u64::from(most - least) * wanted).checked_div(in_class).unwrap_or(0);
                return least + u32::try_from(part).unwrap_or(u32::MAX);
            }
            wanted -= in_class;
            least = most;
        }
        least
    }
}

impl std::ops::Add for Delays {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            delayed: std::array::from_fn(|class| self.delayed[class].saturating_add(other.delayed[class])),
            failed: self.failed.saturating_add(other.failed),
        }
    }
}

pub const DELAY_CLASSES: usize = 6;

/// The upper bound of each class, in thousandths of the tolerable delay. The last class is unbounded, and is treated as
/// ending at twice the tolerable delay.
const DELAYS: [u32; DELAY_CLASSES] = [50, 100, 200, 400, TOLERABLE, 2 * TOLERABLE];

/// The tolerable delay, on the scale of thousandths.
pub(super) const TOLERABLE: u32 = 1_000;

/// The percentile by which the delay is judged: about a third of the calls. That is more than are ever fast by luck,
/// and few enough that a service with two kinds of calls is judged by the faster kind.
const THIRD_PERCENT: u64 = 35;

/// A smaller delay counts as none.
pub(super) const DELAY_NONE: u32 = 100;

/// The target delay: a service with a short queue is never idle.
pub(super) const DELAY_TARGET: u32 = 350;

const DELAY_SURE: u32 = 600;

/// The fewest calls whose delay can cut a share. One or two calls may hang for reasons of their own, or never be
/// reported, so they only slow the share's growth.
const FEW: u32 = 3;

pub(super) const BUCKETS: usize = 8;
pub(super) const BUCKET: Duration = Duration::from_millis(32);

/// The time that all buckets cover.
pub const SPAN: Duration = Duration::from_millis(32 * BUCKETS as u64);
