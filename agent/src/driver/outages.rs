//! Feeds `core/outage` with notices and refusals, and reads its incidents.

use breaker_client::wire::IncidentReport;

use super::Driver;
use super::convert::outages as convert;
use crate::core::breaker::notice::Notice;
use crate::core::name::ServiceName;
use crate::core::outage::{HostState, IncidentsOf};
use crate::core::time::MonoTime;
use crate::history::incidents::INCIDENTS_MAX;

impl Driver {
    pub(super) fn record_notice(&mut self, now: MonoTime, service: &ServiceName, notice: &Notice) {
        let Self { engine, failures, warnings, ledger, .. } = self;
        let host = HostState { registry: &engine.registry, failures, warnings, node: &engine.identity.node };
        ledger.record(host, now, service, notice);
    }

    pub(super) fn record_refused(&mut self, now: MonoTime, service: &str, calls: u32) {
        let spared_ppm = self.ledger.record_refused(self.engine.services(), &self.failures, now, service, calls);
        self.engine.counters.failures_spared_ppm.add(spared_ppm);
    }

    /// The recent incidents of these services, newest first.
    pub(super) fn incidents(&self, now: MonoTime, of: IncidentsOf<'_>) -> Vec<IncidentReport> {
        let incidents = self.ledger.incidents(of, &self.failures, INCIDENTS_MAX);
        incidents.into_iter().map(|(service, incident)| convert::report(now, service, incident)).collect()
    }
}
