//! How a ramp differs if it begins in an overload, without a trip: it starts near the capacity, behind a queue.

use std::time::Duration;

use super::{CallEnd, Drain, OverloadEntry, QuotaTest, Ramp, RampStart};
use crate::reason::Overload;
use crate::time::MonoTime;

impl Ramp {
    pub fn begin_overloaded(now: MonoTime, start: RampStart, entry: OverloadEntry) -> Self {
        let drain = (start.guards.drain && !entry.drain.is_zero()).then(|| Drain::new(now));
        let quota_test = if let Overload::Throttled { share } = entry.cause {
            start.guards.quota_test.then(|| QuotaTest::after_cut(now, share, entry.throttled_for))
        } else {
            None
        };
        Self { overload: Some(entry), quota_test, drain, is_climbing: false, ..Self::begin(now, start) }
    }

    pub fn follows_trip(&self) -> bool {
        self.overload.is_none()
    }

    /// Whether it began without a trip, and still holds calls back.
    pub fn is_overloaded(&self) -> bool {
        self.overload.is_some() && (self.drain.is_some() || self.holds_back())
    }

    /// Whether the service answers excess calls by throttling them.
    pub fn is_throttled(&self) -> bool {
        self.is_throttled || self.began_throttled()
    }

    pub(super) fn began_throttled(&self) -> bool {
        self.overload.is_some_and(|entry| matches!(entry.cause, Overload::Throttled { .. }))
    }

    /// Keeps the target latency below that at which calls are overdue, where the baseline allows it.
    pub(super) fn assumed_timeout(&self) -> Option<Duration> {
        Some(self.overload?.timeout?.max(self.unloaded.time() * 2))
    }

    /// The shortest stage. With slow calls, a change takes longer to show in the delay.
    pub(super) fn dwell(&self) -> Duration {
        self.start
            .dwell
            .max(self.overload.map_or(Duration::ZERO, |_| self.unloaded.newest.min(self.unloaded.time()) * 2))
    }

    /// Ends a call that waited behind the old queue. Returns whether its outcome counts: the queue explains a late failure.
    pub(super) fn end_queued(&mut self, now: MonoTime, took: Duration, met: CallEnd) -> bool {
        let Some(entry) = self.overload else { return true };
        if met == CallEnd::Success && took >= self.start.hits.faster_than {
            self.unloaded.took(took, false);
            if self.drain.take_if(|drain| drain.is_ended_by(now, took, &entry)).is_some() {
                (self.drained_at, self.decided) = (now, now);
            }
        }
        met != CallEnd::Failure || took <= entry.baseline
    }

    /// Ends a drain that has lasted too long. Returns whether one continues.
    pub(super) fn is_draining(&mut self, now: MonoTime) -> bool {
        if self.drain.take_if(|drain| self.overload.is_none_or(|entry| drain.has_expired(now, &entry))).is_some() {
            (self.drained_at, self.decided) = (now, now);
        }
        self.drain.is_some()
    }
}
