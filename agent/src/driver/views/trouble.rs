//! Describes what is wrong with a service on this host. No call depends on it.

use std::time::Duration;

use breaker_client::summary::drill_faults;

use super::ReportClock;
use crate::core::breaker::state::StateKind;
use crate::core::outage::{Incident, OutageFailures};
use crate::core::services::{Service, SlotId};
use crate::core::time::Moment;
use crate::driver::Driver;
use crate::driver::convert::encoding::millis;
use crate::driver::convert::{answers, drills, outages};
use crate::history::host_report::{BUCKET_MS, BUCKETS, Condition, Recovered, Timestamp, Trouble, is_failing};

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
        Some(Trouble {
            condition,
            since,
            origin: incident.and_then(|incident| incident.trigger.clone()).map(outages::origin),
            failures: kinds.map(|(kind, calls)| ((*kind).to_owned(), *calls)).collect(),
            dependency: incident.and_then(|incident| incident.first_cause.clone()).or(dependency),
            recovery: answers::recovery(now, view),
            last_failure_ms: last_failure.map(|last| millis(now.since(last))),
            idle_ms: millis(now.since(last_attempt.max(view.breaker.away_since()))),
            unenforced: incident.map_or(0, |incident| incident.unenforced),
        })
    }

    /// The service's last incident, if it has ended recently.
    pub(super) fn recovered(&self, clock: ReportClock, view: &Service) -> Option<Recovered> {
        let incident = self.ledger.latest(&view.name)?;
        let began = clock.stamp(incident.at);
        let ended = clock.ago(began.ago_ms.saturating_sub(millis(incident.lasted?)));
        let origin = || incident.trigger.clone().map(outages::origin);
        (ended.ago_ms < RECOVERED_FOR_MS).then(|| Recovered { began_ms: began.unix_ms, ended, origin: origin() })
    }

    fn ongoing_incident(&self, view: &Service) -> Option<&Incident> {
        self.ledger.latest(&view.name).filter(|incident| incident.lasted.is_none())
    }

    /// When the breaker tripped. Probes and the ramp do not change that.
    fn tripped_at(&self, clock: ReportClock, view: &Service) -> Timestamp {
        let left_closed = || Moment::before(view.breaker.away_since(), Duration::ZERO);
        clock.stamp(self.ongoing_incident(view).map_or_else(left_closed, |incident| incident.at))
    }

    fn condition(
        &self,
        clock: ReportClock,
        slot: SlotId,
        failures: Option<&OutageFailures<'_>>,
    ) -> Option<(Condition, Timestamp)> {
        let (now, view) = (clock.now, self.engine.services().at(slot));
        if let Some(local_override) = view.breaker.state().local_override() {
            let operator = answers::operator(now, local_override);
            return Some((Condition::Overridden(Some(operator)), clock.stamp_of(view.breaker.since())));
        }
        let failures = failures.filter(|failures| millis(now.since(failures.last)) < RECENT_MS);
        let failing_since = failures.map(|failures| clock.stamp_of(failures.first));
        match (view.state(), failing_since) {
            (StateKind::Open | StateKind::HalfOpen, _) => Some((Condition::Open, self.tripped_at(clock, view))),
            (_, Some(since)) if view.breaker.degradation(now).is_some() => Some((Condition::Tolerated, since)),
            (StateKind::Ramping, _) => Some((Condition::Ramping, self.tripped_at(clock, view))),
            _ => {
                let window = *view.breaker.tally(now).counts();
                let failing = failing_since.filter(|_| is_failing((window.total, window.failed)));
                self.open_ancestor(clock, slot)
                    .or_else(|| self.drill(clock, view))
                    .or_else(|| failing.map(|since| (Condition::Failing, since)))
                    .or_else(|| self.slowness(clock, view))
                    .or_else(|| self.saturation(clock, slot))
            }
        }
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

    /// A warning from before the breaker closed is left over from the outage.
    fn slowness(&self, clock: ReportClock, view: &Service) -> Option<(Condition, Timestamp)> {
        let warning = self.warnings.warning(clock.now, view.name.as_str())?;
        let is_current = warning.exceeded.is_some() || warning.since >= view.breaker.since();
        (is_current && !warning.failing).then(|| (Condition::Slow, clock.stamp_of(warning.since)))
    }

    /// `max_concurrent` counts once it rejects a tenth of the calls. It began with the run of buckets with rejections.
    fn saturation(&self, clock: ReportClock, slot: SlotId) -> Option<(Condition, Timestamp)> {
        let view = self.engine.services().at(slot);
        view.breaker.policy().max_concurrent?;
        let elapsed_ms = millis(self.activity.elapsed(clock.now));
        // Earlier rejections may be those of an outage.
        let closed_ms =
            if view.breaker.reason().is_some() { millis(clock.now.since(view.breaker.since())) } else { u64::MAX };
        let length =
            usize::try_from(closed_ms.checked_sub(elapsed_ms)? / BUCKET_MS).unwrap_or(BUCKETS).min(BUCKETS) + 1;
        let buckets = self.activity.buckets(self.engine.services(), slot, length);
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

const KINDS_MAX: usize = 3;
