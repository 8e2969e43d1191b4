//! What the latest sixteen failures say about a service and its callers: whether they are slow, and after how long
//! callers give up.

use std::time::Duration;

use crate::calls::answer_times::{SLOW_FAILURE_MIN, STALE};
use crate::calls::counts::Sample;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LatestFailures {
    known: u32,
    /// A bit for each failure, set if it kept its caller waiting. The lowest bit is the latest failure.
    slow: u16,
    /// Like `slow`, but set for a timeout whose duration is known.
    timeouts: u16,
    /// Like `slow`, but set for a call to the service itself rather than to a child.
    direct: u16,
    /// Whether the latest failure did not reach the service, as with a refused connection.
    pub(super) was_refused: bool,
    /// The longest duration of a timeout since `timeouts` was last empty.
    longest: Duration,
}

impl LatestFailures {
    pub(super) fn record(&mut self, sample: Sample, is_slow: bool) {
        let timeout = sample.duration().filter(|_| sample.is_timeout());
        let longest = if self.timeouts == 0 { Duration::ZERO } else { self.longest };
        *self = Self {
            known: (self.known + 1).min(u16::BITS),
            slow: self.slow << 1 | u16::from(is_slow),
            timeouts: self.timeouts << 1 | u16::from(timeout.is_some()),
            direct: self.direct << 1 | u16::from(sample.lineage[0] == 0),
            was_refused: sample.is_unconnected(),
            longest: longest.max(timeout.unwrap_or_default()),
        };
    }

    /// Whether three fifths were slow: ten of sixteen, so a service that begins to hang trips after ten failures.
    pub(super) fn are_slow(self) -> bool {
        self.known > 0 && 5 * self.slow.count_ones() >= 3 * self.known
    }

    pub(super) fn is_latest_quick(self) -> bool {
        self.known > 0 && self.slow & 1 == 0
    }

    pub(super) fn is_latest_slow(self) -> bool {
        self.slow & 1 == 1
    }

    /// Whether most failures were calls to the service itself rather than to its children.
    pub(super) fn are_direct(self) -> bool {
        2 * self.direct.count_ones() > self.known
    }

    /// Returns the callers' timeout, if timeouts are more than outliers among the failures.
    pub(super) fn timeout(self) -> Option<Duration> {
        (self.timeouts != 0 && 5 * self.timeouts.count_ones() >= self.known).then_some(self.longest)
    }
}

/// Whether a failure kept its caller waiting. `latency` is the usual median, or zero.
pub(super) fn is_slow(sample: Sample, latency: Duration) -> bool {
    let limit = if latency.is_zero() { SLOW_IF_UNKNOWN } else { (latency * 3).max(SLOW_FAILURE_MIN) };
    // The timeout of a long call may hold its worker no longer than some successes do.
    sample.duration().map_or(sample.is_timeout(), |took| took > limit || sample.is_timeout() && took < STALE)
}

/// A failure is slow if it takes three times the latency before the trip, or this long if that is unknown.
const SLOW_IF_UNKNOWN: Duration = Duration::from_secs(2);
