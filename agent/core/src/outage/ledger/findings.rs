//! Collects a service's symptoms. Incidents and verdicts both follow from them.
//!
//! The symptoms are failures above the usual rate (`error_rate`), an overload or a held ramp (`ramp_progress`), overdue
//! calls that limit new ones, a latency warning, and those that `symptoms` samples. A warning counts only if the calls
//! are not quick: their mean has tripled, or is above 100 ms.

use std::time::Duration;

use super::{HostState, Ledger};
use crate::breaker::state::StateKind;
use crate::outage::incident::{Finding, Symptom};
use crate::services::{Service, SlotId};
use crate::time::MonoTime;

impl Ledger {
    /// The symptoms of a service whose breaker allows calls, the most serious first.
    pub fn findings(&self, host: HostState<'_>, now: MonoTime, slot: SlotId) -> Vec<Finding> {
        let view = host.services.at(slot);
        if matches!(view.state(), StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen)
            || self.is_retired(view)
        {
            return Vec::new();
        }
        let failing = host.failures.episode(view).map(|episode| Finding {
            symptom: Symptom::Failing,
            since: episode.onset.began,
            until: episode.last_at,
        });
        // An application's own breaker can open on fewer failures than an episode needs.
        let in_application = view.application_reason(now).and_then(|_| host.failures.of_outage(view));
        let in_application =
            in_application.map(|failures| failures.last).filter(|last| now.since(*last) < APPLICATION_WAIT_MAX);
        let failing = failing.or(in_application.map(|since| Finding { symptom: Symptom::Failing, since, until: now }));
        let hang = view.backlogs.hang().filter(|_| view.may_limit());
        // A service can fill a pool without any overdue call.
        let is_slow = view.backlogs.overdue() == 0 && !view.backlogs.is_limited_by_agent();
        let symptom = if is_slow { Symptom::Slow } else { Symptom::Hanging };
        let hang = hang.map(|(since, until)| Finding { symptom, since, until: until.unwrap_or(now) });
        // A symptom that began and ended before the last transition is left over from an outage.
        let changed_at = view.breaker.reason().map(|_| view.breaker.since());
        let symptoms = host.symptoms.at(now, slot, view);
        let sampled = symptoms.findings(now).filter(|finding| Some(finding.until) >= changed_at);
        // A warning lags behind the calls, so its start is taken from the samples where possible.
        let warning = host.warnings.warning(now, view.name.as_str()).filter(|warning| !warning.failing);
        let warning = warning.filter(|warning| {
            warning.exceeded.is_some()
                || Some(warning.since) >= changed_at.max(symptoms.slow_until) && !symptoms.is_quick()
        });
        let since = warning.map(|warning| symptoms.slow_since().unwrap_or(now).min(warning.since));
        // A warning outlasts the last call by a minute.
        let last_called = host.warnings.last_called(view.name.as_str()).unwrap_or(now);
        let warning = since.map(|since| Finding {
            symptom: Symptom::Slow,
            since,
            until: if view.breaker.ramp().is_some() { since } else { last_called },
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

    /// Whether the incident of an ancestor, or those of descendants, already cover a symptom.
    pub(super) fn is_recorded_nearby(
        &self,
        host: HostState<'_>,
        now: MonoTime,
        slot: SlotId,
        finding: &Finding,
    ) -> bool {
        let (services, view) = (host.services, host.services.at(slot));
        let covering = |slot: SlotId| {
            // The instances of a rolling deploy fail one after another.
            let lag = if self.is_retired(services.at(slot)) { now.since(finding.since) } else { LAG_MAX };
            let is_recent = |ago: Duration| ago <= now.since(finding.since).min(now.since(finding.until) + lag);
            self.latest(&services.at(slot).name).filter(|incident| incident.ended_ago(now).is_none_or(is_recent))
        };
        let failed = host
            .failures
            .episode(view)
            .map_or(0, |episode| host.failures.count(view).failed - episode.onset.before.failed);
        let failed_below =
            services.below(slot).filter_map(covering).map(|incident| incident.cost.failed).reduce(u64::saturating_add);
        failed_below.is_some_and(|below| below >= failed / 2)
            || services.path(slot).slots()[1..].iter().any(|slot| covering(*slot).is_some())
    }
}

/// The levels of a path may see the same trouble end this far apart.
const LAG_MAX: Duration = Duration::from_secs(15);

/// An application's breaker that is open this long after the last failure has probably been forced open.
const APPLICATION_WAIT_MAX: Duration = Duration::from_secs(300);
