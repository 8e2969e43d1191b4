//! Recognizes latencies that mislead because fast calls end first.
//!
//! The calls that end in a given second are a fair sample only while traffic is steady. When it starts, they are all
//! fast. When it stops, they are all slow.

use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompletionOrder {
    /// The start of the first answered call.
    first_began: Option<MonoTime>,
    /// The start and the end of the answered call that began last.
    newest_began: MonoTime,
    newest_ended: MonoTime,
    /// The moving average of the time between those ends.
    usual_gap: Duration,
    was_straggler: bool,
}

impl CompletionOrder {
    #[inline]
    pub fn record(&mut self, now: MonoTime, took: Duration) {
        let began = now.before(took);
        let gap = now.since(self.newest_ended.max(*self.first_began.get_or_insert(began)));
        let stopped_after = self.usual_gap.max(SAME_BATCH) * STOPPED_AFTER_GAPS;
        self.was_straggler = began < self.newest_began && gap > stopped_after;
        if began >= self.newest_began {
            (self.newest_began, self.newest_ended) = (began, now);
            if gap >= SAME_BATCH {
                self.usual_gap = (self.usual_gap * 3 + gap.min(stopped_after)) / 4;
            }
        }
    }

    /// Whether a call began before any call of its length could have ended. No baseline can include such calls yet.
    pub fn is_early(&self, now: MonoTime, took: Duration) -> bool {
        self.first_began.is_some_and(|first| now.before(took).since(first) < took)
    }

    /// Whether the latest call was left over from traffic that has stopped: later calls overtook it, and then ceased.
    pub fn was_straggler(&self) -> bool {
        self.was_straggler
    }
}

/// Steady random traffic pauses for this many of its mean gaps less than once in a hundred calls.
const STOPPED_AFTER_GAPS: u32 = 5;

/// Reports that are closer together say nothing about the pace of calls.
const SAME_BATCH: Duration = Duration::from_millis(5);
