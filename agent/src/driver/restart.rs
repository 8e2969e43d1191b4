//! State kept across restarts: exported page by page while the agent runs, and restored at startup.

use std::time::Duration;

use super::Driver;
use crate::core::breaker::snapshot::Snapshot;
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::history::past::Past;
use crate::mail::SavedPage;
use crate::storage::saved::{Saved, SavedOrder, SavedService};

impl Driver {
    /// The next page of services to save. The first page also holds the state that belongs to no service.
    pub(super) fn saved(&self, now: MonoTime, after: Option<&ServiceName>) -> SavedPage {
        let (kept, next) = self.engine.services().kept(now, after, SAVED_AT_ONCE);
        let service = |kept: &Snapshot| {
            let mut service = SavedService::of(kept, self.ledger.troubles_of(&kept.service));
            service.past = self.histories.saved(&kept.service);
            service.with_incidents(self.ledger.incidents(now, Some(&kept.service), &self.failures))
        };
        let services = kept.iter().map(service).collect();
        let mut saved = Saved { services, ..Saved::default() };
        if after.is_none() {
            saved.node.clone_from(&self.engine.identity.node);
            saved.orders = self.orders.kept(now).iter().map(SavedOrder::of).collect();
            saved.drills = self.drills.finished(now);
            (saved.life, saved.told, saved.events) = self.events.saved(now);
        }
        SavedPage { saved, next }
    }

    /// Restores state that was saved `away` ago.
    pub fn remembering(mut self, saved: Saved, away: Duration) -> Self {
        let now = MonoTime::START;
        self.orders.restore(now, saved.orders.into_iter().filter_map(|order| order.order(away)).collect());
        // After a crash, events since the last save are lost, and their ids must not be reused.
        let life = if saved.ended { saved.life } else { self.engine.identity.incarnation };
        self.events.restore(life, saved.told, saved.events, away);
        self.drills.restore(saved.drills, away);
        for mut service in saved.services {
            let (past, incidents) = (service.past.take(), service.take_incidents());
            let Some((kept, troubles)) = service.kept() else { continue };
            if let Some(past) = past {
                self.histories.restore(kept.service.clone(), Past::restored(&past));
            }
            self.ledger.restore_incidents(&self.engine, &kept.service, kept.totals.ended.all(), incidents, away);
            if let Some(troubles) = troubles {
                self.ledger.restore(&self.engine, &kept.service, troubles);
            }
            let (registry, mut turn) = self.engine.turn(now);
            registry.restore(&mut turn, kept, away);
        }
        self
    }
}

/// Services per page, which keeps the driver busy for a fraction of a millisecond.
const SAVED_AT_ONCE: usize = 256;
