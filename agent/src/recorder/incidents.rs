//! Feeds `core/src/outage` with outcomes and notices, and reads its incidents.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Host, Recorder, convert};
use crate::core::breaker::notice::Notice;
use crate::core::drill::Drill;
use crate::core::name::{HostId, ServiceName, levels};
use crate::core::outage::{Failures, Finding, IncidentsOf};
use crate::core::outcome::{Call, Outcome};
use crate::core::services::permits::Unenforced;
use crate::core::services::{Service, SlotId};
use crate::core::time::MonoTime;
use crate::history::incidents::{HostIncident, INCIDENTS_MAX};

/// Identical calls, as the registry has interpreted them.
#[derive(Clone, Copy)]
pub(crate) struct EndedCalls<'a> {
    pub(crate) service: &'a str,
    pub(crate) call: &'a Call,
    pub(crate) calls: u32,
    pub(crate) began: MonoTime,
    pub(crate) took: Option<Duration>,
    /// What would have rejected them under a fully enforced policy.
    pub(crate) unenforced: Option<Unenforced>,
}

impl Recorder {
    #[inline]
    pub(crate) fn record_outcome(&mut self, host: Host<'_>, ended: EndedCalls<'_>) {
        let EndedCalls { service, call, calls, began, took, unenforced } = ended;
        if let Some(cause) = unenforced {
            let mean = || self.failures.mean_duration(host.services().view(service)?);
            let took = took.or_else(mean).unwrap_or_default();
            self.ledger.record_unenforced(host.services(), host.now, (service, cause), call, took, calls);
        }
        if Failures::is_error(call) {
            levels(service).for_each(|level| self.record_errors(host, level, call, began, calls));
        }
        if let Some(took) = took.filter(|_| call.outcome != Outcome::Cancelled) {
            self.ledger.record_if_stalled(host.state(&self.failures, &self.symptoms), host.now, service, took, calls);
        }
    }

    /// Records abandoned calls that count as cancelled. Returns whether the views show them as timeouts.
    pub(crate) fn record_abandoned(&mut self, host: Host<'_>, slot: SlotId, waited: Duration, calls: u32) -> bool {
        self.ledger.record_abandoned(host.services(), &mut self.symptoms, host.now, slot, waited, calls)
    }

    /// Records identical errors at one level of their path.
    pub(crate) fn record_errors(&mut self, host: Host<'_>, level: &str, call: &Call, began: MonoTime, calls: u32) {
        let Some(view) = host.services().view(level) else { return };
        let are_stragglers = self.ledger.record_failed(host.now, view, call, began, calls);
        self.failures.record(host.services(), host.now, view, call, calls, are_stragglers);
        self.ledger.extend_failing_period(&self.failures, host.now, view);
    }

    pub(crate) fn record_notice(&mut self, host: Host<'_>, service: &ServiceName, notice: &Notice) {
        let Some(view) = host.services().view(service.as_str()) else { return };
        self.failures.follow(host.now, view, notice);
        self.ledger.record(host.state(&self.failures, &self.symptoms), host.now, view, notice);
    }

    /// Starts and ends the incidents that no transition announces. Healthy services cost only a sample of their totals.
    /// `without_permit` returns the long-running calls that have none.
    pub(crate) fn review_incidents<'w>(
        &mut self,
        host @ Host { now, .. }: Host<'_>,
        without_permit: impl FnOnce() -> BTreeMap<&'w ServiceName, u64>,
        drill: Option<&Drill>,
    ) {
        if !self.symptoms.is_due(now) {
            return;
        }
        let (services, without_permit) = (host.services(), without_permit());
        let in_flight = |view: &Service| view.in_flight + without_permit.get(&view.name).copied().unwrap_or(0);
        let waiting = |view: &Service| in_flight(view).saturating_sub(view.backlogs.stuck_in_past_hang(now));
        let warned = host.warnings.warned().filter_map(|name| services.find(name));
        let suspects = self.symptoms.sample(now, services, waiting).into_iter().chain(warned);
        let suspects = suspects.map(|slot| services.name_at(slot)).chain(self.failures.watched());
        let names: BTreeSet<ServiceName> = suspects.chain(self.ledger.watched()).cloned().collect();
        let failing_on_peers = self.copies.failing_elsewhere(now, HostId::new(host.node).as_str());
        // In reverse order, an instance can take the blame before its service does.
        for name in names.iter().rev() {
            if self.ledger.review_pause(host.state(&self.failures, &self.symptoms), now, name)
                && let Some(view) = services.view(name.as_str())
            {
                self.failures.end(view);
            }
            self.failures.review(host.registry, now, name, failing_on_peers.contains(name.as_str()));
            // The delays and rejections that a drill injects are no incident.
            if self.ledger.ongoing().contains(name) || !drill.is_some_and(|drill| drill.asks(name.as_str())) {
                self.ledger.review(host.state(&self.failures, &self.symptoms), now, name);
            }
        }
    }

    /// A service's symptoms, the most serious first.
    pub(crate) fn findings(&self, host: Host<'_>, slot: SlotId) -> Vec<Finding> {
        self.ledger.findings(host.state(&self.failures, &self.symptoms), host.now, slot)
    }

    /// The recent incidents of these services, newest first.
    pub(crate) fn incidents(&self, now: MonoTime, of: IncidentsOf<'_>) -> Vec<HostIncident> {
        let incidents = self.ledger.incidents(now, of, INCIDENTS_MAX);
        incidents.into_iter().map(|(service, incident)| convert::with_ages(now, service, incident)).collect()
    }
}
