//! Empties a queue that is older than the ramp, so that it does not become the baseline.
//!
//! Few calls are in flight meanwhile. They wait behind the queue, so their delay says nothing about the level.

use std::time::Duration;

use super::OverloadEntry;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Drain {
    since: MonoTime,
    /// When the first call of the drain returned. The calls from before it have been served by then.
    passed: Option<MonoTime>,
}

impl Drain {
    pub(super) fn new(now: MonoTime) -> Self {
        Self { since: now, passed: None }
    }

    /// Records a success. Returns whether it has found the queue empty.
    pub(super) fn is_ended_by(&mut self, now: MonoTime, took: Duration, entry: &OverloadEntry) -> bool {
        let began = now.before(took);
        // A very fast answer may have bypassed the queue.
        let has_queued = began >= self.since && took >= entry.usual / 2;
        has_queued && (took <= entry.baseline || began >= *self.passed.get_or_insert(now))
    }

    pub(super) fn has_expired(self, now: MonoTime, entry: &OverloadEntry) -> bool {
        now >= self.since + entry.drain
    }
}
