//! A token bucket that can go into debt. It counts in the time that the whole limit needs to earn the tokens, so that
//! one call an hour is as exact as a million a second.

use std::time::Duration;

use crate::policy::{Rate, RateLimit};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bucket {
    /// In nanoseconds. It is negative in debt.
    balance: i64,
    filled_at: MonoTime,
    /// The part of the limit at which it fills.
    pub(super) share: Rate,
    /// The highest balance.
    capacity: i64,
    /// The tokens that it had no room for.
    overflow: Duration,
}

impl Bucket {
    /// Returns a full bucket.
    pub(super) fn new(now: MonoTime, share: Rate, capacity: Duration) -> Self {
        Self { balance: nanos(capacity), filled_at: now, share, capacity: nanos(capacity), overflow: Duration::ZERO }
    }

    pub(super) fn debt(&self, now: MonoTime) -> Duration {
        self.shortfall(now, 0)
    }

    /// How far the balance is below `needed` nanoseconds.
    pub(super) fn shortfall(&self, now: MonoTime, needed: i64) -> Duration {
        Duration::from_nanos(u64::try_from(needed - self.balance(now)).unwrap_or(0))
    }

    /// Takes `cost` nanoseconds, or returns them if that is negative.
    pub(super) fn charge(&mut self, now: MonoTime, cost: i64, debt_max: Duration) {
        self.fill(now);
        let balance = self.balance.saturating_sub(cost);
        self.balance = balance.clamp(-nanos(debt_max), self.capacity);
    }

    pub(super) fn credit(&mut self, tokens: Duration) {
        self.balance = self.balance.saturating_add(nanos(tokens)).min(self.capacity);
    }

    pub(super) fn take_overflow(&mut self, now: MonoTime) -> Duration {
        self.fill(now);
        std::mem::take(&mut self.overflow)
    }

    pub(super) fn resize(&mut self, now: MonoTime, share: Rate, capacity: Duration) {
        *self = Self { balance: self.balance(now).min(nanos(capacity)), ..Self::new(now, share, capacity) };
    }

    /// Keeps a debt at the same number of calls under another limit, up to one period.
    pub(super) fn convert(&mut self, now: MonoTime, from: RateLimit, to: RateLimit) {
        let debt = self.debt(now).as_nanos() * to.gap().as_nanos() / from.gap().as_nanos();
        (self.balance, self.filled_at) = (-i64::try_from(debt).unwrap_or(i64::MAX).min(nanos(to.per)), now);
    }

    fn fill(&mut self, now: MonoTime) {
        let room = Duration::from_nanos(self.capacity.abs_diff(self.balance));
        self.overflow += part_of(now.since(self.filled_at), self.share).saturating_sub(room);
        (self.balance, self.filled_at) = (self.balance(now), now);
    }

    fn balance(&self, now: MonoTime) -> i64 {
        self.balance.saturating_add(nanos(part_of(now.since(self.filled_at), self.share))).min(self.capacity)
    }
}

pub(super) fn part_of(time: Duration, share: Rate) -> Duration {
    time.saturating_mul(share.ppm()) / Rate::ALL.ppm()
}

pub(super) fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}
