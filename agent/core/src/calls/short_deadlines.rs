//! Detects that a service has callers whose deadlines are too short for any answer.
//!
//! A connect timeout also ends calls early, but then no other call succeeds. Once early timeouts have continued while
//! other calls succeeded, they are known to come from the callers. They are then disregarded in an outage too, where
//! they would fail most probes of a service that has recovered.
//!
//! A timeout is *early* if the call has waited for less than half of the median latency. It always counts against the
//! weight of its instance, because it may be a limit on connecting. It also counts against a service that has had fewer
//! than three answers, or if such timeouts begin during an outage.

use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShortDeadlines {
    /// The first and the latest of the excused timeouts since they last paused.
    period: Option<(MonoTime, MonoTime)>,
    /// The latest failure of another kind.
    failed_at: MonoTime,
}

impl ShortDeadlines {
    pub fn record_excused(&mut self, now: MonoTime) {
        self.period = Some((self.since(now).unwrap_or(now), now));
    }

    pub fn record_other_failure(&mut self, now: MonoTime) {
        self.failed_at = now;
    }

    /// Whether early timeouts have continued alongside successes, and other calls still show the state of the service.
    pub fn are_known(&self, now: MonoTime, succeeded_at: MonoTime) -> bool {
        self.since(now).is_some_and(|since| succeeded_at > since + BESIDE_MIN)
            && now.since(succeeded_at.max(self.failed_at)) < PAUSE_MAX
    }

    fn since(&self, now: MonoTime) -> Option<MonoTime> {
        self.period.filter(|(_, latest)| now.since(*latest) < PAUSE_MAX).map(|(first, _)| first)
    }
}

/// A success must come this long after the first early timeout. An earlier one may have had its connection before the
/// timeouts began, or may have been reported late.
const BESIDE_MIN: Duration = Duration::from_secs(2);

/// Twice the first wait for a probe.
const PAUSE_MAX: Duration = Duration::from_secs(60);
