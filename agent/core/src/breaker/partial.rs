//! Failures do not trip a service that keeps serving other calls.
//!
//! A trip would lose the calls that succeed, and the reserve already keeps slow failures from taking all workers. So while
//! the [successes continue](super::traffic), the default thresholds start [degraded mode](super::degraded) instead of a
//! trip. Failures that concern every operation still trip. Those are a run of refused connections, unless the service has
//! already been seen to work in part, and slow failures beside successes that are nearly as slow, as in an overload.
//!
//! The failures of an instance behind a proxy are not tolerated while its siblings are healthy, because those can take its
//! calls. Conditions that a policy adds always apply.

use std::time::Duration;

use super::Breaker;
use super::state::StateKind;
use super::traffic::{SILENCE, SILENCE_MAX, Traffic};
use crate::calls::counts::Sample;
use crate::reason::{Deferral, Reason};
use crate::recovery::ramp::Ramp;
use crate::time::MonoTime;

/// A period in which failures would have tripped this breaker or the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PartialFailure {
    since: MonoTime,
    latest: MonoTime,
    /// Whether probes or the first calls of a ramp have failed too.
    is_without_load: bool,
}

impl Breaker {
    /// Whether this host's failures are no reason for a trip.
    pub fn tolerates_failures(&self, now: MonoTime) -> bool {
        self.is_served(now) && !self.traffic.fails_severely() || self.blames_children(now)
    }

    /// Whether failures are tolerated, and calls have still succeeded since the trip was withheld.
    pub fn works_in_part(&self, now: MonoTime) -> bool {
        (self.has_outlasted_trip(now) || self.retry_after.concerns_others(now)) && self.tolerates_failures(now)
    }

    /// The longest pause between two successes that chance explains. An unknown rate counts as a low one.
    pub fn success_gap(&self) -> Duration {
        self.traffic.success_gap().unwrap_or(SILENCE_MAX)
    }

    /// Records that a trip was withheld, and starts degraded mode if the service's own calls fail. A parent leaves that
    /// to its children, or one failing child would stop the retries of all.
    pub fn withhold_trip(&mut self, now: MonoTime) {
        if !self.is_served(now) {
            return;
        }
        let partial = self.partial(now).unwrap_or(PartialFailure { since: now, ..PartialFailure::default() });
        self.partial = Some(PartialFailure { latest: now, ..partial });
        if self.failures.are_direct() {
            self.degrade(now);
        }
    }

    /// Whether the successes outweigh this reason for a trip. The window may have many more calls than the latest ones.
    pub(super) fn outweighs(&self, now: MonoTime, reason: &Reason) -> bool {
        match reason {
            Reason::ConsecutiveFailures { .. } | Reason::Unusual { .. } => self.tolerates_failures(now),
            _ => {
                self.is_served(now) && !(self.failures.are_slow() && self.traffic.fails_severely())
                    || self.blames_children(now)
            }
        }
    }

    /// Why a trip that was withheld is now due, if one was.
    pub(super) fn end_of_tolerance(&self, now: MonoTime) -> Option<Deferral> {
        self.partial(now)?;
        let is_severe = self.traffic.fails_severely() || self.failures.are_slow();
        self.traffic.silence(now).or(is_severe.then_some(Deferral::Severity))
    }

    /// Whether quick failures say nothing about the load that a ramp allows.
    pub(super) fn fails_without_load(&self, now: MonoTime) -> bool {
        self.partial(now).is_some_and(|partial| partial.is_without_load)
    }

    /// Whether failed probes may mean that only a part of the service is broken. After a proven quota, they do not.
    pub(super) fn may_work_in_part(&self) -> bool {
        self.may_degrade() && !self.failures.are_slow() && self.quota_share.is_none()
    }

    /// Resumes the tracking of traffic after a trip, with what the probes have shown.
    pub(super) fn resume_traffic(&mut self, now: MonoTime, are_probes_mixed: bool) {
        let is_partial = are_probes_mixed && self.may_work_in_part();
        self.traffic.resume(now, is_partial);
        self.partial = None;
        if is_partial {
            self.note_failure_without_load(now);
        }
    }

    pub(super) fn note_failure_without_load(&mut self, now: MonoTime) {
        self.partial = Some(PartialFailure { since: self.tripped_at(), latest: now, is_without_load: true });
    }

    /// Records a call that is not a probe.
    #[inline]
    pub(super) fn note_call(&mut self, now: MonoTime, sample: Sample) {
        let took = sample.duration().unwrap_or_default();
        self.traffic.record_call(now, took);
        if sample.is_failure() {
            let is_slow = self.is_slow(sample);
            let is_severe =
                is_slow && self.was_queued(now, sample) || sample.is_unconnected() && !self.has_outlasted_trip(now);
            self.traffic.record_failure(now, took, is_severe);
            self.failures.record(sample, is_slow);
        } else {
            self.traffic.success_took = sample.duration().or(self.traffic.success_took);
            self.traffic.record_successes(now, sample.calls());
        }
        if sample.lineage[0] != 0 {
            self.children.get_or_insert_default().record(now, sample.lineage[0], sample.is_failure());
        }
        self.measure(now, sample);
    }

    /// Whether a slow failure has probably waited in a queue that delays all calls.
    fn was_queued(&self, now: MonoTime, failure: Sample) -> bool {
        let Some(success_took) = self.traffic.success_took else { return true };
        // Calls that ended while the agent was away come without their durations.
        let Some(took) = failure.duration() else { return false };
        // A ramp adds load, so a success from before this call began says nothing about its queue.
        let is_outdated = self.ramp().is_some_and(Ramp::follows_trip) && now.since(self.traffic.succeeded_at) > took;
        is_outdated || success_took * QUEUED_PART > took
    }

    pub(crate) fn forget_steady_traffic(&mut self) {
        self.traffic = Traffic::default();
    }

    /// Records an ignored answer, such as a 404. Its caller was served too.
    pub(super) fn note_answer(&mut self, now: MonoTime) {
        self.traffic.record_call(now, Duration::ZERO);
        self.traffic.record_successes(now, 1);
    }

    /// Whether steady successes may withhold a trip. A threshold that the user has configured takes precedence, even
    /// with `degraded_mode: on`. So does `deploy_failures`.
    fn is_served(&self, now: MonoTime) -> bool {
        let is_deployed = self.policy.detection.is_some() && self.deployed(now).is_some();
        let is_allowed = self.policy.tolerates_before_trip() && !is_deployed || self.fails_without_load(now);
        is_allowed && self.counts_calls() && self.traffic.is_served(now) && self.may_degrade()
    }

    fn blames_children(&self, now: MonoTime) -> bool {
        let are_confined = self.children.as_ref().is_some_and(|children| children.confine_failures(now));
        let is_allowed = self.policy.tolerates_before_trip() && self.traffic.has_lasted();
        are_confined && is_allowed && self.counts_calls() && !self.failures.are_direct()
    }

    fn counts_calls(&self) -> bool {
        matches!(self.state.kind(), StateKind::Closed | StateKind::Ramping | StateKind::MetricsOnly)
    }

    fn has_outlasted_trip(&self, now: MonoTime) -> bool {
        self.partial(now).is_some_and(|partial| self.traffic.succeeded_at >= partial.since + IN_FLIGHT)
    }

    fn partial(&self, now: MonoTime) -> Option<PartialFailure> {
        self.partial.filter(|partial| now.since(partial.latest) < SILENCE)
    }
}

/// Successes that take a third as long as the slow failures have probably waited in the same queue.
const QUEUED_PART: u32 = 3;

/// A success this soon after the failures began was probably in flight before them.
pub(super) const IN_FLIGHT: Duration = Duration::from_millis(100);
