//! Collects a service's symptoms. Incidents and verdicts both follow from them.

use std::time::Duration;

use super::{HostState, Ledger};
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::outage::incident::{Finding, Symptom};
use crate::core::services::{Service, Services, SlotId};
use crate::core::time::MonoTime;

impl Ledger {
    /// The symptoms of a service whose breaker allows calls, the most serious first.
    pub fn findings(&self, host: HostState<'_>, now: MonoTime, slot: SlotId) -> Vec<Finding> {
        let view = host.services.at(slot);
        if matches!(view.state(), StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen) {
            return Vec::new();
        }
        let failing = host.failures.episode(view).map(|episode| Finding {
            symptom: Symptom::Failing,
            since: episode.onset.began,
            until: episode.last_at,
        });
        let hang = view.backlogs.hang().filter(|_| view.may_limit());
        let hang = hang.map(|(since, until)| Finding { symptom: Symptom::Hanging, since, until: until.unwrap_or(now) });
        // What began and ended before the last transition is left over from an outage.
        let changed_at = view.breaker.reason().map(|_| view.breaker.since());
        let symptoms = host.symptoms.at(now, slot, view);
        let sampled = symptoms.findings(now).filter(|finding| Some(finding.until) >= changed_at);
        // A warning lags the calls, so the samples time it where they can.
        let warning = host.warnings.warning(now, view.name.as_str()).filter(|warning| !warning.failing);
        let warning = warning
            .filter(|warning| warning.exceeded.is_some() || Some(warning.since) >= changed_at.max(symptoms.slow_until));
        let since = warning.map(|warning| symptoms.slow_since().unwrap_or(now).min(warning.since));
        let warning = since.map(|since| Finding {
            symptom: Symptom::Slow,
            since,
            until: if view.breaker.ramp().is_some() { since } else { now },
        });
        let mut findings: Vec<Finding> =
            sampled.chain([self.overload(now, view), hang, failing, warning].into_iter().flatten()).collect();
        findings.sort_by_key(|finding| finding.symptom);
        findings.dedup_by_key(|finding| finding.symptom);
        findings
    }

    /// A held ramp is an overload, unless the allowed calls keep failing. Its rejections extend the incident.
    fn overload(&self, now: MonoTime, view: &Service) -> Option<Finding> {
        let (ramp, since) = (view.breaker.ramp()?, self.accounts.get(&view.name)?.ramp?.held_since?);
        let window = *view.breaker.tally(now).counts();
        let keeps_failing = window.failed >= 5 && window.failed * 7 >= window.total;
        (!keeps_failing || ramp.is_throttled() || ramp.is_overloaded()).then_some(Finding {
            symptom: Symptom::Overloaded,
            since,
            until: since,
        })
    }

    /// Whether a service's failures are those of a descendant's incident, or of an ancestor's trip.
    pub fn explains_failures(&self, services: &Services, service: &ServiceName) -> bool {
        let Some(slot) = services.find(service.as_str()).filter(|_| !self.ongoing.contains(service)) else {
            return false;
        };
        let is_open = |slot: &SlotId| matches!(services.at(*slot).state(), StateKind::Open | StateKind::HalfOpen);
        let after = self.ongoing.range::<ServiceName, _>(service..);
        let mut alike = after.take_while(|name| name.as_str().starts_with(service.as_str()));
        services.path(slot).slots()[1..].iter().any(is_open) || alike.any(|name| service.is_above(name))
    }

    /// Whether the incident of an ancestor or a descendant already covers a symptom.
    pub(super) fn is_recorded_nearby(
        &self,
        services: &Services,
        now: MonoTime,
        slot: SlotId,
        finding: &Finding,
    ) -> bool {
        let path = services.path(slot);
        let nearby = path.slots()[1..].iter().copied().chain(services.below(slot));
        let covers =
            |ended_ago: Duration| ended_ago <= now.since(finding.since).min(now.since(finding.until) + LAG_MAX);
        nearby
            .filter_map(|slot| self.latest(&services.at(slot).name))
            .any(|incident| incident.ended_ago(now).is_none_or(covers))
    }
}

/// The levels of a path may see the same trouble end this far apart.
const LAG_MAX: Duration = Duration::from_secs(15);
