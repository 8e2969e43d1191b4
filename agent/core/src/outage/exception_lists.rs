//! Finds `exceptions` lists that match none of a service's errors. Those count as successes, so the breaker cannot
//! open.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::name::ServiceName;
use crate::outcome::{Call, Kind, Outcome};
use crate::services::{Service, Services};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub struct ExceptionLists(BTreeMap<ServiceName, Unlisted>);

/// The errors since a list last matched.
#[derive(Clone, Debug)]
struct Unlisted {
    errors: u64,
    latest: Call,
    at: MonoTime,
}

impl ExceptionLists {
    /// Records identical failed calls.
    pub(super) fn record(&mut self, services: &Services, now: MonoTime, view: &Service, call: &Call, calls: u32) {
        services.prune(&mut self.0);
        match view.breaker.policy().classify(call) {
            Outcome::Success => {
                let earlier = self.0.get(&view.name).filter(|earlier| now < earlier.at + KEPT_FOR);
                let errors = earlier.map_or(0, |earlier| earlier.errors) + u64::from(calls);
                self.0.insert(view.name.clone(), Unlisted { errors, latest: call.clone(), at: now });
            }
            Outcome::Ignored | Outcome::Cancelled => {}
            _ => _ = self.0.remove(&view.name),
        }
    }

    /// Returns each service whose list has missed many errors, with their number and the kind of the latest.
    pub fn unmatched(&self, services: &Services, now: MonoTime) -> impl Iterator<Item = (&ServiceName, u64, &str)> {
        let many = self.0.iter().filter(move |(_, of)| of.errors >= MANY && now < of.at + KEPT_FOR);
        many.filter_map(|(name, Unlisted { errors, latest, .. })| {
            // A reload may have corrected the list.
            let is_unlisted = services.view(name.as_str())?.breaker.policy().classify(latest) == Outcome::Success;
            is_unlisted.then(|| (name, *errors, latest.kind.as_ref().map_or("timeout", Kind::as_str)))
        })
    }
}

/// The errors that a list must miss to be reported: twice the default `failure_threshold`.
const MANY: u64 = 20;
const KEPT_FOR: Duration = Duration::from_secs(600);
