//! Counts the calls that callers abandoned during an incident, although no breaker counts them as failures.
//!
//! A breaker compares an abandoned call with the latest answers, which in an overload are all late. The views compare
//! it with the baseline. Such calls start no incident and prolong none, because the loser of two hedged calls looks the
//! same.

use std::time::Duration;

use super::Ledger;
use crate::breaker::state::StateKind;
use crate::calls::abandonments::LONG_WAIT;
use crate::outage::symptoms::Symptoms;
use crate::outcome::{Call, Outcome};
use crate::services::{Service, Services, SlotId};
use crate::time::MonoTime;

impl Ledger {
    /// Adds abandoned calls that a breaker has discounted to the incidents on their path, if those explain the wait.
    /// Returns whether they do. The caller must then add them to the service's totals as timeouts.
    pub fn record_abandoned(
        &mut self,
        services: &Services,
        symptoms: &mut Symptoms,
        now: MonoTime,
        slot: SlotId,
        waited: Duration,
        calls: u32,
    ) -> bool {
        let (called, path) = (services.at(slot), services.path(slot));
        let levels = || path.slots().iter().map(|slot| services.at(*slot));
        let sampled = symptoms.at(now, slot, called);
        let is_delayed = levels().any(is_limited) || sampled.slow_since().is_some() && waited >= LONG_WAIT;
        let counts = called.breaker.policy().classify(&Call::of(Outcome::Timeout)) == Outcome::Timeout;
        if !(counts
            && is_delayed
            && sampled.is_unusual(waited)
            && levels().any(|level| self.ongoing.contains(&level.name)))
        {
            return false;
        }
        for level in levels() {
            if let Some(incident) = self.accounts.get_mut(&level.name).and_then(|account| account.incidents.current()) {
                incident.cost.failed = incident.cost.failed.saturating_add(calls.into());
            }
        }
        symptoms.skip_timeouts(slot, called, calls);
        true
    }
}

fn is_limited(service: &Service) -> bool {
    matches!(service.state(), StateKind::Open | StateKind::HalfOpen | StateKind::Ramping)
        || service.backlog_reason().is_some()
}
