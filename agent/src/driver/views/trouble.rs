//! Describes what is wrong with a service on this host. No call depends on it.

use std::time::Duration;

use breaker_client::summary::drill_faults;

use super::ReportClock;
use crate::core::breaker::state::StateKind;
use crate::core::outage::{Incident, OutageFailures};
use crate::core::reason::{Overload, Reason};
use crate::core::services::{Service, SlotId};
use crate::core::time::{Moment, MonoTime};
use crate::driver::Driver;
use crate::driver::convert::encoding::millis;
use crate::driver::convert::{answers, drills, outages};
use crate::history::host_report::{
    BUCKET_MS, BUCKETS, Buckets, Condition, Recovered, Timestamp, Trouble, is_failing, is_significant,
};
use crate::history::incidents::Origin;

impl Driver {
    pub(super) fn trouble(&self, clock: ReportClock, slot: SlotId) -> Option<Trouble> {
        let (now, view) = (clock.now, self.engine.services().at(slot));
        let incident = self.ongoing_incident(view);
        let failures = self.failures.of_outage(view);
        let (condition, since) = self.condition(clock, slot, failures.as_ref())?;
        // Failures of an earlier outage are not the cause of this one.
        let failures = failures.filter(|failures| millis(now.since(failures.last)) <= since.ago_ms + RECENT_MS);
        let kinds = failures.iter().flat_map(|failures| &failures.kinds).take(KINDS_MAX);
        let dependency = self.warnings.cause(now, view.name.as_str()).map(str::to_owned);
        let last_failure = failures.as_ref().map(|failures| failures.last);
        let last_attempt = view.last_asked.max(view.check_failed).max(last_failure).unwrap_or_default();
        // A service that nobody called during its override has no incident.
        let expiry = view.breaker.reason().filter(|reason| matches!(reason, Reason::OverrideExpired));
        let trigger = incident.and_then(|incident| incident.trigger.clone()).map(outages::origin);
        // An overload that has turned into a trip is no longer a limit.
        let trigger = trigger.filter(|origin| !origin.is_limit());
        Some(Trouble {
            condition,
            since,
            origin: answers::limit(view).as_ref().map(Origin::of).or(trigger).or(expiry.map(Origin::of)),
            failures: kinds.map(|(kind, calls)| ((*kind).to_owned(), *calls)).collect(),
            dependency: incident.and_then(|incident| incident.first_cause.clone()).or(dependency),
            recovery: answers::recovery(now, view),
            last_failure_ms: last_failure.map(|last| millis(now.since(last))),
            idle_ms: millis(now.since(last_attempt.max(view.breaker.tripped_at()))),
            unenforced: incident.map_or(0, |incident| incident.unenforced),
            undetected_ms: 0,
        })
    }

    /// The service's last incident, if it has ended recently.
    pub(super) fn recovered(&self, clock: ReportClock, view: &Service) -> Option<Recovered> {
        let incident = self.ledger.latest(&view.name)?;
        let began = clock.stamp(incident.at);
        let ended = clock.ago(began.ago_ms.saturating_sub(millis(incident.lasted?)));
        let origin = || incident.trigger.clone().map(outages::origin);
        (ended.ago_ms < RECOVERED_FOR_MS).then(|| Recovered {
            began_ms: began.unix_ms,
            ended,
            origin: origin(),
            undetected_ms: 0,
        })
    }

    fn ongoing_incident(&self, view: &Service) -> Option<&Incident> {
        self.ledger.latest(&view.name).filter(|incident| incident.lasted.is_none())
    }

    /// When the breaker tripped. Probes and the ramp do not change that.
    fn tripped_at(&self, clock: ReportClock, view: &Service) -> Timestamp {
        let left_closed = || Moment::before(view.breaker.tripped_at(), Duration::ZERO);
        clock.stamp(self.ongoing_incident(view).map_or_else(left_closed, |incident| incident.at))
    }

    fn condition(
        &self,
        clock: ReportClock,
        slot: SlotId,
        failures: Option<&OutageFailures<'_>>,
    ) -> Option<(Condition, Timestamp)> {
        let (now, view) = (clock.now, self.engine.services().at(slot));
        if let Some(reason) = answers::limit(view) {
            let condition = match reason {
                Reason::Overloaded(Overload::Throttled { .. }) => Condition::Tolerated,
                Reason::Overloaded(_) => Condition::Slow,
                _ => Condition::Hanging(view.backlogs.overdue()),
            };
            let since = clock.stamp_of(view.backlogs.limited_since().unwrap_or(view.breaker.since()));
            return self.open_ancestor(clock, slot).or_else(|| self.drill(clock, view)).or(Some((condition, since)));
        }
        // A rarely called service is still failing as long as its last call has failed.
        let recent_ms = if view.breaker.streak().failures > 0 { BUCKETS as u64 * BUCKET_MS } else { RECENT_MS };
        let failures = failures.filter(|failures| millis(now.since(failures.last)) < recent_ms);
        let failing_since = failures.map(|failures| clock.stamp_of(failures.first));
        let failing = || {
            failing_since.filter(|_| is_failing(self.latest_calls(now, slot))).map(|since| (Condition::Failing, since))
        };
        let overridden = view.breaker.state().local_override().map(|local_override| {
            (Condition::Overridden(Some(answers::operator(now, local_override))), clock.stamp_of(view.breaker.since()))
        });
        let tripped = |condition| Some((condition, self.tripped_at(clock, view)));
        match (view.state(), failing_since) {
            (StateKind::ForcedOpen, _) => overridden,
            (StateKind::Disabled | StateKind::MetricsOnly, _) => {
                failing().filter(|_| is_significant(self.latest_calls(now, slot))).or(overridden)
            }
            (StateKind::Open | StateKind::HalfOpen, _) => self.open_ancestor(clock, slot).or(tripped(Condition::Open)),
            (_, Some(since)) if view.breaker.degradation(now).is_some() => Some((Condition::Tolerated, since)),
            (StateKind::Ramping, _) => tripped(Condition::Ramping),
            (StateKind::Closed, _) => self
                .open_ancestor(clock, slot)
                .or_else(|| self.drill(clock, view))
                .or_else(failing)
                .or_else(|| self.hang(clock, slot))
                .or_else(|| self.saturation(clock, slot))
                .or_else(|| self.slowness(clock, slot)),
        }
    }

    /// A service's latest calls, and those of them that failed. That is the breaker's window, or if that has too few,
    /// as many buckets as it takes.
    pub(super) fn latest_calls(&self, now: MonoTime, slot: SlotId) -> (u64, u64) {
        let view = self.engine.services().at(slot);
        let window = *view.breaker.tally(now).counts();
        if window.total >= SAMPLE || self.failures.of_outage(view).is_none() {
            return (window.total, window.failed);
        }
        let (buckets, mut sample) = (self.buckets_of_state(now, slot), (0, 0));
        for index in 0..buckets.succeeded.len().max(buckets.failed.len()) {
            let [succeeded, failed] =
                [&buckets.succeeded, &buckets.failed].map(|of| of.get(index).copied().unwrap_or(0));
            if sample.0 < SAMPLE {
                sample = (sample.0 + succeeded + failed, sample.1 + failed);
            }
        }
        sample.max((window.total, window.failed))
    }

    /// The buckets that began after the breaker's last transition. Earlier ones may hold the calls of an outage.
    fn buckets_of_state(&self, now: MonoTime, slot: SlotId) -> Buckets {
        let breaker = &self.engine.services().at(slot).breaker;
        let in_state = if breaker.reason().is_some() { now.since(breaker.since()) } else { Duration::MAX };
        let finished = in_state.checked_sub(self.activity.elapsed(now)).map(|time| millis(time) / BUCKET_MS);
        let length = finished.map_or(0, |finished| finished.min(BUCKETS as u64) as usize + 1);
        self.activity.buckets(self.engine.services(), slot, length)
    }

    fn open_ancestor(&self, clock: ReportClock, slot: SlotId) -> Option<(Condition, Timestamp)> {
        let services = self.engine.services();
        let path = services.path(slot);
        let mut ancestors = path.slots()[1..].iter().map(|slot| services.at(*slot));
        let open = ancestors
            .find(|view| matches!(view.state(), StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen))?;
        Some((Condition::AncestorOpen(open.name.to_string()), self.tripped_at(clock, open)))
    }

    fn drill(&self, clock: ReportClock, view: &Service) -> Option<(Condition, Timestamp)> {
        let drill =
            self.drills.current().filter(|drill| drill.plan.service == view.name && drill.asks(view.name.as_str()))?;
        let report = drills::report(clock.now, self.drills.summaries(clock.now).next()?);
        Some((Condition::Drill(drill_faults(&report)), clock.stamp_of(drill.began)))
    }

    fn hang(&self, clock: ReportClock, slot: SlotId) -> Option<(Condition, Timestamp)> {
        let (since, calls) = self.activity.symptoms(self.engine.services(), slot)?.hanging(clock.now)?;
        let current = self.activity.buckets(self.engine.services(), slot, 1);
        (current.succeeded.is_empty() && current.failed.is_empty())
            .then(|| (Condition::Hanging(calls), clock.stamp_of(since)))
    }

    /// Slowness from before the breaker closed is left over from the outage.
    fn slowness(&self, clock: ReportClock, slot: SlotId) -> Option<(Condition, Timestamp)> {
        let view = self.engine.services().at(slot);
        let is_current = |since: &MonoTime| view.breaker.reason().is_none() || *since >= view.breaker.since();
        let warning = self.warnings.warning(clock.now, view.name.as_str()).filter(|warning| !warning.failing);
        let warned = warning.filter(|of| of.exceeded.is_some() || is_current(&of.since)).map(|warning| warning.since);
        let slowed = self.activity.symptoms(self.engine.services(), slot).and_then(|of| of.slow_since(clock.now));
        warned.or(slowed.filter(is_current)).map(|since| (Condition::Slow, clock.stamp_of(since)))
    }

    /// `max_concurrent` counts once it rejects a tenth of the calls. It began with the run of buckets with rejections.
    fn saturation(&self, clock: ReportClock, slot: SlotId) -> Option<(Condition, Timestamp)> {
        self.engine.services().at(slot).breaker.policy().max_concurrent?;
        let (buckets, elapsed_ms) = (self.buckets_of_state(clock.now, slot), millis(self.activity.elapsed(clock.now)));
        let recent = |calls: &[u64]| calls.iter().take(2).sum::<u64>();
        let rejected = recent(&buckets.rejected);
        let run = buckets.rejected.iter().skip(1).take_while(|rejected| **rejected > 0).count() as u64;
        is_failing((recent(&buckets.succeeded) + recent(&buckets.failed) + rejected, rejected))
            .then(|| (Condition::Saturated, clock.ago(elapsed_ms + run * BUCKET_MS)))
    }
}

/// How old a failure may be and still describe the present.
const RECENT_MS: u64 = 60_000;

/// How long a healthy service is listed with its last incident: long enough for someone who was paged to look.
const RECOVERED_FOR_MS: u64 = 15 * 60_000;

/// The fewest calls that describe a service.
const SAMPLE: u64 = 10;

const KINDS_MAX: usize = 3;
