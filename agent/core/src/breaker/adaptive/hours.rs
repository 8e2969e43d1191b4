//! The calls of the last day, hour by hour.

use std::time::Duration;

use crate::calls::trailing::Trailing;
use crate::time::MonoTime;

/// The calls of an hour or another period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hour {
    pub calls: u64,
    pub failures: u64,
    /// The highest score that proved harmless.
    pub highest: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Hours {
    hours: Trailing<Hour, HOURS>,
    /// The start of this incarnation's history. `before` is the length of the history from earlier ones.
    since: Option<MonoTime>,
    before: Duration,
}

impl Hour {
    pub(super) fn add(&mut self, other: Self) {
        self.calls += other.calls;
        self.failures += other.failures;
        self.highest = self.highest.max(other.highest);
    }

    pub(super) fn sum(hours: impl IntoIterator<Item = Self>) -> Self {
        hours.into_iter().fold(Self::default(), |mut sum, hour| {
            sum.add(hour);
            sum
        })
    }
}

impl Hours {
    /// Adds calls to the current hour.
    pub(super) fn add(&mut self, now: MonoTime, calls: Hour) {
        self.since.get_or_insert(now);
        self.hours.at(now.count_of(HOUR)).add(calls);
    }

    pub(super) fn all(&self) -> Hour {
        Hour::sum(self.hours.all().iter().copied())
    }

    /// Returns the length of the history, a day at most.
    pub(super) fn known_for(&self, now: MonoTime) -> Duration {
        (self.before + self.since.map_or(Duration::ZERO, |since| now.since(since))).min(DAY)
    }

    /// Returns the last 24 hours, newest first.
    pub(super) fn backwards(&self) -> Vec<Hour> {
        self.hours.all()[..HOURS - 1].to_vec()
    }

    /// Restores hours, newest first, that were saved `away` ago.
    pub(super) fn restored(hours: &[Hour], away: Duration, known_for: Duration) -> Self {
        // A new incarnation starts a new hour.
        let away = (away.as_secs() / HOUR.as_secs()) as usize + 1;
        let mut restored = [Hour::default(); HOURS];
        restored.iter_mut().skip(away).zip(hours).for_each(|(hour, kept)| *hour = *kept);
        Self { hours: Trailing::from(restored), since: None, before: known_for }
    }

    /// Returns the current hour, the previous one, this hour yesterday, and the one after that.
    pub(super) fn around(&self, now: MonoTime) -> [Hour; 4] {
        [0, 1, 24, 23].map(|ago| self.hours.ago(now.count_of(HOUR), ago))
    }

    /// When the next hour begins.
    pub(super) fn turns_at(now: MonoTime) -> MonoTime {
        MonoTime::START + HOUR * u32::try_from(now.count_of(HOUR) + 1).unwrap_or(u32::MAX)
    }
}

/// The current hour plus a day.
const HOURS: usize = 25;

const HOUR: Duration = Duration::from_secs(60 * 60);

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
