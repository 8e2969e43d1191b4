//! Closes breakers that get no calls to probe with, and evicts abandoned ones. `services/disuse` has the rules.
//!
//! A service is reviewed when one of its timers fires, and after a successful ping. What peers say changes without a
//! timer, so a bounded scan also runs with each update of the members, once a second.

use super::Registry;
use crate::name::{ServiceName, levels};
use crate::reason::Reason;
use crate::services::{Context, Elsewhere, SlotId};

impl Registry {
    /// Notes that a service has an incident on record, so that a full store evicts it last.
    pub fn note_incident(&mut self, service: &ServiceName) {
        if let Some(slot) = self.services.find(service.as_str()) {
            self.services.at_mut(slot).has_incident = true;
        }
    }

    /// Closes a service if it is unused and nothing keeps it open. `otherwise` counts if peers know nothing of it.
    pub(super) fn review(&mut self, context: &mut Context<'_>, slot: SlotId, otherwise: Elsewhere) {
        let service = self.services.at(slot);
        if !service.is_unused(context.now) {
            return;
        }
        let elsewhere = match self.cluster.health_elsewhere(context.now, service) {
            Elsewhere::Unknown => otherwise,
            known => known,
        };
        if let Some(reason) = service.reason_to_close(context.now, elsewhere) {
            self.take_part(context, slot, |part| part.close_unused(reason));
        }
    }

    /// Reviews the next part of the store.
    pub(super) fn review_some(&mut self, context: &mut Context<'_>) {
        let slots: Vec<SlotId> = self.services.scan(&mut self.review_cursor, REVIEWED_AT_ONCE).collect();
        for slot in slots {
            self.probe_after_peers(context, slot);
            self.review(context, slot, Elsewhere::Unknown);
        }
    }

    /// Creates a service. In a full store, abandoned services whose Open time is over are evicted first, or they would
    /// leave the services in use to evict each other. Other abandoned ones are the last resort.
    pub(super) fn create_evicting(&mut self, context: &mut Context<'_>, name: &ServiceName) -> Option<SlotId> {
        self.evict_abandoned(context, name, true);
        self.services.create(context.now, name, context.policies).or_else(|| {
            self.evict_abandoned(context, name, false);
            self.services.create(context.now, name, context.policies)
        })
    }

    /// Makes room for a name and its ancestors, as far as a bounded scan can.
    fn evict_abandoned(&mut self, context: &mut Context<'_>, name: &ServiceName, only_after_wait: bool) {
        let missing = levels(name.as_str()).filter(|level| self.services.find(level).is_none()).count();
        let needed = missing.saturating_sub(self.services.room());
        if needed == 0 {
            return;
        }
        let may_go = |slot: &SlotId| {
            let service = self.services.at(*slot);
            service.is_abandoned(context.now)
                && !service.name.is_above(name)
                && (!only_after_wait || service.is_wait_over(context.now))
        };
        let scanned = self.services.scan(&mut self.eviction_cursor, SEARCHED_AT_ONCE);
        let slots: Vec<SlotId> = scanned.filter(may_go).take(needed).collect();
        for slot in slots {
            self.take_part(context, slot, |part| part.close_unused(Reason::Unused));
            self.services.evict(slot);
        }
    }
}

/// Slots per review. A full store takes 20 s.
const REVIEWED_AT_ONCE: usize = 512;

/// Slots searched for each new name in a full store, which keeps a flood of names cheap.
const SEARCHED_AT_ONCE: usize = 64;
