//! Keeps the outcomes that cannot be sent now: those of unguarded calls, and those that found the queue full.
//!
//! Equal outcomes are merged, so memory does not grow with the call rate. Outcomes expire after five to ten seconds,
//! because an older failure would have left the default window, and must not open a service that has recovered.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::fast_path::interleave::weave;
use crate::wire::{BatchEntry, CallReport, Outcome};

/// Outcomes that wait for the agent.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    has_entries: AtomicBool,
    periods: Mutex<Vec<Period>>,
}

/// The outcomes of [`PERIOD`].
#[derive(Debug)]
struct Period {
    began: Instant,
    entries: Vec<BatchEntry>,
}

/// The result of adding an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Added {
    /// Whether it began a new period, so that the background task should be woken.
    pub(crate) is_first: bool,
    /// The number of outcomes that expired or found no room.
    pub(crate) lost: u64,
}

impl Backlog {
    pub(crate) fn add(&self, now: Instant, service: &str, call: CallReport) -> Added {
        // Only an abandoned call is judged by its duration. Rounding it lets more of them merge.
        let duration_us = call.duration_us.filter(|_| call.outcome == Outcome::Abandoned).map(|us| us - us % 10_000);
        let call = CallReport { duration_us, ..call };
        let mut periods = self.periods();
        let mut lost = expire(&mut periods, now);
        let is_first = periods.last().is_none_or(|period| now - period.began >= PERIOD);
        if is_first {
            periods.push(Period { began: now, entries: Vec::new() });
        }
        let entries = &mut periods.last_mut().expect("invariant: a period was just added").entries;
        match entries.iter().position(|entry| entry.call == call && entry.service == service) {
            Some(index) => entries[index].repeat = entries[index].repeat.saturating_add(1),
            None if entries.len() < ENTRIES_MAX => {
                entries.push(BatchEntry { service: service.to_owned(), call, repeat: 1 });
            }
            None => lost += 1,
        }
        self.has_entries.store(true, Ordering::Relaxed);
        Added { is_first, lost }
    }

    /// Removes a service's failures, which a success has outdated, and returns their number.
    pub(crate) fn drop_failures(&self, service: &str) -> u64 {
        let is_outdated = |entry: &mut BatchEntry| entry.call.outcome != Outcome::Success && entry.service == service;
        let mut periods = self.periods();
        let outdated = periods.iter_mut().flat_map(|period| period.entries.extract_if(.., is_outdated));
        outdated.map(|entry| u64::from(entry.repeat)).sum()
    }

    pub(crate) fn has_entries(&self) -> bool {
        self.has_entries.load(Ordering::Relaxed)
    }

    /// Takes the outcomes, with each service's successes spread among its failures. Also returns how many expired.
    pub(crate) fn take(&self, now: Instant) -> (Vec<BatchEntry>, u64) {
        let mut periods = self.periods();
        let lost = expire(&mut periods, now);
        self.has_entries.store(false, Ordering::Relaxed);
        let mut services: BTreeMap<String, (Vec<BatchEntry>, Vec<BatchEntry>)> = BTreeMap::new();
        for entry in periods.drain(..).flat_map(|period| period.entries) {
            let (successes, others) = services.entry(entry.service.clone()).or_default();
            if entry.call.outcome == Outcome::Success { successes } else { others }.push(entry);
        }
        drop(periods);
        (services.into_values().flat_map(|(successes, others)| weave(successes, others)).collect(), lost)
    }

    fn periods(&self) -> MutexGuard<'_, Vec<Period>> {
        self.periods.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes the periods that are too old, and returns their number of outcomes.
fn expire(periods: &mut Vec<Period>, now: Instant) -> u64 {
    let expired = periods.extract_if(.., |period| now - period.began >= 2 * PERIOD);
    expired.flat_map(|period| period.entries).map(|entry| u64::from(entry.repeat)).sum()
}

/// As long as the longest pause between attempts to connect.
const PERIOD: Duration = Duration::from_secs(5);

/// The most distinct outcomes of a period. Searching them takes a few microseconds.
const ENTRIES_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_failures_do_not_become_consecutive_failures() {
        let (backlog, now) = (Backlog::default(), Instant::now());
        let calls = std::iter::repeat_n(CallReport::failure("connect"), 20).chain(vec![CallReport::success(); 80]);
        let first: Vec<bool> = calls.map(|call| backlog.add(now, "a", call).is_first).collect();
        assert_eq!((first[0], first[1..].contains(&true)), (true, false));
        let (entries, lost) = backlog.take(now);
        let runs: Vec<_> = entries.iter().map(|entry| (entry.call.outcome, entry.repeat)).collect();
        assert_eq!((runs, lost), ([(Outcome::Success, 4), (Outcome::Failure, 1)].repeat(20), 0));
        assert!(!backlog.has_entries());
    }

    #[test]
    fn old_and_excess_outcomes_are_counted_as_lost() {
        let (backlog, start) = (Backlog::default(), Instant::now());
        let add = |at, service: &str| backlog.add(at, service, CallReport::success()).lost;
        let lost: u64 = (0..=ENTRIES_MAX).map(|service| add(start, &service.to_string())).sum();
        assert_eq!((lost, add(start + PERIOD, "recent")), (1, 0));
        let (entries, lost) = backlog.take(start + 2 * PERIOD);
        assert_eq!((entries.len(), entries[0].service.as_str(), lost), (1, "recent", ENTRIES_MAX as u64));
    }
}
