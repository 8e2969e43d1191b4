//! Tracks when a caller was last known to be running, and its rate of calls.
//!
//! The calls of a paused process grow old although the service has answered them. So their ages count only up to the
//! caller's latest message. After a gap in its messages, the caller first gets time to report the calls that have
//! ended.

use std::time::Duration;

use crate::calls::trailing::Trailing;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Activity {
    heard: MonoTime,
    /// The last message before the latest gap.
    before_gap: MonoTime,
    /// When the caller has had time to catch up after that gap.
    pub(super) caught_up: MonoTime,
    /// Calls that were made or rejected, by second.
    demand: Trailing<u32, SECONDS>,
}

impl Activity {
    /// Records a message, with the calls that it makes or requests.
    #[inline]
    pub(super) fn record(&mut self, now: MonoTime, calls: u32) {
        if now.since(self.heard) > GAP {
            (self.before_gap, self.caught_up) = (self.heard, now + CATCH_UP);
        }
        self.heard = now;
        let newest = self.demand.at(now.count_of(Duration::from_secs(1)));
        *newest = newest.saturating_add(calls);
    }

    /// Returns the time up to which the calls in flight are known to have waited for the service.
    pub(super) fn confirmed(&self, now: MonoTime) -> MonoTime {
        if now < self.caught_up { self.before_gap } else { self.heard }
    }

    /// Returns the calls a second, up to the latest message.
    pub(super) fn rate(&self) -> u64 {
        let calls: u64 = self.demand.all().iter().map(|calls| u64::from(*calls)).sum();
        calls * 1_000 / ((SECONDS as u64 - 1) * 1_000 + self.heard.count_of(Duration::from_millis(1)) % 1_000)
    }
}

const SECONDS: usize = 4;

/// A shorter pause makes no call overdue.
const GAP: Duration = Duration::from_millis(300);

/// Clients report within 100 ms.
const CATCH_UP: Duration = Duration::from_millis(150);
