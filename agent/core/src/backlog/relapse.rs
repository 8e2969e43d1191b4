//! Detects a relapse: a hang that returns while the calls of the previous one are still stuck.
//!
//! Each hang takes threads before it is noticed. So a relapse is noticed sooner, and continues the earlier hang: the
//! waits between its trials keep growing.

use std::time::Duration;

use super::ages::{Cohort, count, since};
use super::limit::STALL_MIN;
use super::{Backlog, Circumstances};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PastHang {
    from: MonoTime,
    ended: MonoTime,
}

impl Backlog {
    /// Remembers the hang that began at `from`, whose calls no longer count, if the service answers in time again.
    pub(super) fn remember_hang(&mut self, now: MonoTime, from: MonoTime, around: &Circumstances) {
        if around.switches.relapse && self.answered_at == Some(self.answered_in_time_at) {
            self.past_hang = Some(PastHang { from: self.start_of_hang(from), ended: now });
        }
    }

    /// Records a late answer. If its call belongs to the past hang, those calls are slow rather than stuck.
    pub(super) fn record_late_answer(&mut self, began: MonoTime) {
        self.past_hang.take_if(|past| (past.from..past.ended).contains(&began));
    }

    /// Returns the start of the past hang if there is one, and otherwise `from`.
    pub(super) fn start_of_hang(&self, from: MonoTime) -> MonoTime {
        self.past_hang.map_or(from, |past| past.from.min(from))
    }

    /// Forgets the past hang once its calls have ended, or the service has stayed healthy.
    pub(super) fn expire_past_hang(&mut self, now: MonoTime) {
        let overdue_since = |then| count(since(self.ages.overdue(), then));
        self.past_hang.take_if(|past| {
            let stuck = overdue_since(past.from) - overdue_since(past.ended);
            stuck < STALL_MIN || self.holds_since.is_none() && now >= past.ended + REMEMBERED_FOR
        });
    }

    /// Returns the unanswered calls that are old enough to show a relapse, if that is before they are overdue.
    pub(super) fn relapsed(&self, now: MonoTime) -> Option<&[Cohort]> {
        let usual = self.baseline.usual().filter(|_| self.past_hang.is_some() && now >= self.streams_until)?;
        let limit = self.activity.confirmed(now).before((usual.p90 * 3).max(AGE_MIN).min(self.long.overdue_after()));
        let unanswered = since(self.ages.all(), self.answered_at?);
        Some(&unanswered[..unanswered.partition_point(|cohort| cohort.began < limit)])
    }
}

const REMEMBERED_FOR: Duration = Duration::from_secs(30);

/// Clients report answers within 100 ms.
const AGE_MIN: Duration = Duration::from_millis(150);
