//! The ages of calls in flight.
//!
//! Clients report counts, not single calls. So calls are kept in cohorts by their start, and a call that ends leaves
//! the cohort that best fits its duration. The total is exact, and the ages are estimates.

use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ages {
    /// The oldest comes first. No cohort is empty.
    cohorts: Vec<Cohort>,
    /// The number of leading cohorts that are overdue.
    overdue_len: usize,
    /// The number of calls that have begun so far.
    pub(super) begun: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cohort {
    pub(super) began: MonoTime,
    calls: u64,
    /// How many calls began before this cohort.
    pub(super) position: u64,
}

impl Ages {
    pub(super) fn begin(&mut self, now: MonoTime, calls: u64) {
        match self.cohorts.last_mut() {
            _ if calls == 0 => {}
            Some(newest) if now.since(newest.began) < RESOLUTION => newest.calls += calls,
            _ => self.cohorts.push(Cohort { began: now, calls, position: self.begun }),
        }
        self.begun += calls;
        if self.cohorts.len() > COHORTS_MAX {
            self.merge_closest(now);
        }
    }

    /// Removes the calls whose start is closest to `began`. Returns how many of them were overdue.
    pub(super) fn end(&mut self, began: MonoTime, calls: u64) -> u64 {
        let began = began.before(RESOLUTION / 2);
        self.remove(calls, |ages| {
            let next = ages.cohorts.partition_point(|cohort| cohort.began < began).min(ages.cohorts.len() - 1);
            let distance = |index: &usize| ages.cohorts[*index].began.as_nanos().abs_diff(began.as_nanos());
            std::cmp::min_by_key(next.saturating_sub(1), next, distance)
        })
    }

    /// Removes calls of unknown duration, overdue ones last. Returns how many of them were overdue.
    pub(super) fn end_untimed(&mut self, calls: u64) -> u64 {
        self.remove(calls, |ages| if ages.overdue_len < ages.cohorts.len() { ages.overdue_len } else { 0 })
    }

    /// Marks the calls that began before `limit` as overdue. Returns those that were not marked yet.
    pub(super) fn mark_overdue(&mut self, limit: MonoTime) -> &[Cohort] {
        let marked = self.overdue_len;
        self.overdue_len += self.on_time().partition_point(|cohort| cohort.began < limit);
        &self.cohorts[marked..self.overdue_len]
    }

    pub(super) fn all(&self) -> &[Cohort] {
        &self.cohorts
    }

    pub(super) fn overdue(&self) -> &[Cohort] {
        &self.cohorts[..self.overdue_len]
    }

    pub(super) fn on_time(&self) -> &[Cohort] {
        &self.cohorts[self.overdue_len..]
    }

    fn remove(&mut self, mut calls: u64, choose: impl Fn(&Self) -> usize) -> u64 {
        let mut overdue = 0;
        while calls > 0 && !self.cohorts.is_empty() {
            let index = choose(self);
            let (taken, is_overdue) = (calls.min(self.cohorts[index].calls), index < self.overdue_len);
            self.cohorts[index].calls -= taken;
            calls -= taken;
            overdue += if is_overdue { taken } else { 0 };
            if self.cohorts[index].calls == 0 {
                self.cohorts.remove(index);
                self.overdue_len -= usize::from(is_overdue);
            }
        }
        if self.cohorts.is_empty() {
            self.cohorts.shrink_to(IDLE_CAPACITY);
        }
        overdue
    }

    /// Merges the two neighbours whose ages differ by the smallest factor. They take the younger age.
    #[cold]
    fn merge_closest(&mut self, now: MonoTime) {
        let age = |index: usize| now.since(self.cohorts[index].began).as_millis() + 1;
        let candidates = (1..self.cohorts.len()).filter(|index| *index != self.overdue_len);
        // The gap to the cohort before the pair counts too, or a merged cohort would keep getting younger.
        let spread = |index: &usize| age(index.saturating_sub(2)) * 1_000 / age(*index);
        if let Some(index) = candidates.skip(1).min_by_key(spread) {
            let older = self.cohorts.remove(index - 1);
            self.cohorts[index - 1].calls += older.calls;
            self.overdue_len -= usize::from(index < self.overdue_len);
        }
    }
}

pub(super) fn count<'a>(cohorts: impl IntoIterator<Item = &'a Cohort>) -> u64 {
    cohorts.into_iter().map(|cohort| cohort.calls).sum()
}

/// Returns the cohorts that began at or after `then`.
pub(super) fn since(cohorts: &[Cohort], then: MonoTime) -> &[Cohort] {
    &cohorts[cohorts.partition_point(|cohort| cohort.began < then)..]
}

/// Clients report about this often.
const RESOLUTION: Duration = Duration::from_millis(10);

/// Enough cohorts to estimate ages between 10 ms and an hour to within a tenth.
const COHORTS_MAX: usize = 255;

/// The capacity that is kept when no call is in flight. More is needed only in a hang or a burst.
const IDLE_CAPACITY: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_leaves_the_cohort_that_fits_its_duration() {
        let (mut ages, at) = (Ages::default(), MonoTime::from_millis);
        for ms in [100, 900, 1_000] {
            ages.begin(at(ms), 2);
        }
        assert_eq!(count(ages.mark_overdue(at(500))), 2);
        assert_eq!([ages.end(at(880), 3), ages.end(at(130), 1), ages.end_untimed(1)], [0, 1, 0]);
        assert_eq!((ages.end_untimed(5), count(ages.all())), (1, 0));
    }

    #[test]
    fn merging_keeps_the_total_and_never_overstates_an_age() {
        let mut ages = Ages::default();
        (0..6_000).for_each(|call| ages.begin(MonoTime::from_millis(call * 10), 1));
        assert_eq!((ages.all().len(), count(ages.all())), (COHORTS_MAX, 6_000));
        for newest in [50, 500, 5_000] {
            let found = count(since(ages.all(), MonoTime::from_millis((6_000 - newest) * 10)));
            assert!((newest..=newest * 11 / 10).contains(&found), "{found} instead of {newest}");
        }
    }
}
