//! Which event a full log drops: first ramp steps, then events of the service that has the most, then the oldest.
//!
//! An overloaded service takes several ramp steps a second, and a flapping one changes state as often. Dropping the
//! oldest event would soon leave nothing else.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use breaker_client::wire::Event;

use crate::core::name::top_of;

/// The numbers of the events that may be dropped, oldest first.
#[derive(Debug, Default)]
pub(super) struct Retention {
    ramp_steps: VecDeque<u64>,
    /// The other events. Instances count towards their service.
    by_service: BTreeMap<Box<str>, VecDeque<u64>>,
    /// The services with more than [`FAIR_SHARE`] of those.
    noisy: BTreeSet<Box<str>>,
}

impl Retention {
    pub(super) fn add(&mut self, number: u64, event: &Event) {
        if matches!(event, Event::Share { .. }) {
            return self.ramp_steps.push_back(number);
        }
        let numbers = self.by_service.entry(owner(event).into()).or_default();
        numbers.push_back(number);
        if numbers.len() > FAIR_SHARE {
            self.noisy.insert(owner(event).into());
        }
    }

    /// Removes and returns the number of the event to drop, given the oldest event of the log.
    pub(super) fn evict(&mut self, oldest: &Event) -> Option<u64> {
        if let Some(step) = self.ramp_steps.pop_front() {
            return Some(step);
        }
        let noisiest = self.noisy.iter().max_by_key(|service| self.by_service.get(*service).map(VecDeque::len));
        let service = noisiest.cloned().unwrap_or_else(|| owner(oldest).into());
        let numbers = self.by_service.get_mut(&service)?;
        let number = numbers.pop_front();
        if numbers.len() <= FAIR_SHARE {
            self.noisy.remove(&service);
        }
        if numbers.is_empty() {
            self.by_service.remove(&service);
        }
        number
    }
}

fn owner(event: &Event) -> &str {
    event.service().map_or("", top_of)
}

/// The events of about three outages.
const FAIR_SHARE: usize = 32;
