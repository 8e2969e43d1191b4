//! How long the calls of one caller to one service usually take, and how many fail: in the last days, and at this time of the day.

use std::time::Duration;

use super::Observation;
use crate::core::calls::durations::Durations;
use crate::core::calls::trailing::Trailing;
use crate::core::time::MonoTime;

/// See the file's head.
#[derive(Clone, Debug, Default)]
pub(super) struct Learned {
    /// Of the present day, and of the one before.
    days: [Period; 2],
    since: MonoTime,
    /// What is learned soon.
    fresh: Period,
    fresh_since: MonoTime,
    /// Of the present hour, and its number.
    hour: Period,
    number: u64,
    /// What was usual in each of the last hours, once one is over.
    hours: Option<Box<Trailing<UsualHour, HOURS>>>,
    limit: Option<Limit>,
}

/// Some calls.
#[derive(Clone, Debug, Default)]
struct Period {
    calls: u64,
    failed: u64,
    /// Of those that did not fail.
    durations: Durations,
}

/// What was usual in an hour.
#[derive(Clone, Copy, Debug, Default)]
struct UsualHour {
    /// Nine in ten calls took no longer, in microseconds.
    took: u32,
    /// So many calls of a thousand failed.
    failing: i32,
}

/// Longer than this is unusual, as found in this hour when so many calls were known.
#[derive(Clone, Copy, Debug)]
struct Limit {
    at: Duration,
    hour: u64,
    known: u64,
}

impl Learned {
    pub(super) fn learn(&mut self, now: MonoTime, calls: &Observation<'_>) {
        // Few calls are learned at once, or nothing would be known for long. Not every client says how long each took.
        let known = if self.fresh.durations.total() > 0 { self.timed() } else { self.calls() };
        if now.since(self.fresh_since) > SOON || known < FEW {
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
                    *self.hours.get_or_insert_default().at(self.number) = hour.usual();
                }
                self.number = number;
            }
        }
        self.fresh.calls += u64::from(calls.calls);
        if calls.failed {
            self.fresh.failed += u64::from(calls.calls);
        } else if let Some(took) = calls.took {
            // Of many calls that is the mean, which says no more than one of them.
            self.fresh.durations.note(took, 1);
        }
    }

    /// Forgets what was usual of late. What is so at some hours stays: a service may be slow each night.
    pub(super) fn begin_anew(&mut self) {
        *self = Self { hours: std::mem::take(&mut self.hours), number: self.number, ..Self::default() };
    }

    pub(super) fn calls(&self) -> u64 {
        self.days[0].calls + self.days[1].calls
    }

    /// Longer than this is unusual; nothing while too little is known.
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
        // Of a few calls the longest says little yet.
        let longest = all.quantile(NINE_IN_TEN)? * if known < FEW { 2 } else { 1 };
        let at_this_time = self.at_this_time(hour).map(|usual| usual.took).max().unwrap_or(0);
        let at = longest.max(Duration::from_micros(at_this_time.into())) + HARMLESS;
        self.limit = Some(Limit { at, hour, known });
        Some(at)
    }

    /// So many calls of a thousand usually fail.
    pub(super) fn failing(&self, now: MonoTime) -> i32 {
        let lately = per_mille(self.days[0].failed + self.days[1].failed, self.calls());
        self.at_this_time(now.count_of(HOUR)).map(|usual| usual.failing.min(FAILING_MAX)).fold(lately, i32::max)
    }

    /// Calls of which is known how long they took.
    fn timed(&self) -> u64 {
        self.days.iter().map(|day| day.durations.total()).sum()
    }

    /// What was usual yesterday in this hour, the one before and the two that followed. Not every night begins on time, and of
    /// the first hour of one nothing may have been learned, because there was a warning.
    fn at_this_time(&self, hour: u64) -> impl Iterator<Item = UsualHour> {
        self.hours.iter().flat_map(move |hours| (22..=25).map(move |ago| hours.ago(hour, ago)))
    }
}

impl Period {
    fn add(&mut self, other: &Self) {
        self.calls += other.calls;
        self.failed += other.failed;
        self.durations.merge(&other.durations);
    }

    fn usual(&self) -> UsualHour {
        let took = self.durations.quantile(NINE_IN_TEN).unwrap_or_default();
        UsualHour {
            took: u32::try_from(took.as_micros()).unwrap_or(u32::MAX),
            failing: per_mille(self.failed, self.calls),
        }
    }
}

/// So many of a thousand.
pub(super) fn per_mille(some: u64, all: u64) -> i32 {
    i32::try_from(some.saturating_mul(1_000).checked_div(all).unwrap_or(0)).unwrap_or(1_000)
}

/// With fewer calls nothing is usual yet.
pub(super) const LEAST: u64 = 3;

/// With fewer calls nobody knows what nine in ten take.
const FEW: u64 = 9;

const NINE_IN_TEN: u32 = 900;

/// More than so many failures of a thousand were a trouble, however long it lasted, and are none of the day's habits.
const FAILING_MAX: i32 = 500;

/// What is usual was seen in the last one or two days, so that quiet nights do not make busy days unusual.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

const HOUR: Duration = Duration::from_secs(60 * 60);

/// So many are remembered: a day, and the hour before.
const HOURS: usize = 25;

/// Calls are learned so late: a service that is slow from now on must not teach that this is usual before it is noticed.
const SOON: Duration = Duration::from_secs(20);

/// Waiting so much longer harms nobody.
const HARMLESS: Duration = Duration::from_millis(25);
