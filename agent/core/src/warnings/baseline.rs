//! The baseline latency and failure rate of one caller's calls to one service: over the last days, and by time of day.
//!
//! It keeps a caller with heavy requests from causing a warning, and a nightly slowdown from warning more than once. It
//! is not saved across restarts.

use std::time::Duration;

use super::Observation;
use crate::calls::durations::Durations;
use crate::calls::trailing::Trailing;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub(super) struct LinkBaseline {
    /// The current day and the previous one.
    days: [Period; 2],
    since: MonoTime,
    /// Recent calls that are not yet in the baseline.
    fresh: Period,
    fresh_since: MonoTime,
    /// The current hour; `number` is its index.
    hour: Period,
    number: u64,
    /// The baselines of past hours, allocated when the first one ends.
    hours: Option<Box<Trailing<HourBaseline, HOURS>>>,
    limit: Option<Limit>,
}

/// The calls of a period.
#[derive(Clone, Debug, Default)]
struct Period {
    calls: u64,
    failed: u64,
    /// The durations of the calls that did not fail.
    durations: Durations,
}

/// The baseline of one hour.
#[derive(Clone, Copy, Debug, Default)]
struct HourBaseline {
    /// The 90th percentile, in microseconds.
    took: u32,
    /// Failures per thousand calls.
    failing: i32,
}

/// The cached latency threshold, with the hour and the number of calls for which it was computed.
#[derive(Clone, Copy, Debug)]
struct Limit {
    at: Duration,
    hour: u64,
    known: u64,
}

impl LinkBaseline {
    /// Adds calls to the baseline. They enter it after a delay, unless `is_early` says that the baseline has been too
    /// young to include them.
    pub(super) fn learn(&mut self, now: MonoTime, calls: &Observation<'_>, is_early: bool) {
        // The first calls are learned at once, to get a baseline quickly. Not every client reports durations.
        let known = if self.fresh.durations.total() > 0 { self.timed() } else { self.calls() };
        if now.since(self.fresh_since) > SOON || known < FEW || is_early {
            if now.since(self.since) > DAY {
                self.days[1] = std::mem::take(&mut self.days[0]);
                (self.since, self.limit) = (now, None);
            }
            let fresh = std::mem::take(&mut self.fresh);
            self.days[0].add(&fresh);
            self.hour.add(&fresh);
            self.fresh_since = now;
            let number = now.count_of(HOUR);
            if number != self.number {
                let hour = std::mem::take(&mut self.hour);
                if hour.calls >= FEW {
                    *self.hours.get_or_insert_default().at(self.number) = hour.baseline();
                }
                self.number = number;
            }
        }
        self.fresh.calls += u64::from(calls.calls);
        if calls.failed {
            self.fresh.failed += u64::from(calls.calls);
        } else if let Some(took) = calls.took {
            // A batch reports only its mean, so it counts as one sample.
            self.fresh.durations.note(took, 1);
        }
    }

    /// Forgets the recent baseline. The hourly ones stay, because a service may be slow every night.
    pub(super) fn begin_anew(&mut self) {
        *self = Self { hours: std::mem::take(&mut self.hours), number: self.number, ..Self::default() };
    }

    pub(super) fn calls(&self) -> u64 {
        self.days[0].calls + self.days[1].calls
    }

    /// Returns the caller's own 90th percentile, or `None` with too few samples.
    pub(super) fn limit(&mut self, now: MonoTime) -> Option<Duration> {
        let known = self.timed();
        if known < LEAST {
            return None;
        }
        let hour = now.count_of(HOUR);
        if let Some(limit) = self.limit
            && limit.hour == hour
            && known <= limit.known + limit.known / 16
        {
            return Some(limit.at);
        }
        let mut all = self.days[0].durations.clone();
        all.merge(&self.days[1].durations);
        // A few samples are unreliable, so the threshold is doubled.
        let longest = all.quantile(NINE_IN_TEN)? * if known < FEW { 2 } else { 1 };
        let at_this_time = self.at_this_time(hour).map(|baseline| baseline.took).max().unwrap_or(0);
        let at = longest.max(Duration::from_micros(at_this_time.into()));
        self.limit = Some(Limit { at, hour, known });
        Some(at)
    }

    /// Returns the baseline failures per thousand calls.
    pub(super) fn failing(&self, now: MonoTime) -> i32 {
        let lately = per_mille(self.days[0].failed + self.days[1].failed, self.calls());
        self.at_this_time(now.count_of(HOUR)).map(|baseline| baseline.failing.min(FAILING_MAX)).fold(lately, i32::max)
    }

    /// The number of calls with a known duration.
    fn timed(&self) -> u64 {
        self.days.iter().map(|day| day.durations.total()).sum()
    }

    /// Returns yesterday's baselines for this hour, the one before and the two after. Nightly load does not always
    /// start on time, and a warning may have kept its first hour from being learned.
    fn at_this_time(&self, hour: u64) -> impl Iterator<Item = HourBaseline> {
        self.hours.iter().flat_map(move |hours| (22..=25).map(move |ago| hours.ago(hour, ago)))
    }
}

impl Period {
    fn add(&mut self, other: &Self) {
        self.calls += other.calls;
        self.failed += other.failed;
        self.durations.merge(&other.durations);
    }

    fn baseline(&self) -> HourBaseline {
        let took = self.durations.quantile(NINE_IN_TEN).unwrap_or_default();
        HourBaseline {
            took: u32::try_from(took.as_micros()).unwrap_or(u32::MAX),
            failing: per_mille(self.failed, self.calls),
        }
    }
}

pub(super) fn per_mille(some: u64, all: u64) -> i32 {
    i32::try_from(some.saturating_mul(1_000).checked_div(all).unwrap_or(0)).unwrap_or(1_000)
}

/// Fewest calls for a baseline.
pub(super) const LEAST: u64 = 3;

/// Fewest calls for a 90th percentile.
const FEW: u64 = 9;

const NINE_IN_TEN: u32 = 900;

/// The highest hourly baseline, in failures per thousand. More is an outage, not a daily pattern, however long it
/// lasts.
const FAILING_MAX: i32 = 500;

/// The baseline covers the last one or two days, so that quiet nights do not make busy days unusual.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

const HOUR: Duration = Duration::from_secs(60 * 60);

/// Hours kept: a day, and the hour before.
const HOURS: usize = 25;

/// The delay before calls are learned, so that a slowdown is detected before it enters the baseline.
const SOON: Duration = Duration::from_secs(20);
