//! Estimates whether the waiting calls without a scope are a *fan-out*: the parallel calls of a few requests.
//!
//! A queue of requests keeps growing at any rate, whereas the number of calls in a fan-out *settles*. That takes 20 of
//! their mean gaps, and three of the shortest mean gap for each call that arrives meanwhile.

use std::time::Duration;

use super::Usage;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Queue {
    pub(super) since: Duration,
    /// The most calls, with those in flight, and when that number settles. Both are zero until they exceed the workers.
    pub(super) peak: u32,
    pub(super) settles_at: Duration,
    /// The shortest mean gap so far. Other traffic that joins a fan-out lengthens the mean.
    gap_min: Duration,
}

impl Queue {
    pub(super) fn new(now: Duration) -> Self {
        Self { since: now, ..Self::default() }
    }

    pub(super) fn follow(&mut self, now: Duration, usage: Usage) {
        let waiting = usage.unscoped_waiting();
        let width = usage.own + waiting;
        if waiting > 0 && width >= usage.workers && width > self.peak {
            let gap = (now.saturating_sub(self.since) + BURST_MIN) / waiting;
            let quiet_at = now + gap * QUIET_GAPS;
            self.gap_min = if self.peak > 0 { self.gap_min.min(gap) } else { gap };
            let delayed = self.settles_at + self.gap_min * GAPS_PER_CALL * (width - self.peak);
            self.settles_at = if self.peak > 0 { quiet_at.min(delayed) } else { quiet_at };
            self.peak = width;
        }
    }

    /// A queue also stops growing once its calls are allowed or rejected, so some must still wait.
    pub(super) fn has_settled(&self, now: Duration, usage: Usage, within: Duration) -> bool {
        self.peak > 0 && usage.unscoped_waiting() > 0 && self.settles_at <= now.min(self.since + within)
    }
}

/// This is added to a queue's age, because a few calls can arrive together by chance.
const BURST_MIN: Duration = Duration::from_millis(20);

/// Random arrivals rarely fall this far behind their own pace.
const QUIET_GAPS: u32 = 20;
const GAPS_PER_CALL: u32 = 3;
