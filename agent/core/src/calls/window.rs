//! Sliding windows: the calls over which rates are taken.
//!
//! A **time window** is N equal buckets, aligned to multiples of their width. An event at time t belongs to bucket
//! floor(t / width), and the window holds the current bucket and the N - 1 before it. A running sum makes reading
//! cheap. Expired buckets are dropped on reading as well as on writing, so a window without new calls empties by
//! itself. Bucket numbers are 64 bits, and a gap of any length costs N steps at most (linkerd once got stuck on a
//! 32-bit step count).
//!
//! A **count window** is exactly the last N calls.
//!
//! Exact timestamps are not kept, because their memory grows with the rate of calls, which is highest during trouble.
//!
//! Each call is recorded with the path of children it came through, so that the outcomes of a child that trips can be
//! removed ([`Window::forget`]).

use std::collections::VecDeque;
use std::time::Duration;

use super::counts::{Sample, Tally};
use crate::policy::WindowShape;
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Window {
    /// The last N calls.
    Count(CountWindow),
    /// A trailing span of time.
    Time(TimeWindow),
}

impl Window {
    /// An empty window with counters for `kinds` kinds of failure.
    pub fn new(shape: WindowShape, kinds: usize) -> Self {
        match shape {
            WindowShape::Count { size } => {
                Self::Count(CountWindow { size, samples: VecDeque::new(), sum: Tally::new(kinds) })
            }
            WindowShape::Time { bucket, buckets } => Self::Time(TimeWindow::new(bucket, buckets, kinds)),
        }
    }

    /// Adds calls that ended at `now`, after dropping what is no longer in the window.
    pub fn record(&mut self, now: MonoTime, sample: Sample) {
        match self {
            Self::Count(window) => window.record(sample),
            Self::Time(window) => window.record(now, sample),
        }
    }

    /// Drops what is no longer in the window.
    pub fn roll(&mut self, now: MonoTime) {
        if let Self::Time(window) = self {
            window.roll(now);
        }
    }

    /// The sums as of the last roll or record.
    pub fn rolled(&self) -> &Tally {
        match self {
            Self::Count(window) => &window.sum,
            Self::Time(window) => &window.sum,
        }
    }

    /// The sums at `now`; changes nothing.
    pub fn tally(&self, now: MonoTime) -> Tally {
        match self {
            Self::Count(window) => window.sum.clone(),
            Self::Time(window) => window.tally(now),
        }
    }

    /// The sums at `now` without what [`Window::forget`] would take away; changes nothing.
    pub fn tally_without(&self, now: MonoTime, child: u32, share: Option<&TimeWindow>) -> Tally {
        let mut sum = self.tally(now);
        match self {
            Self::Count(window) => {
                let theirs = window.samples.iter().filter(|sample| sample.lineage.contains(&child));
                theirs.for_each(|sample| sum.take(*sample));
            }
            Self::Time(_) => share.into_iter().for_each(|share| sum.subtract(&share.tally(now))),
        }
        sum
    }

    /// Removes the calls that came through the child with this serial number. For a time window, `share` holds those
    /// calls: it was recorded alongside this window, and has the same shape.
    pub fn forget(&mut self, now: MonoTime, child: u32, share: Option<&TimeWindow>) {
        match self {
            Self::Count(CountWindow { samples, sum, .. }) => {
                let is_theirs = |sample: &Sample| sample.lineage.contains(&child);
                samples.iter().filter(|sample| is_theirs(sample)).for_each(|sample| sum.take(*sample));
                samples.retain(|sample| !is_theirs(sample));
            }
            Self::Time(window) => share.into_iter().for_each(|share| window.subtract(now, share)),
        }
    }
}

/// Exactly the last `size` calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountWindow {
    size: usize,
    samples: VecDeque<Sample>,
    sum: Tally,
}

impl CountWindow {
    fn record(&mut self, sample: Sample) {
        let calls = usize::try_from(sample.calls()).unwrap_or(usize::MAX);
        for sample in std::iter::repeat_n(sample.times(1), calls.min(self.size)) {
            if self.samples.len() == self.size
                && let Some(oldest) = self.samples.pop_front()
            {
                self.sum.take(oldest);
            }
            self.samples.push_back(sample);
            self.sum.add(sample);
        }
    }
}

/// The current bucket and the N - 1 before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeWindow {
    width_nanos: u64,
    /// The newest first.
    buckets: VecDeque<Tally>,
    /// The number of the newest bucket.
    head: u64,
    sum: Tally,
}

impl TimeWindow {
    /// An empty window of `buckets` buckets of this width.
    pub fn new(width: Duration, buckets: usize, kinds: usize) -> Self {
        Self {
            width_nanos: u64::try_from(width.as_nanos()).unwrap_or(u64::MAX).max(1),
            buckets: vec![Tally::new(kinds); buckets.max(1)].into(),
            head: 0,
            sum: Tally::new(kinds),
        }
    }

    /// Adds calls that ended at `now`.
    pub fn record(&mut self, now: MonoTime, sample: Sample) {
        self.roll(now);
        self.buckets[0].add(sample);
        self.sum.add(sample);
    }

    /// Subtracts the calls that `other` holds at `now`. `other` must have the same shape, and must not be newer.
    pub fn subtract(&mut self, now: MonoTime, other: &Self) {
        self.roll(now);
        let newer = usize::try_from(self.head.saturating_sub(other.head)).unwrap_or(usize::MAX);
        for (mine, theirs) in self.buckets.iter_mut().skip(newer).zip(&other.buckets) {
            mine.subtract(theirs);
            self.sum.subtract(theirs);
        }
    }

    fn roll(&mut self, now: MonoTime) {
        // Avoids a division while the bucket is unchanged.
        if now.as_nanos().wrapping_sub(self.head * self.width_nanos) < self.width_nanos {
            return;
        }
        let gone = self.gone(now);
        for bucket in self.buckets.iter_mut().rev().take(gone) {
            self.sum.subtract(bucket);
            bucket.clear();
        }
        self.buckets.rotate_right(gone);
        // The head never moves back. The clock is monotonic, but an earlier time would count into the newest bucket.
        self.head = self.head.max(now.as_nanos() / self.width_nanos);
    }

    fn tally(&self, now: MonoTime) -> Tally {
        let mut sum = self.sum.clone();
        self.buckets.iter().rev().take(self.gone(now)).for_each(|bucket| sum.subtract(bucket));
        sum
    }

    /// How many of the oldest buckets are too old at `now`.
    fn gone(&self, now: MonoTime) -> usize {
        let passed = (now.as_nanos() / self.width_nanos).saturating_sub(self.head);
        usize::try_from(passed).unwrap_or(usize::MAX).min(self.buckets.len())
    }
}

#[cfg(test)]
mod tests;
