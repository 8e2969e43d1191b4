//! Tells a caller's own events from the service's failures. Each is excused only while the service answers other calls.

use std::time::Duration;

use super::Service;
use crate::breaker::state::StateKind;
use crate::outcome::{Call, Kind};
use crate::time::MonoTime;

impl Service {
    /// Whether a call found its own pool exhausted, although the service has been returning connections to it.
    #[cold]
    pub(super) fn is_excused_pool_timeout(&self, now: MonoTime, call: &Call) -> bool {
        let waited = call.duration.unwrap_or_default().clamp(ANSWER_GAP_MIN, ANSWER_GAP_MAX);
        call.kind.as_ref().is_some_and(Kind::is_pool_timeout)
            && self.answer_times.has_succeeded_within(now, waited + self.longest_usual_call())
    }

    /// Whether an abandoned call may have been one of the service's usual long calls, such as an export.
    pub(super) fn is_usual_wait(&self, now: MonoTime, waited: Duration) -> bool {
        waited <= self.longest_usual_call() && self.is_answering(now, waited)
    }

    /// Whether a caller has exited for reasons of its own: it kept getting answers after its unfinished call `began`.
    pub fn excuses_exit(&self, now: MonoTime, began: MonoTime, caller_succeeded_at: Option<MonoTime>) -> bool {
        caller_succeeded_at.is_some_and(|at| now.since(at) <= ANSWER_GAP_MIN && at >= began + REPORT_DELAY)
            && self.is_answering(now, ANSWER_GAP_MIN)
    }

    fn is_answering(&self, now: MonoTime, within: Duration) -> bool {
        self.state() == StateKind::Closed
            && self.backlog_reason().is_none()
            && self.answer_times.has_succeeded_within(now, within)
    }

    fn longest_usual_call(&self) -> Duration {
        self.backlogs.usual_latency().map_or(Duration::ZERO, |usual| usual.p99 * 3 / 2)
    }
}

/// The bounds of the time within which another call must have succeeded.
const ANSWER_GAP_MIN: Duration = Duration::from_secs(1);
const ANSWER_GAP_MAX: Duration = Duration::from_secs(5);

/// Clients report a success within this time.
const REPORT_DELAY: Duration = Duration::from_millis(250);
