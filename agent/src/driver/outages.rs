//! Feeds `core/outage` with notices and refusals, and reads its incidents.

use super::Driver;
use super::convert::outages as convert;
use crate::core::breaker::notice::Notice;
use crate::core::name::ServiceName;
use crate::core::outage::{HostState, IncidentsOf};
use crate::core::outcome::Call;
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

    pub(super) fn record_notice(&mut self, now: MonoTime, service: &ServiceName, notice: &Notice) {
        let Self { engine, failures, warnings, ledger, .. } = self;
        let host = HostState { registry: &engine.registry, failures, warnings, node: &engine.identity.node };
        ledger.record(host, now, service, notice);
    }

    pub(super) fn record_refused(&mut self, now: MonoTime, service: &str, calls: u32) {
        let spared_ppm = self.ledger.record_refused(self.engine.services(), &self.failures, now, service, calls)
            + self.ledger.record_limited(self.engine.services(), now, service, calls);
        self.engine.counters.failures_spared_ppm.add(spared_ppm);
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
        let incidents = self.ledger.incidents(of, &self.failures, INCIDENTS_MAX);
        incidents.into_iter().map(|(service, incident)| convert::noted(now, service, incident)).collect()
    }
}
