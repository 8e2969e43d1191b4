//! Empties a queue that is older than the ramp, so that it does not become the baseline.
//!
//! Few calls are in flight meanwhile. They wait behind the queue, so their delay says nothing about the level. The
//! drain continues in rounds of one latency, for as long as the queue shrinks.

use std::time::Duration;

use super::OverloadEntry;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Drain {
    began: MonoTime,
    /// When the queue last got a call beyond the limit, or was seen to shrink.
    since: MonoTime,
    /// The latency of the call that began the current round. The calls from before it have been served.
    round: Option<Duration>,
}

impl Drain {
    pub(super) fn new(now: MonoTime) -> Self {
        Self { began: now, since: now, round: None }
    }

    /// Records a call beyond the limit: a request that has begun keeps making calls until it ends.
    pub(super) fn refill(&mut self, now: MonoTime) {
        (self.since, self.round) = (now, None);
    }

    /// Records a success. Returns whether it has found the queue empty, or no shorter than a round before.
    pub(super) fn is_ended_by(&mut self, now: MonoTime, took: Duration, entry: &OverloadEntry) -> bool {
        // A very fast answer may have bypassed the queue.
        if now.before(took) < self.since || took < entry.usual / 2 {
            return false;
        }
        self.since = now;
        took <= entry.baseline || self.round.replace(took).is_some_and(|before| took >= before * SHRUNK_TO / 100)
    }

    pub(super) fn has_expired(self, now: MonoTime, entry: &OverloadEntry) -> bool {
        now >= (self.since + entry.drain).min(self.began + LONGEST)
    }
}

/// The queue is shrinking if a round's latency is below this percentage of the previous round's. Uneven service times
/// explain a smaller fall.
const SHRUNK_TO: u32 = 90;

const LONGEST: Duration = Duration::from_secs(10);
