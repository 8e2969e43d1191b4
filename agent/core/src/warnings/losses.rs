//! Whether a caller loses calls to a service, failed or rejected.
//!
//! It is a cumulative sum like a warning's score, but it tolerates less, counts rejections, and needs no baseline. Only
//! calls change it, so it keeps its value while an open breaker upstream leaves the caller idle.

use std::time::Duration;

use super::baseline::per_mille;
use super::{SCORE_MAX, WARN_AT};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Losses {
    /// The evidence of the finished half seconds, in thousandths.
    score: i32,
    is_losing: bool,
    /// The calls since the last half second with a loss.
    served: u64,
    /// The calls from the start of the evidence to that half second.
    lossy: Tally,
    current: Tally,
}

/// The calls since a point in time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) since: MonoTime,
    pub(super) calls: u64,
    lost: u64,
}

/// Calls that had the same fate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempts {
    pub(super) fate: Fate,
    pub(super) calls: u32,
    /// The baseline failures per thousand calls.
    pub(super) usually_failing: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Served,
    Failed,
    /// The call failed before it reached the service.
    Unreachable,
    Rejected,
}

impl Losses {
    pub(super) fn record(&mut self, now: MonoTime, attempts: Attempts) {
        if self.current.calls > 0 && now.since(self.current.since) >= HALF_SECOND {
            let finished = std::mem::take(&mut self.current);
            if finished.lost == 0 {
                self.served += finished.calls;
            } else {
                let (earlier, served) = (self.lossy, std::mem::take(&mut self.served));
                let (calls, lost) = (earlier.calls + served + finished.calls, earlier.lost + finished.lost);
                self.lossy = if self.score == 0 { finished } else { Tally { calls, lost, ..earlier } };
            }
            let score = self.score + finished.excess(attempts.usually_failing) - TOLERATED;
            self.score = if self.has_recovered() { 0 } else { score.clamp(0, SCORE_MAX) };
            self.is_losing = self.score >= WARN_AT || self.is_losing && self.score > 0;
        }
        self.current.add(now, attempts);
    }

    pub(super) fn is_losing(&self) -> bool {
        self.is_losing
    }

    /// Whether the served calls are too many for the rate of the losses before them.
    fn has_recovered(&self) -> bool {
        self.served >= RECOVERED_AFTER || self.served * self.lossy.lost >= MISSED_LOSSES * self.lossy.calls.max(1)
    }
}

impl Tally {
    pub(super) fn add(&mut self, now: MonoTime, Attempts { fate, calls, .. }: Attempts) {
        if self.calls == 0 {
            self.since = now;
        }
        self.calls += u64::from(calls);
        if fate != Fate::Served {
            self.lost += u64::from(calls);
        }
    }

    /// The lost calls per thousand, beyond the baseline.
    pub(super) fn excess(&self, usually_failing: i32) -> i32 {
        per_mille(self.lost, self.calls) - usually_failing.min(BASELINE_MAX)
    }
}

/// Calls that end within this time are one piece of evidence.
pub(super) const HALF_SECOND: Duration = Duration::from_millis(500);

/// Lost calls per thousand that are tolerated beyond the baseline.
const TOLERATED: i32 = 50;

/// A young baseline soon learns a partial outage, so no more than this many failures per thousand count as usual.
const BASELINE_MAX: i32 = 50;

/// This many served calls in a row end the losses. At a loss of one call in ten, that happens by chance once in 200
/// times.
const RECOVERED_AFTER: u64 = 50;

/// At a higher loss rate, the losses end after so many served calls that this many of them would have been lost.
const MISSED_LOSSES: u64 = 8;
