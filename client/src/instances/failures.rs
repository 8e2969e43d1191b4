//! A service's recent failures. Retries avoid their instances, and a few instances do not open the local breaker.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::name::Name;

#[derive(Debug, Default)]
pub(super) struct RecentFailures {
    /// Each is kept until the next call: of the process, or of its caller.
    latest: Option<(Name, Instant)>,
    by_caller: BTreeMap<u64, (Name, Instant)>,
    /// The instances that have failed since the service's last answer.
    unanswered: Vec<Name>,
    /// How many of the service's next failures are only those of an instance, and until when.
    confined: Option<(u32, Instant)>,
}

impl RecentFailures {
    pub(super) fn avoid(&mut self, now: Instant, name: &Name, caller: u64) {
        if self.by_caller.len() >= CALLERS_MAX {
            self.by_caller.pop_first();
        }
        self.by_caller.insert(caller, self.latest.insert((Name::clone(name), now)).clone());
    }

    /// Returns the instances whose calls a choice may be repeating, the likelier first.
    pub(super) fn to_avoid(&self, now: Instant, caller: u64) -> impl Iterator<Item = &Name> {
        let failures = self.by_caller.get(&caller).into_iter().chain(&self.latest);
        failures.filter(move |(_, at)| now - *at < RETRIED_WITHIN).map(|(name, _)| name)
    }

    pub(super) fn record_start(&mut self, caller: u64) {
        self.latest = None;
        self.by_caller.remove(&caller);
    }

    pub(super) fn record_answer(&mut self) {
        self.unanswered.clear();
    }

    pub(super) fn record_failure(&mut self, now: Instant, name: &Name, offered: usize) {
        if self.unanswered.len() <= FEW && !self.unanswered.contains(name) {
            self.unanswered.push(Name::clone(name));
        }
        let earlier = self.confined.filter(|(_, until)| now < *until).map_or(0, |(failures, _)| failures);
        let has_alternative = self.unanswered.len() <= FEW && self.unanswered.len() < offered;
        self.confined = has_alternative.then(|| (earlier.saturating_add(1), now + REPORTED_WITHIN));
    }

    pub(super) fn take_confined(&mut self, now: Instant) -> bool {
        let confined = self.confined.filter(|(failures, until)| *failures > 0 && now < *until);
        self.confined = confined.map(|(failures, until)| (failures - 1, until));
        confined.is_some()
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        self.by_caller.retain(|_, (_, at)| now - *at < RETRIED_WITHIN);
    }
}

const RETRIED_WITHIN: Duration = Duration::from_secs(30);
const REPORTED_WITHIN: Duration = Duration::from_secs(1);
const CALLERS_MAX: usize = 4_096;

/// Failures of more instances are an outage of the service.
const FEW: usize = 4;
