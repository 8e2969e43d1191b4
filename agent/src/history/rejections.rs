//! The periods in which this host rejected calls, each with its cause. Pure.
//!
//! Times are those of the wall clock, because users take them from their applications' logs. A full log drops the
//! oldest period of the service that has the most, so that a flapping service does not displace the others.

use std::collections::BTreeMap;

use breaker_client::views::{RecordGap, RejectionCause, RejectionPeriod};
use serde::{Deserialize, Serialize};

use crate::core::name::{levels, top_of};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RejectionLog {
    /// By number, which is the order of their starts.
    periods: BTreeMap<u64, RejectionPeriod>,
    /// The ongoing periods of each service, at most one for each code.
    ongoing: BTreeMap<String, Vec<u64>>,
    /// The numbers of each top-level service, oldest first.
    by_service: BTreeMap<String, Vec<u64>>,
    next: u64,
    /// When recording began, or the last rejection of a period that was dropped early.
    complete_since_ms: u64,
    gaps: Vec<RecordGap>,
}

/// The log as the state file has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedRejections {
    pub complete_since_ms: u64,
    pub gaps: Vec<RecordGap>,
    /// Each period after its number.
    pub periods: Vec<(u64, RejectionPeriod)>,
}

impl RejectionLog {
    pub fn since(unix_ms: u64) -> Self {
        Self { complete_since_ms: unix_ms, ..Self::default() }
    }

    /// Restored periods have ended. `gap` is the time from the last save to the agent's start.
    pub fn restore(saved: SavedRejections, gap: RecordGap) -> Self {
        let mut log = Self { gaps: saved.gaps, ..Self::since(saved.complete_since_ms) };
        log.gaps.push(gap);
        for dropped in log.gaps.drain(..log.gaps.len().saturating_sub(GAPS_MAX)) {
            log.complete_since_ms = log.complete_since_ms.max(dropped.until_ms);
        }
        for (number, period) in saved.periods {
            log.next = log.next.max(number);
            log.insert(RejectionPeriod { is_ongoing: false, ..period });
        }
        log
    }

    pub fn saved(&self) -> SavedRejections {
        let periods = self.periods.iter().map(|(number, period)| (*number, period.clone())).collect();
        SavedRejections { complete_since_ms: self.complete_since_ms, gaps: self.gaps.clone(), periods }
    }

    /// Adds calls to the ongoing period with this code. Returns whether there is one.
    pub fn extend(&mut self, unix_ms: u64, service: &str, code: &str, calls: u32) -> bool {
        let mut numbers = self.ongoing.get(service).into_iter().flatten();
        let number = numbers.find(|number| self.periods.get(number).is_some_and(|period| period.code == code));
        let Some(period) = number.and_then(|number| self.periods.get_mut(number)) else { return false };
        (period.calls, period.last_ms) = (period.calls + u64::from(calls), period.last_ms.max(unix_ms));
        true
    }

    pub fn begin(&mut self, unix_ms: u64, service: &str, cause: RejectionCause, is_limit: bool, calls: u32) {
        self.insert(RejectionPeriod {
            service: service.to_owned(),
            code: cause.code.clone(),
            first_ms: unix_ms,
            last_ms: unix_ms,
            calls: calls.into(),
            is_ongoing: true,
            is_limit,
            cause: Some(cause),
        });
    }

    /// Ends the ongoing periods that `is_over` selects, and returns them.
    pub fn end(&mut self, mut is_over: impl FnMut(&RejectionPeriod) -> bool) -> Vec<RejectionPeriod> {
        let mut ended = Vec::new();
        self.ongoing.retain(|_, numbers| {
            numbers.retain(|number| {
                let Some(period) = self.periods.get_mut(number) else { return false };
                if is_over(period) {
                    period.is_ongoing = false;
                    ended.push(period.clone());
                }
                period.is_ongoing
            });
            !numbers.is_empty()
        });
        ended
    }

    /// Drops the oldest periods once they have passed the retention.
    pub fn expire(&mut self, unix_ms: u64) {
        while let Some((&number, oldest)) = self.periods.first_key_value()
            && !oldest.is_ongoing
            && oldest.last_ms.saturating_add(RETENTION_MS) < unix_ms
        {
            self.remove(number);
        }
    }

    /// The latest ongoing period of a service, or else of its nearest ancestor that has one.
    pub fn ongoing_on_path(&self, service: &str) -> Option<&RejectionPeriod> {
        let numbers = levels(service).find_map(|level| self.ongoing.get(level))?;
        numbers.iter().filter_map(|number| self.periods.get(number)).max_by_key(|period| period.last_ms)
    }

    /// The periods of a service, its instances and its ancestors, newest first.
    pub fn of<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a RejectionPeriod> {
        let is_within = |inner: &str, outer: &str| levels(inner).any(|level| level == outer);
        let numbers = self.by_service.get(top_of(service)).into_iter().flatten().rev();
        let periods = numbers.filter_map(|number| self.periods.get(number));
        periods.filter(move |period| is_within(&period.service, service) || is_within(service, &period.service))
    }

    pub fn gaps(&self) -> &[RecordGap] {
        &self.gaps
    }

    pub fn complete_since_ms(&self, unix_ms: u64) -> u64 {
        self.complete_since_ms.max(unix_ms.saturating_sub(RETENTION_MS))
    }

    fn insert(&mut self, period: RejectionPeriod) {
        if self.periods.len() >= PERIODS_MAX {
            self.make_room();
        }
        let number = self.next;
        self.next = self.next.saturating_add(1);
        if period.is_ongoing {
            self.ongoing.entry(period.service.clone()).or_default().push(number);
        }
        self.by_service.entry(top_of(&period.service).to_owned()).or_default().push(number);
        self.periods.insert(number, period);
    }

    /// An ongoing period is dropped only if its service has no other.
    fn make_room(&mut self) {
        let fullest =
            self.by_service.values().max_by_key(|numbers| (numbers.len(), std::cmp::Reverse(numbers.first())));
        let Some(numbers) = fullest else { return };
        let has_ended = |number: &&u64| self.periods.get(number).is_some_and(|period| !period.is_ongoing);
        if let Some(dropped) = numbers.iter().find(has_ended).or(numbers.first()).copied().and_then(|n| self.remove(n))
        {
            self.complete_since_ms = self.complete_since_ms.max(dropped.last_ms);
        }
    }

    fn remove(&mut self, number: u64) -> Option<RejectionPeriod> {
        let period = self.periods.remove(&number)?;
        for (index, key) in [(&mut self.ongoing, &*period.service), (&mut self.by_service, top_of(&period.service))] {
            let Some(numbers) = index.get_mut(key) else { continue };
            numbers.retain(|other| *other != number);
            if numbers.is_empty() {
                index.remove(key);
            }
        }
        Some(period)
    }
}

/// A week, so that a weekend's rejections can still be explained.
const RETENTION_MS: u64 = 7 * 86_400_000;

/// Each takes less than a kilobyte.
const PERIODS_MAX: usize = 2_048;

const GAPS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    fn add_ended(log: &mut RejectionLog, unix_ms: u64, service: &str) {
        log.begin(unix_ms, service, RejectionCause::default(), false, 1);
        log.end(|period| period.service == service);
    }

    fn starts(log: &RejectionLog, service: &str) -> Vec<u64> {
        log.of(service).map(|period| period.first_ms).collect()
    }

    #[test]
    fn a_flapping_service_displaces_only_its_own_periods() {
        let mut log = RejectionLog::since(1);
        add_ended(&mut log, 10, "payments");
        log.begin(20, "search/a", RejectionCause::default(), false, 1);
        (0..PERIODS_MAX as u64).for_each(|index| add_ended(&mut log, 100 + index, "search/b"));
        assert_eq!((starts(&log, "payments"), starts(&log, "search/a")), (vec![10], vec![20]));
        assert_eq!((log.periods.len(), log.complete_since_ms(5_000)), (PERIODS_MAX, 101));
    }

    #[test]
    fn a_service_has_the_periods_of_its_instances_and_ancestors() {
        let mut log = RejectionLog::default();
        for (unix_ms, service) in [(1, "pay"), (2, "pay/a"), (3, "pay/b"), (4, "payments")] {
            add_ended(&mut log, unix_ms, service);
        }
        assert_eq!((starts(&log, "pay"), starts(&log, "pay/a")), (vec![3, 2, 1], vec![2, 1]));
    }

    #[test]
    fn a_period_is_kept_for_a_week() {
        let mut log = RejectionLog::default();
        add_ended(&mut log, 10, "pay");
        log.expire(10 + RETENTION_MS);
        assert_eq!(RejectionLog::restore(log.saved(), RecordGap::default()).periods, log.periods);
        assert_eq!(starts(&log, "pay"), [10]);
        log.expire(11 + RETENTION_MS);
        assert_eq!((starts(&log, "pay"), log.complete_since_ms(11 + RETENTION_MS)), (vec![], 11));
    }
}
