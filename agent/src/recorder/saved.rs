//! Saves the records, and restores them at startup. `away` is the time from the last save to the agent's start.

use std::time::Duration;

use breaker_client::views::RecordGap;

use super::{Recorder, convert};
use crate::core::breaker::snapshot::Snapshot;
use crate::core::name::ServiceName;
use crate::core::outage::{CallCount, Incident, IncidentsOf, OutageStats};
use crate::core::services::Services;
use crate::core::time::MonoTime;
use crate::history::incidents::HostIncident;
use crate::history::rejections::RejectionLog;
use crate::history::series::Series;
use crate::storage::saved::{Saved, SavedService};

impl Recorder {
    pub(crate) fn save_logs(&self, now: MonoTime, saved: &mut Saved) {
        saved.rejections = Some(self.rejections.saved());
        (saved.life, saved.told, saved.events) = self.events.saved(now);
    }

    pub(crate) fn saved_service(&self, now: MonoTime, snapshot: &Snapshot) -> SavedService {
        let name = &snapshot.service;
        let mut service = SavedService::of(snapshot, self.ledger.outage_stats_of(name));
        (service.past, service.impact) = self.histories.saved(name);
        service.with_incidents(self.incidents(now, IncidentsOf::Service(name)))
    }

    pub(crate) fn restore_logs(&mut self, saved: &mut Saved, incarnation: u64, born_ms: u64, away: Duration) {
        // After a crash, events since the last save are lost, and their ids must not be reused.
        let life = if saved.ended { saved.life } else { incarnation };
        self.events.restore(life, saved.told, std::mem::take(&mut saved.events), away);
        if let Some(rejections) = saved.rejections.take() {
            self.rejections = RejectionLog::restore(rejections, RecordGap { from_ms: saved.at_ms, until_ms: born_ms });
        }
    }

    pub(crate) fn restore_totals(
        &mut self,
        services: &Services,
        service: &ServiceName,
        history: Option<Box<Series>>,
        impact: Option<Box<Series>>,
        outage_stats: Option<OutageStats>,
    ) {
        self.histories.restore(service, history, impact);
        if let Some(outage_stats) = outage_stats {
            self.ledger.restore(services, service, outage_stats);
        }
    }

    /// Restores the incidents, newest first, of a service whose breaker has been restored.
    pub(crate) fn restore_incidents(
        &mut self,
        services: &Services,
        service: &ServiceName,
        saved: Vec<HostIncident>,
        away: Duration,
    ) {
        let incidents: Vec<Incident> = saved.into_iter().rev().map(|saved| convert::restored(saved, away)).collect();
        let is_ongoing = incidents.last().is_some_and(|incident| incident.lasted.is_none());
        if let Some(view) = services.view(service.as_str()).filter(|_| is_ongoing) {
            let ended = view.totals.ended;
            let failed =
                incidents.iter().fold(ended.unsuccessful(), |left, incident| left.saturating_sub(incident.cost.failed));
            self.failures.restore_usual(view, CallCount { calls: ended.all(), failed });
        }
        self.ledger.restore_incidents(services, service, away, incidents);
    }

    /// Keeps the restored totals from counting as new calls.
    pub(crate) fn skip_restored(&mut self, services: &Services) {
        self.symptoms.skip_restored(services);
        self.activity.skip_restored(services);
    }
}
