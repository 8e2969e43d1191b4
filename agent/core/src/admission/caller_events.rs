//! Distinguishes the service's failures from events that the caller has caused: an exhausted connection pool, an exit,
//! a short deadline or an abandoned call. Such an event is excused only while the service answers other calls.

use std::time::Duration;

use crate::breaker::state::StateKind;
use crate::outcome::{Call, Cause, Kind, Outcome};
use crate::services::{Path, Service, Services, SlotId};
use crate::time::MonoTime;

impl Service {
    /// Whether a call found its own pool exhausted, although the service has been returning connections to it.
    #[cold]
    pub(super) fn is_excused_pool_timeout(&self, now: MonoTime, call: &Call) -> bool {
        let waited = call.duration.unwrap_or_default().clamp(ANSWER_GAP_MIN, ANSWER_GAP_MAX);
        self.breaker.switches.pool_timeouts
            && call.kind.as_ref().is_some_and(Kind::is_pool_timeout)
            && self.answer_times.has_succeeded_within(now, waited + self.longest_usual_call())
    }

    /// Whether an abandoned call may have been one of the service's usual long calls, such as an export.
    fn is_usual_wait(&self, now: MonoTime, waited: Duration) -> bool {
        waited <= self.longest_usual_call() && self.is_answering(now, waited)
    }

    /// Whether a caller has exited for reasons of its own: it kept getting answers after its unfinished call `began`.
    pub(super) fn excuses_exit(&self, now: MonoTime, began: MonoTime, caller_succeeded_at: Option<MonoTime>) -> bool {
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

impl Services {
    /// Whether a call timed out far sooner than the service usually answers, as when it inherits a deadline that has
    /// nearly passed. A short connect timeout looks the same. So the timeout counts as a failure once the service's
    /// successes have stopped, unless its callers are [known](crate::calls::short_deadlines) to have such deadlines.
    #[cold]
    pub(super) fn is_premature_timeout(&self, now: MonoTime, called: &Service, call: &Call) -> bool {
        let success_gap = called.breaker.success_gap().max(ANSWER_GAP_MIN);
        called.breaker.switches.impatience
            && self.is_short_timeout(called, call)
            && (called.answer_times.has_succeeded_within(now, success_gap)
                || called.answer_times.has_short_deadlines(now))
    }

    /// Updates the service's record of short deadlines with an unsuccessful call, after discounts were applied to it.
    #[cold]
    pub(crate) fn follow_short_deadlines(&mut self, now: MonoTime, slot: SlotId, call: &Call) {
        let is_short = call.outcome == Outcome::Timeout && self.is_short_timeout(self.at(slot), call);
        let short_deadlines = &mut self.at_mut(slot).answer_times.short_deadlines;
        match call.outcome {
            Outcome::Cancelled if call.kind.as_ref().is_some_and(|kind| kind.cause() == Cause::TIMEOUT) => {
                short_deadlines.record_excused(now);
            }
            Outcome::Timeout if is_short => {}
            Outcome::Timeout | Outcome::Failure | Outcome::Throttled => short_deadlines.record_other_failure(now),
            Outcome::Success | Outcome::Ignored | Outcome::Cancelled | Outcome::Abandoned => {}
        }
    }

    fn is_short_timeout(&self, called: &Service, call: &Call) -> bool {
        // Use the lower of the baseline's median and the recent one. Otherwise a slowdown would excuse the timeouts
        // that it causes, and a slow start would excuse those of a service that is fast now.
        let medians = [self.usual_latency(called).map(|usual| usual.median), called.answer_times.median()];
        let (Some(waited), Some(median)) = (call.duration, medians.into_iter().flatten().min()) else { return false };
        median >= MEDIAN_MIN
            && waited < median / 2
            && called.breaker.policy().timeout.is_none_or(|timeout| waited < timeout)
    }
}

impl Path {
    /// Classifies an abandoned call as timed out or cancelled.
    #[cold]
    pub(super) fn abandoned_after(self, services: &Services, now: MonoTime, waited: Duration) -> Outcome {
        let (called, levels) = (services.at(self.slots()[0]), || self.slots().iter().map(|slot| services.at(*slot)));
        let is_in_run = called.breaker.switches.abandoned_runs
            && called.answer_times.is_unusual(waited)
            && levels().any(|level| level.answer_times.abandonments.show_hang(now, waited));
        let is_in_silence = called.breaker.switches.abandoned_silence
            && called.answer_times.exceeds_usual(waited)
            && levels().any(|level| level.answer_times.silence.shows_hang(now.before(waited)));
        if levels().any(|level| level.answer_times.is_burst(now, waited)) {
            Outcome::Cancelled
        } else if is_in_run || is_in_silence || self.is_hung_probe(services, now, waited) {
            Outcome::Timeout
        } else if called.is_usual_wait(now, waited) {
            Outcome::Cancelled
        } else if levels().all(|level| level.state() == StateKind::Closed) {
            called.answer_times.given_up_alone_after(waited)
        } else {
            called.answer_times.given_up_after(waited)
        }
    }

    /// Records abandoned calls in each level's two [hang detectors](crate::calls::abandonments), if they waited long
    /// enough for that detector. `out` is their time in flight, which is used if they have no duration.
    #[inline]
    pub fn record_abandoned(self, services: &mut Services, now: MonoTime, call: &Call, out: Duration, calls: u32) {
        let (waited, usual) = (call.duration.unwrap_or(out), &services.at(self.slots()[0]).answer_times);
        if call.outcome != Outcome::Abandoned {
            return;
        }
        let (exceeds_usual, is_unusual) = (usual.exceeds_usual(waited), usual.is_unusual(waited));
        for slot in self.slots() {
            let times = &mut services.at_mut(*slot).answer_times;
            if exceeds_usual {
                times.silence.record(now.before(waited), calls);
            }
            if is_unusual {
                times.abandonments.record(now.before(waited), calls);
            }
        }
    }

    #[cold]
    fn is_hung_probe(self, services: &Services, now: MonoTime, waited: Duration) -> bool {
        let mut levels = self.slots().iter().map(|slot| services.at(*slot));
        levels.any(|level| level.state() == StateKind::HalfOpen && level.breaker.tripped_at() <= now.before(waited))
            && services.at(self.slots()[0]).answer_times.is_hung_probe(now, waited)
    }
}

/// The bounds of the time within which another call must have succeeded.
const ANSWER_GAP_MIN: Duration = Duration::from_secs(1);
const ANSWER_GAP_MAX: Duration = Duration::from_secs(5);

/// Shorter latencies are not compared, because scheduling alone can halve or double them.
const MEDIAN_MIN: Duration = Duration::from_millis(5);

/// Clients report a success within this time.
const REPORT_DELAY: Duration = Duration::from_millis(250);
