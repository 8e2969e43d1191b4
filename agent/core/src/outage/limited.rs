//! Estimates the failures that the limit on overdue calls prevents.
//!
//! A rejected call would have become overdue as often as the calls before it. Whether that ends in a failure is known
//! only when those time out.

use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LimitedCalls {
    /// The rejected calls that would have become overdue, in millionths.
    pending_ppm: u64,
    /// The service's timeouts at the latest rejection, and its time.
    timeouts: u64,
    at: MonoTime,
}

impl LimitedCalls {
    /// Records a rejection. Returns the earlier ones that new timeouts have confirmed, in millionths of a call.
    pub(super) fn record(&mut self, now: MonoTime, overdue_ppm: u64, timeouts: u64) -> u64 {
        let pending = if now.since(self.at) < GAP_MAX { self.pending_ppm } else { 0 };
        let confirmed = if timeouts > self.timeouts { pending } else { 0 };
        *self = Self { pending_ppm: (pending - confirmed).saturating_add(overdue_ppm), timeouts, at: now };
        confirmed
    }
}

/// Rejections that are further apart belong to different hangs.
const GAP_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_count_once_and_only_if_the_overdue_calls_time_out() {
        let mut limited = LimitedCalls::default();
        let confirmed = [(1, 0), (2, 0), (3, 5), (4, 5), (60, 6)]
            .map(|(second, timeouts)| limited.record(MonoTime::from_millis(second * 1_000), 10, timeouts));
        assert_eq!(confirmed, [0, 0, 20, 0, 0]);
    }
}
