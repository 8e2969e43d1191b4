//! The core's monotonic time: nanoseconds since this agent started.
//!
//! It is a plain number, not a clock's instant. So tests can write `MonoTime::from_millis(1_500)`, simulations start at
//! zero, and a step of the wall clock does not affect it. It is never sent to another host; messages carry ages.
//! Arithmetic saturates: 64 bits of nanoseconds last 584 years, and a policy cannot ask for more than a year.

use std::time::Duration;

/// Nanoseconds since the agent started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonoTime(u64);

impl MonoTime {
    pub const START: Self = Self(0);

    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the number of whole `span`s since the start, which is the index of the current time slice.
    pub fn count_of(self, span: Duration) -> u64 {
        self.0 / u64::try_from(span.as_nanos()).unwrap_or(u64::MAX).max(1)
    }

    /// Subtracts `time`, saturating at the start.
    pub fn before(self, time: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns the time since `earlier`, or zero if that is later.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// A moment that may precede the agent's start, such as an event on a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(i64);

impl Moment {
    /// Returns the moment `age` before `now`.
    pub fn before(now: MonoTime, age: Duration) -> Self {
        let age = i64::try_from(age.as_nanos()).unwrap_or(i64::MAX);
        Self(i64::try_from(now.0).unwrap_or(i64::MAX).saturating_sub(age))
    }

    /// How long ago that was at `now`; zero if it is still to come.
    pub fn age(self, now: MonoTime) -> Duration {
        let age = i64::try_from(now.0).unwrap_or(i64::MAX).saturating_sub(self.0);
        Duration::from_nanos(u64::try_from(age).unwrap_or(0))
    }

    /// Returns the time `wait` after this moment, but no earlier than the start.
    pub fn after(self, wait: Duration) -> MonoTime {
        let wait = i64::try_from(wait.as_nanos()).unwrap_or(i64::MAX);
        MonoTime(u64::try_from(self.0.saturating_add(wait)).unwrap_or(0))
    }
}

impl std::ops::Add<Duration> for MonoTime {
    type Output = Self;

    fn add(self, wait: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests;
