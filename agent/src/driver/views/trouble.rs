//! Describes what is wrong with a service on this host. No call depends on it.

use std::time::Duration;

use breaker_client::summary::drill_faults;

use super::ReportClock;
use crate::core::breaker::state::StateKind;
use crate::core::cluster::overrides::Subject;
use crate::core::outage::{Finding, Incident, Symptom};
use crate::core::reason::Reason;
use crate::core::recovery::ramp::Ramp;
use crate::core::services::{Service, SlotId};
use crate::core::time::{Moment, MonoTime};
use crate::driver::Driver;
use crate::driver::convert::{answers, drills};
use crate::encoding::millis;
use crate::history::host_report::{Condition, Recovered, Timestamp, Trouble, is_significant};
use crate::history::incidents::Origin;

impl Driver {
    pub(super) fn trouble(&self, clock: ReportClock, slot: SlotId) -> Option<Trouble> {
        let (now, view) = (clock.now, self.engine.services().at(slot));
        if self.recorder.ledger().is_retired(view) {
            return None;
        }
        let finding = self.finding(now, slot);
        let (condition, since) = self.condition(clock, slot, finding)?;
        let (incident, failures) = (self.ongoing_incident(view), self.recorder.failures().of_outage(view));
        // Failures of an earlier outage are not the cause of this one.
        let failures = failures.filter(|failures| millis(now.since(failures.last)) <= since.ago_ms + 1);
        let kinds = failures.iter().flat_map(|failures| &failures.kinds).take(KINDS_MAX);
        let dependency = self.warnings.cause(now, view.name.as_str()).map(str::to_owned);
        let last_failure = failures.as_ref().filter(|of| !of.kinds.is_empty()).map(|failures| failures.last);
        let last_attempt = view.last_asked.max(view.check_failed).max(last_failure).unwrap_or_default();
        // A service that nobody called during its override has no incident.
        let expiry = view.breaker.reason().filter(|reason| matches!(reason, Reason::OverrideExpired));
        let trigger = incident.and_then(|incident| incident.trigger.clone()).map(Origin::from);
        // Peers take an overload for a limit that is in force, so only a recovery still names it.
        let trigger = trigger.filter(|origin| !origin.is_limit() || condition == Condition::Ramping);
        let symptom = finding.map(|finding| Origin::from(finding.symptom.trigger(None)));
        let limit = match finding.map(|finding| finding.symptom) {
            Some(Symptom::Overloaded) => Some(self.cause_of_hold(now, view)),
            Some(Symptom::Hanging) => view.backlog_reason().as_ref().map(Origin::of),
            _ => None,
        };
        Some(Trouble {
            condition,
            since,
            origin: limit.or(trigger).or(expiry.map(Origin::of)).or(symptom),
            failures: kinds.map(|(kind, calls)| ((*kind).to_owned(), *calls)).collect(),
            dependency: dependency.or_else(|| incident?.first_cause.clone()),
            recovery: answers::recovery(now, view),
            last_failure_ms: last_failure.map(|last| millis(now.since(last))),
            idle_ms: millis(now.since(last_attempt.max(view.breaker.tripped_at()))),
            unenforced: incident.map_or(0, |incident| incident.unenforced),
            undetected_ms: incident.map_or(since.ago_ms, |incident| millis(incident.undetected)),
        })
    }

    /// The service's last ended incident, if that is recent.
    pub(super) fn recovered(&self, clock: ReportClock, view: &Service) -> Option<Recovered> {
        let incident =
            self.recorder.ledger().last_ended(&view.name).filter(|_| !self.recorder.ledger().is_retired(view))?;
        let began = clock.stamp(incident.at);
        let ended = clock.ago(began.ago_ms.saturating_sub(millis(incident.lasted?)));
        let origin = || incident.trigger.clone().map(Origin::from);
        (ended.ago_ms < RECOVERED_FOR_MS).then(|| Recovered {
            began_ms: began.unix_ms,
            ended,
            origin: origin(),
            undetected_ms: millis(incident.undetected),
        })
    }

    fn cause_of_hold(&self, now: MonoTime, view: &Service) -> Origin {
        self.recorder.ledger().cause_of_hold(now, view).into()
    }

    fn ongoing_incident(&self, view: &Service) -> Option<&Incident> {
        self.recorder.ledger().latest(&view.name).filter(|incident| incident.lasted.is_none())
    }

    /// The start of the service's incident. `otherwise` applies until the next review has recorded one.
    fn started_at(&self, clock: ReportClock, view: &Service, otherwise: MonoTime) -> Timestamp {
        clock.stamp(
            self.ongoing_incident(view).map_or(Moment::before(otherwise, Duration::ZERO), |incident| incident.at),
        )
    }

    /// The most serious symptom. A ramp has some delay by design, and follows failures.
    fn finding(&self, now: MonoTime, slot: SlotId) -> Option<Finding> {
        let view = self.engine.services().at(slot);
        self.recorder.findings(self.engine.host(now, &self.warnings), slot).into_iter().find(|finding| {
            match finding.symptom {
                _ if view.state() != StateKind::Ramping => true,
                Symptom::Overloaded | Symptom::Hanging => true,
                Symptom::Failing => {
                    is_significant(window(now, view))
                        || view.breaker.tolerance(now).is_some() && window(now, view).1 > 0
                }
                Symptom::Slow => {
                    view.breaker.ramp().is_some_and(|ramp| !ramp.has_limited_since(now.before(FULL_SHARE_FOR)))
                }
                Symptom::Saturated => false,
            }
        })
    }

    fn condition(&self, clock: ReportClock, slot: SlotId, finding: Option<Finding>) -> Option<(Condition, Timestamp)> {
        let (now, view) = (clock.now, self.engine.services().at(slot));
        let symptom = finding.map(|finding| {
            let condition = match finding.symptom {
                Symptom::Overloaded if view.breaker.ramp().is_some_and(Ramp::is_throttled) => Condition::Tolerated,
                // Callers still lose calls to the outage before the ramp.
                Symptom::Overloaded if !self.cause_of_hold(now, view).is_overload() => Condition::Failing,
                Symptom::Overloaded | Symptom::Slow => Condition::Slow,
                Symptom::Hanging if view.backlog_reason().is_some() => Condition::Hanging(view.backlogs.overdue()),
                Symptom::Hanging => Condition::Hanging(self.recorder.symptoms().at(now, slot, view).waiting),
                Symptom::Failing if view.breaker.degradation(now).is_some() => Condition::Tolerated,
                Symptom::Failing => Condition::Failing,
                Symptom::Saturated => Condition::Saturated,
            };
            (condition, self.started_at(clock, view, finding.since))
        });
        let overridden = view.breaker.state().local_override().map(|local_override| {
            // The command may be older than this agent.
            let command = self.overrides.followed(now, &Subject { service: view.name.clone(), is_deploy: false });
            let age = command.filter(|(command, _)| command.is_in_force()).map(|(command, _)| command.age);
            let since = clock.ago(millis(age.unwrap_or_default().max(now.since(view.breaker.since()))));
            (Condition::Overridden(Some(answers::operator(now, local_override))), since)
        });
        let tripped = |condition| Some((condition, self.started_at(clock, view, view.breaker.tripped_at())));
        match view.state() {
            StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => symptom.or(overridden),
            StateKind::Open | StateKind::HalfOpen => self.open_ancestor(clock, slot).or(tripped(Condition::Open)),
            StateKind::Ramping => self.open_ancestor(clock, slot).or(symptom).or(tripped(Condition::Ramping)),
            StateKind::Closed => self.open_ancestor(clock, slot).or_else(|| self.drill(clock, view)).or(symptom),
        }
    }

    /// A service's latest calls, and those of them that failed. They include no success if it has stopped answering.
    pub(super) fn latest_calls(&self, now: MonoTime, slot: SlotId) -> (u64, u64) {
        let view = self.engine.services().at(slot);
        let streak = self.recorder.failures().streak(view);
        let is_served = view.children > 0 && streak == 0 || self.recorder.symptoms().at(now, slot, view).is_served(now);
        match self.recorder.failures().episode(view) {
            _ if !is_served && (streak >= DEAD_STREAK || view.backlog_reason().is_some()) => (streak, streak),
            Some(episode) if view.state() != StateKind::Ramping => {
                let (count, before) = (self.recorder.failures().count(view), episode.onset.before);
                (count.calls - before.calls, count.failed - before.failed)
            }
            _ => window(now, view),
        }
    }

    fn open_ancestor(&self, clock: ReportClock, slot: SlotId) -> Option<(Condition, Timestamp)> {
        let services = self.engine.services();
        let path = services.path(slot);
        let mut ancestors = path.slots()[1..].iter().map(|slot| services.at(*slot));
        let open = ancestors
            .find(|view| matches!(view.state(), StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen))?;
        Some((Condition::AncestorOpen(open.name.to_string()), self.started_at(clock, open, open.breaker.tripped_at())))
    }

    fn drill(&self, clock: ReportClock, view: &Service) -> Option<(Condition, Timestamp)> {
        let drill =
            self.drills.current().filter(|drill| drill.plan.service == view.name && drill.asks(view.name.as_str()))?;
        let report = drills::report(clock.now, self.drills.summaries(clock.now).next()?);
        Some((Condition::Drill(drill_faults(&report)), clock.stamp_of(drill.began)))
    }
}

fn window(now: MonoTime, view: &Service) -> (u64, u64) {
    let counts = *view.breaker.tally(now).counts();
    (counts.total, counts.failed)
}

/// Latency that outlasts a ramp's limits by this long is the service's own.
const FULL_SHARE_FOR: Duration = Duration::from_secs(4);

/// How long a healthy service is listed with its last incident: long enough for someone who was paged to look.
pub(super) const RECOVERED_FOR_MS: u64 = 15 * 60_000;

/// This many consecutive failures show that a partly failing service has died.
const DEAD_STREAK: u64 = 10;

const KINDS_MAX: usize = 3;
