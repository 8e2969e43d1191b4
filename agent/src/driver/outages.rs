//! Feeds `core/src/outage` with failures, notices and rejections, and reads its incidents.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Driver;
use super::convert::outages as convert;
use crate::core::breaker::notice::Notice;
use crate::core::name::ServiceName;
use crate::core::outage::{CallCount, HostState, Incident, IncidentsOf, Ledger};
use crate::core::outcome::Call;
use crate::core::services::{Service, SlotId};
use crate::core::time::MonoTime;
use crate::history::incidents::{INCIDENTS_MAX, NotedIncident};
use crate::notices::{Source, notice};

impl Driver {
    /// Raises one notice for all `exceptions` lists that match none of their service's errors, or clears it.
    pub(super) fn update_exceptions_notice(&self, now: MonoTime) {
        let mut unmatched = self.failures.lists.unmatched(self.engine.services(), now);
        let raised = unmatched.next().map(|(service, errors, kind)| {
            let others = match unmatched.count() {
                0 => String::new(),
                more => format!(" (other services affected: {more})"),
            };
            let text = format!(
                "the exceptions list of {service} matches none of its last {errors} errors, so they count as \
                 successes. Add {kind} to exceptions if it is a fault of the service, or else to ignore{others}"
            );
            notice("exceptions_unmatched", text)
        });
        self.engine.notices.update(Source::Policies, raised.into_iter().collect(), now);
    }

    pub(super) fn host_state(&self) -> HostState<'_> {
        let Self { engine, failures, warnings, symptoms, .. } = self;
        let (services, peers, cluster) = (engine.services(), engine.registry.peers(), engine.registry.cluster());
        HostState { services, failures, warnings, symptoms, peers, cluster, node: &engine.identity.node }
    }

    fn ledger_mut(&mut self) -> (&mut Ledger, HostState<'_>) {
        let Self { engine, failures, warnings, symptoms, ledger, .. } = self;
        let (services, peers, cluster) = (engine.services(), engine.registry.peers(), engine.registry.cluster());
        (ledger, HostState { services, failures, warnings, symptoms, peers, cluster, node: &engine.identity.node })
    }

    /// Starts and ends the incidents that no transition announces. Healthy services cost only a sample of their totals.
    pub(super) fn review_incidents(&mut self, now: MonoTime) {
        if !self.symptoms.is_due(now) {
            return;
        }
        let (services, without_permit) = (self.engine.services(), self.waiting.by_service());
        let in_flight = |view: &Service| view.in_flight + without_permit.get(&view.name).copied().unwrap_or(0);
        let waiting = |view: &Service| in_flight(view).saturating_sub(view.backlogs.stuck_in_past_hang(now));
        let warned = self.warnings.warned().filter_map(|name| services.find(name));
        let suspects = self.symptoms.sample(now, services, waiting).into_iter().chain(warned);
        let suspects = suspects.map(|slot| services.name_at(slot)).chain(self.failures.watched());
        let names: BTreeSet<ServiceName> = suspects.chain(self.ledger.watched()).cloned().collect();
        // In reverse order, an instance can take the blame before its service does.
        for name in names.iter().rev() {
            let (ledger, host) = self.ledger_mut();
            if ledger.review_pause(host, now, name)
                && let Some(view) = self.engine.services().view(name.as_str())
            {
                self.failures.end(view);
            }
            self.failures.review(&self.engine.registry, now, name);
            // The delays and rejections that a drill injects are no incident.
            if self.ledger.ongoing().contains(name)
                || !self.drills.current().is_some_and(|drill| drill.asks(name.as_str()))
            {
                let (ledger, host) = self.ledger_mut();
                ledger.review(host, now, name);
            }
        }
    }

    pub(super) fn record_notice(&mut self, now: MonoTime, service: &ServiceName, notice: &Notice) {
        let Some(slot) = self.engine.services().find(service.as_str()) else { return };
        self.failures.follow(now, self.engine.services().at(slot), notice);
        let (ledger, host) = self.ledger_mut();
        ledger.record(host, now, host.services.at(slot), notice);
    }

    /// Records identical errors of calls that began at `began`, at these levels of their path.
    pub(super) fn record_errors<'a>(
        &mut self,
        now: MonoTime,
        levels: impl IntoIterator<Item = &'a str>,
        call: &Call,
        began: MonoTime,
        calls: u32,
    ) {
        let services = self.engine.services();
        for view in levels.into_iter().filter_map(|path| services.view(path)) {
            let are_stragglers = self.ledger.record_failed(now, view, call, began, calls);
            self.failures.record(services, now, view, call, calls, are_stragglers);
            self.ledger.extend_failing_period(&self.failures, now, view);
        }
    }

    /// Restores a service's incidents, newest first, which were saved `away` before the agent's start.
    pub(super) fn restore_incidents(&mut self, service: &ServiceName, saved: Vec<NotedIncident>, away: Duration) {
        let incidents: Vec<Incident> = saved.into_iter().rev().map(|noted| convert::restored(noted, away)).collect();
        let is_ongoing = incidents.last().is_some_and(|incident| incident.lasted.is_none());
        if let Some(view) = self.engine.services().view(service.as_str()).filter(|_| is_ongoing) {
            let ended = view.totals.ended;
            let failed =
                incidents.iter().fold(ended.unsuccessful(), |left, incident| left.saturating_sub(incident.cost.failed));
            self.failures.restore_usual(view, CallCount { calls: ended.all(), failed });
        }
        self.ledger.restore_incidents(self.engine.services(), service, away, incidents);
    }

    pub(super) fn record_refused(&mut self, now: MonoTime, service: &str, calls: u32) {
        let (ledger, host) = self.ledger_mut();
        let spared_ppm = ledger.record_refused(host, now, service, calls)
            + ledger.record_limited(host.services, now, service, calls);
        self.engine.counters.failures_spared_ppm.add(spared_ppm);
    }

    pub(super) fn record_unenforced_by_pool(&mut self, now: MonoTime, slot: SlotId, calls: u32) {
        let (ledger, host) = self.ledger_mut();
        ledger.record_unenforced_by_pool(host, now, host.services.at(slot), calls);
    }

    /// Records calls without a permit, if the registry's count of unenforced calls has risen from `before`.
    pub(super) fn record_if_unenforced(&mut self, now: MonoTime, before: u64, service: &str, call: &Call, calls: u32) {
        if self.engine.registry.unenforced() > before {
            let mean = || self.failures.mean_duration(self.engine.services().view(service)?);
            let took = call.duration.or_else(mean).unwrap_or_default();
            self.ledger.record_unenforced(self.engine.services(), now, service, call, took, calls);
        }
    }

    /// The recent incidents of these services, newest first.
    pub(super) fn incidents(&self, now: MonoTime, of: IncidentsOf<'_>) -> Vec<NotedIncident> {
        let incidents = self.ledger.incidents(now, of, INCIDENTS_MAX);
        incidents.into_iter().map(|(service, incident)| convert::noted(now, service, incident)).collect()
    }
}
