//! Decides which rejections count as avoided failures. All amounts are in millionths of a call.
//!
//! The service may have recovered since its last failure. So a rejection counts only once a call that began after it
//! has failed. This leaves out the rejections in the last seconds of a hang, because calls that begin then are
//! answered.

use std::collections::VecDeque;
use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub(super) struct UnconfirmedRejections {
    /// The unconfirmed amounts, each with the time by which it was rejected. Oldest first.
    pending: VecDeque<(MonoTime, u64)>,
    /// The known failures at the latest rejection.
    failures: u64,
}

impl UnconfirmedRejections {
    /// Adds rejections. Returns the earlier ones that new `failures` have confirmed, each of which `took` this long.
    pub(super) fn record(&mut self, now: MonoTime, ppm: u64, failures: u64, took: Duration) -> u64 {
        let has_failed = failures > std::mem::replace(&mut self.failures, failures);
        let confirmed = if has_failed { self.pending.partition_point(|(by, _)| *by + took <= now) } else { 0 };
        let confirmed = self.pending.drain(..confirmed).fold(0, |sum: u64, (_, ppm)| sum.saturating_add(ppm));
        let is_full = self.pending.len() == ENTRIES_MAX;
        match self.pending.back_mut() {
            _ if ppm == 0 => {}
            Some((by, sum)) if now <= *by => *sum = sum.saturating_add(ppm),
            _ => {
                if is_full && let Some((_, oldest)) = self.pending.pop_front() {
                    self.pending[0].1 = self.pending[0].1.saturating_add(oldest);
                }
                self.pending.push_back((now + took / 6, ppm));
            }
        }
        confirmed
    }

    /// Forgets the rejections, if the latest was before `time`.
    pub(super) fn discard_if_before(&mut self, time: MonoTime) {
        if self.pending.back().is_some_and(|(by, _)| *by < time) {
            self.discard();
        }
    }

    pub(super) fn discard(&mut self) {
        self.pending = VecDeque::new();
    }
}

const ENTRIES_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    /// The avoided failures of ten rejections a second, for 30 s.
    fn avoided(failures_at: impl Fn(u64) -> u64, took: Duration) -> u64 {
        let mut rejections = UnconfirmedRejections::default();
        (0..300).map(|tenth| rejections.record(MonoTime::from_millis(tenth * 100), 1, failures_at(tenth), took)).sum()
    }

    #[test]
    fn only_rejections_before_the_start_of_a_failed_call_count() {
        assert_eq!(avoided(|_| 0, Duration::ZERO), 0);
        assert_eq!(avoided(|tenth| tenth / 200, Duration::ZERO), 200);
        assert!((140..=150).contains(&avoided(|tenth| tenth.min(200), Duration::from_secs(5))));
    }
}
