//! Tracks *late returns*: permits that are held for a while and then returned unused, by a silent stream or by a guard
//! whose inner call was rejected. In flight they look like calls in a queue. So while they are frequent, a ramp
//! disregards calls in flight until they are older than the longest such hold.

use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LateReturns {
    /// The recently ended calls, and the late returns among them.
    ended: u32,
    returned: u32,
    /// The longest time for which one was held, and until when that applies.
    longest: Option<(Duration, MonoTime)>,
}

impl LateReturns {
    pub(super) fn record_end(&mut self) {
        if self.ended == MEMORY {
            (self.ended, self.returned) = (self.ended / 2, self.returned / 2);
        }
        self.ended += 1;
    }

    pub(super) fn record_return(&mut self, now: MonoTime, held: Duration) {
        self.record_end();
        self.returned += 1;
        if self.returned * FREQUENT_ONE_IN >= self.ended {
            self.longest = Some((self.longest_at(now).max(held), now + APPLIES_FOR));
        }
    }

    /// Returns the age below which a call in flight is disregarded.
    pub(super) fn grace(self, now: MonoTime) -> Duration {
        self.longest_at(now) * 5 / 4
    }

    fn longest_at(self, now: MonoTime) -> Duration {
        self.longest.filter(|(_, until)| now < *until).map_or(Duration::ZERO, |(held, _)| held)
    }
}

const MEMORY: u32 = 64;

/// Fewer late returns do not hold a ramp back.
const FREQUENT_ONE_IN: u32 = 8;

/// Long enough for a ramp to end. Inner rejections stop at the full share, but the outer guards stay as slow.
const APPLIES_FOR: Duration = Duration::from_secs(15);
