//! What is normal for a service: how long its calls take where there is no queue, and the part of them that fails anyhow.
//!
//! Both are learnt in the first stages of a ramp, where nothing is overloaded yet.
//!
//! **Time.** The probes say it first, but all three may have been unlucky, and what is added to a slow one hides a queue. So
//! the first calls of a ramp are looked at too, here and on all other hosts. But hosts differ: one is farther from the service,
//! another asks it for more, and a third lies. So what the fastest of the own calls took is no queue, whatever others say; and
//! until there were some, less than half of what the probes say is not believed.
//!
//! **Failures.** A service that comes back with 15 % errors is late by 2 s, and by 8 if that is learnt slowly. What begins to
//! fail later may well be too much, and is normal after seconds only: else a service that refuses what it cannot serve would be
//! sent 1.5 times that.

use std::time::Duration;

use super::Delays;
use crate::core::policy::Rate;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Normal {
    /// How long calls take, as far as is known; nothing stands for not known.
    time: Duration,
    /// Less is not believed.
    least: Duration,
    /// What the fastest own call took …
    fastest: Duration,
    /// … of so many.
    calls: u32,
    /// Failures in a million calls.
    failing: u32,
}

impl Normal {
    /// What probes say, who are alone with the service, and what was so before the trouble: a service that always works on many
    /// calls at once takes longer for each.
    pub(super) fn of(probes: Duration, before: Duration) -> Self {
        Self { time: probes.max(before), least: before.max(probes / 2), fastest: Duration::MAX, calls: 0, failing: 0 }
    }

    pub(super) fn time(self) -> Duration {
        if self.calls < OWN_MIN { self.time } else { self.time.max(self.fastest * 13 / 10) }
    }

    /// Whether more of these calls fail than is normal: one failure is chance.
    pub(super) fn is_exceeded_by(self, all: Delays) -> bool {
        let most = u64::from(self.failing) + u64::from(MARGIN.ppm());
        u64::from(all.failed.saturating_sub(1)) * u64::from(Rate::ALL.ppm()) > most * u64::from(all.calls())
    }

    /// An own call went well and took so long; perhaps in a ramp where nothing is overloaded yet.
    pub(super) fn took(&mut self, time: Duration, is_quiet: bool) {
        self.fastest = self.fastest.min(time);
        self.calls = self.calls.saturating_add(1);
        if is_quiet {
            self.is_said_to_take(time * FASTEST_OF_MANY / 10);
        }
    }

    /// Somebody knows this.
    pub(super) fn is_said_to_take(&mut self, time: Duration) {
        if !time.is_zero() && (self.time.is_zero() || time < self.time) {
            self.time = time.max(self.least);
        }
    }

    /// Takes in what calls met here and elsewhere, at every look. One call or two say nothing of what is normal.
    pub(super) fn see(&mut self, all: Delays, is_quiet: bool) {
        let learns = if is_quiet { AT_ONCE } else { SLOWLY };
        let failing = Rate::of(all.failed.into(), all.calls().into()).filter(|_| all.calls() >= CALLS_MIN);
        if let Some(failing) = failing {
            let change = (i64::from(failing.ppm()) - i64::from(self.failing)) / learns;
            self.failing = u32::try_from(i64::from(self.failing) + change).unwrap_or(0);
        }
    }
}

/// Of some dozens of calls the fastest takes a little more than half as long as most: in tenths.
const FASTEST_OF_MANY: u32 = 18;

/// The fastest of fewer may have been unlucky, too.
const OWN_MIN: u32 = 3;

/// Fewest calls of all that say something.
const CALLS_MIN: u32 = 4;

/// So much more than normal is too much.
const MARGIN: Rate = Rate::percent(15);

/// A look changes what is known of failures by one part in so many of the difference: a mean of a quarter of a second …
const AT_ONCE: i64 = 5;

/// … or of twenty.
const SLOWLY: i64 = 400;
