//! A host's own calls over the seven trailing spans that it reports to peers, and how such a report ages.
//!
//! Each span is four times as long as the previous one (16 ms to 65 s). So one of them fits a service that is called a
//! thousand times a second, and another a service that is called once a minute. Each is kept as the five newest buckets
//! of a quarter span. The counts are exact except for the oldest bucket, which is only partly within the span and
//! counts by that part, rounded. (Leaving it out would lose an eighth of the calls on average, and a host would seem to
//! fall short of the rate it publishes.)
//!
//! All buckets are aligned to a tick of 4 ms, the shortest bucket, and a span's bucket is as long as the next shorter
//! span. So a longer span always holds at least what a shorter one does. A call is only added to the count of the
//! current tick. That count goes into the seven spans when the tick is over, and reads add it to a copy.
//!
//! **Invariant:** [`OwnSpans`] takes 296 bytes and nothing on the heap, because each of 10,000 services may have one.
//!
//! A report ages in transit and in storage. At age `a`, the known calls of the trailing span `s` are those that were in
//! the span `s - a` when the report was made. [`aged`] approximates them by the next longer reported span. So a span
//! counts as reported for three quarters of its length, then loses weight in steps, and after 65.536 s nothing is left.
//! (Interpolating between two spans is worse, because at the start of an outage all failures are in the newest part.
//! Hosts that report ten failures a second would count at 60 %, with silence filling the rest, and ten of them would
//! need 0.75 s to agree instead of 0.25 s.)

use std::time::Duration;

use super::trailing::pass;
use crate::time::MonoTime;

/// Calls of one span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    pub calls: u32,
    /// The failed calls, except those that were the host's own fault.
    pub failed: u32,
}

/// Calls of the seven trailing spans, the shortest first.
pub type Spans = [Span; SPANS];

/// A host's own calls to one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnSpans {
    /// The number of the tick `pending` belongs to: the newest one.
    tick: u64,
    pending: Span,
    /// The buckets of each span, newest first.
    spans: [[Span; BUCKETS]; SPANS],
}

impl OwnSpans {
    /// Adds calls that ended at `now`.
    #[inline]
    pub fn record(&mut self, now: MonoTime, calls: Span) {
        // Avoids a division while the tick is unchanged.
        if now.as_nanos().wrapping_sub(self.tick * TICK_NANOS) >= TICK_NANOS {
            self.roll(tick_of(now));
        }
        self.pending = self.pending + calls;
    }

    /// The calls of the spans that end now. A longer span holds at least as many calls and failures.
    pub fn counted(&self, now: MonoTime) -> Spans {
        let rolled = self.rolled(tick_of(now));
        let mut longest = Span::default();
        std::array::from_fn(|index| {
            let counted = rolled.trailing(index);
            // Spans nest by construction, unless calls were withdrawn that had never been added.
            longest = Span { calls: longest.calls.max(counted.calls), failed: longest.failed.max(counted.failed) };
            longest
        })
    }

    /// Subtracts `part` bucket by bucket, saturating at zero.
    pub fn withdraw(&mut self, now: MonoTime, part: &Self) {
        let tick = tick_of(now).max(self.tick).max(part.tick);
        let (whole, part) = (self.rolled(tick), part.rolled(tick));
        *self = whole;
        for (mine, theirs) in self.spans.iter_mut().flatten().zip(part.spans.iter().flatten()) {
            mine.calls = mine.calls.saturating_sub(theirs.calls);
            mine.failed = mine.failed.saturating_sub(theirs.failed).min(mine.calls);
        }
    }

    /// How often the host calls the service, in calls per 1,000 s. It has four significant bits, so that it changes
    /// less often.
    ///
    /// It is the higher of two means: over the longest span, and over the time since the first call in that span.
    /// Without the second, an agent that has just started would seem idle for a minute. The second leaves out four
    /// calls, because so few do not establish a rate.
    pub fn rate(&self, now: MonoTime) -> u32 {
        let rolled = self.rolled(tick_of(now));
        let over = |calls: u32, time: Duration| u64::from(calls) * 1_000_000 / millis(time);
        let mean = over(rolled.trailing(SPANS - 1).calls, span(SPANS - 1));
        let kept = rolled.kept(SPANS - 1);
        let lately = over(kept.saturating_sub(4), rolled.since_first(kept).max(PACE_MIN));
        coarse(u32::try_from(mean.max(lately)).unwrap_or(u32::MAX))
    }

    /// The highest rate of successes among the three longest spans, per 1,000 s.
    pub fn success_rate(&self, now: MonoTime) -> u32 {
        let (rolled, lasted) = (self.rolled(tick_of(now)), self.calling_for(now).max(PACE_MIN));
        let rate = |index| {
            let Span { calls, failed } = rolled.trailing(index);
            u64::from(calls.saturating_sub(failed)) * 1_000_000 / millis(span(index).min(lasted))
        };
        (SPANS - 3..SPANS).map(rate).fold(0, u64::max).try_into().unwrap_or(u32::MAX)
    }

    /// Returns an upper bound on the age of the oldest recorded call, capped at the longest span.
    pub fn calling_for(&self, now: MonoTime) -> Duration {
        let rolled = self.rolled(tick_of(now));
        match rolled.kept(SPANS - 1) {
            0 => Duration::ZERO,
            kept => rolled.since_first(kept).min(span(SPANS - 1)),
        }
    }

    /// Returns an upper bound on the age of the oldest of the `kept` calls.
    fn since_first(&self, kept: u32) -> Duration {
        let all = |index: &usize| self.kept(*index) == kept;
        let index = (0..SPANS).find(all).unwrap_or(SPANS - 1);
        let oldest = self.spans[index].iter().rposition(|bucket| bucket.calls > 0).unwrap_or(0);
        span(index) / 4 * u32::try_from(oldest + 1).unwrap_or(1)
    }

    /// Calls in all buckets of a span.
    fn kept(&self, index: usize) -> u32 {
        self.spans[index].iter().fold(0, |sum, bucket| sum.saturating_add(bucket.calls))
    }

    /// The calls of a span, as of the present tick.
    fn trailing(&self, index: usize) -> Span {
        let [within @ .., oldest] = &self.spans[index];
        // The oldest bucket has left the span by as many ticks as the newest bucket has advanced.
        let width = 1_u64 << (2 * index);
        let left = width - (self.tick & (width - 1));
        let part = |count: u32| {
            let nearest = (u64::from(count) * left + width / 2) >> (2 * index);
            u32::try_from(nearest).unwrap_or(u32::MAX)
        };
        within.iter().fold(Span { calls: part(oldest.calls), failed: part(oldest.failed) }, |sum, bucket| sum + *bucket)
    }

    /// Returns a copy advanced to the end of `tick`, with nothing pending.
    fn rolled(&self, tick: u64) -> Self {
        let mut rolled = self.clone();
        rolled.roll(tick);
        rolled.settle();
        rolled
    }

    /// Advances to `tick`. An earlier tick is ignored.
    fn roll(&mut self, tick: u64) {
        if tick <= self.tick {
            return;
        }
        self.settle();
        for (index, buckets) in self.spans.iter_mut().enumerate() {
            let passed = (tick >> (2 * index)) - (self.tick >> (2 * index));
            if passed == 0 {
                // The buckets of the longer spans have not ended either.
                break;
            }
            pass(buckets, passed);
        }
        self.tick = tick;
    }

    fn settle(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        for buckets in &mut self.spans {
            buckets[0] = buckets[0] + pending;
        }
    }
}

/// Returns the spans as they count `age` later. They are all empty once `age` reaches the longest span.
pub fn aged(spans: &Spans, age: Duration) -> Spans {
    std::array::from_fn(|index| aged_span(spans, index, age))
}

/// One span of [`aged`].
pub fn aged_span(spans: &Spans, index: usize, age: Duration) -> Span {
    let reach = span(index).saturating_sub(age);
    if reach.is_zero() {
        return Span::default();
    }
    spans[(0..index).find(|at| span(*at) >= reach).unwrap_or(index)]
}

impl std::ops::Add for Span {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { calls: self.calls.saturating_add(other.calls), failed: self.failed.saturating_add(other.failed) }
    }
}

/// Rounds to four significant bits.
pub fn coarse(rate: u32) -> u32 {
    let shift = rate.checked_ilog2().unwrap_or(0).saturating_sub(3);
    let half = (1_u32 << shift) >> 1;
    (rate.saturating_add(half) >> shift) << shift
}

fn tick_of(now: MonoTime) -> u64 {
    now.as_nanos() / TICK_NANOS
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1)
}

/// Buckets per span: four for its length, and one that is expiring.
const BUCKETS: usize = 5;

/// 4 ms: a quarter of the shortest span.
const TICK_NANOS: u64 = 4_000_000;

/// The shortest averaging time of a rate, so that a burst shorter than the fourth span does not inflate it.
const PACE_MIN: Duration = span(3);

/// How many trailing spans there are: 16 ms x 4^i, to 65 s.
pub const SPANS: usize = 7;

pub const fn span(index: usize) -> Duration {
    Duration::from_millis(16 << (2 * index))
}

/// Returns the index of the span with this length, or of the longest if none matches.
pub fn index_of(length: Duration) -> u8 {
    (0..SPANS as u8 - 1).find(|index| span((*index).into()) == length).unwrap_or(SPANS as u8 - 1)
}

#[cfg(test)]
mod tests;
