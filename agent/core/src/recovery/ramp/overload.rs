//! How a ramp differs if it begins in an overload, without a trip: it starts near the capacity, behind a queue.

use std::time::Duration;

use super::{CallEnd, Drain, OverloadEntry, QUIET_STAGES, QuotaTest, Ramp, RampStart, Unloaded};
use crate::baseline::{Hits, UsualLatency};
use crate::reason::Overload;
use crate::time::MonoTime;

impl Ramp {
    pub fn begin_overloaded(now: MonoTime, start: RampStart, entry: OverloadEntry) -> Self {
        let drain = (start.switches.drain && !entry.drain.is_zero()).then(|| Drain::new(now));
        let quota_test = if let Overload::Throttled { share } = entry.cause {
            start.switches.quota_test.then(|| QuotaTest::after_cut(now, share, entry.throttled_for))
        } else {
            None
        };
        let unloaded = Unloaded::of(&start).at_first(entry.baseline);
        Self { overload: Some(entry), quota_test, drain, is_climbing: false, unloaded, ..Self::begin(now, start) }
    }

    /// Begins a ramp after the previous ramp's queue has outgrown this `timeout`. The probes' latency cannot be trusted
    /// then, so the drain measures it. A usual latency near the timeout is discarded too, if it `is_doubtful`. Any
    /// other usual latency must be kept: without it, the cache hits of a healthy service would make all its other calls
    /// look queued.
    pub fn begin_after_overload(now: MonoTime, start: RampStart, timeout: Duration, is_doubtful: bool) -> Self {
        let start = if is_doubtful && start.usual.p90 > timeout / 2 {
            RampStart { usual: UsualLatency::default(), hits: Hits::default(), ..start }
        } else {
            start
        };
        let (usual, baseline) = (start.usual.median, start.baseline.min(timeout / 8));
        let entry = OverloadEntry {
            cause: Overload::Queue { latency: timeout, usual },
            share: start.share,
            baseline,
            timeout: Some(timeout),
            usual,
            drain: timeout * 2,
            throttled_for: Duration::ZERO,
        };
        Self::begin_overloaded(now, RampStart { baseline, ..start }, entry)
    }

    pub(super) fn has_just_drained(&self) -> bool {
        self.drained_at > self.began && self.stage.number <= QUIET_STAGES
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

    /// Returns the longest timeout to assume for calls. It keeps the target latency below that at which calls are
    /// overdue, where the baseline allows it. A request makes several calls, so the tolerable latency is at most 0.4 s
    /// or twice the baseline. A recovering service may still be slow, and gets five times the baseline after a queue.
    pub(super) fn assumed_timeout(&self) -> Option<Duration> {
        let baseline = self.unloaded.time();
        let tolerating = |baselines: u32| (baseline * baselines * 5 / 2).max(Duration::from_secs(1));
        match self.overload {
            Some(OverloadEntry { timeout: Some(timeout), .. }) => Some(timeout.max(baseline * 2).min(tolerating(2))),
            _ => self.has_queued.then(|| tolerating(5)),
        }
    }

    /// The shortest stage. With slow calls, a change takes longer to show in the delay.
    pub(super) fn dwell(&self) -> Duration {
        self.start
            .dwell
            .max(self.overload.map_or(Duration::ZERO, |_| self.unloaded.newest.min(self.unloaded.time()) * 2))
    }

    /// Ends a call that waited behind the old queue. Returns whether its outcome counts: the queue explains a late
    /// failure.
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
