//! Tells which silent streams of one name have stalled, by the rule in `agent/docs/internals/lines.md`.
//!
//! While other streams still answer, a stalled one holds its worker unnoticed until the first stall has timed out. If a
//! server ends its quiet subscriptions at intervals, the caller's read timeout must be longer than that interval.
//!
//! A stream that has flowed for 5 s is already a success, even as a probe. If a service's streams stall later than
//! that, they hold their workers unnoticed, and its breaker can close during the outage.

use std::time::Duration;

use tokio::time::Instant;

use super::habits::Habits;

#[derive(Debug, Default)]
pub(crate) struct Stalls {
    habits: Habits,
    /// The latest start of a stream that got its first data, and of one that has also kept flowing or finished.
    latest_answered: Option<Instant>,
    latest_flowing: Option<Instant>,
    /// The streams that are in flight because they have waited longer than usual.
    overdue: u32,
    troubled_until: Option<Instant>,
    /// The streams in a row since the last trouble that have kept their permits and worked.
    recovered: u8,
}

/// How far a stream has got.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stage {
    pub(crate) began: Instant,
    pub(crate) first_data: Option<Instant>,
}

/// How a stream ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The service has ended it.
    Complete,
    /// Its connection has failed.
    Broken,
    /// Its reader has left between two reads.
    Closed,
    /// Its reader has left in a read, or has found that a timeout ran out between two.
    GivenUp,
    /// A timeout has run out in a read.
    TimedOut,
}

impl Stalls {
    pub(crate) fn can_stall(&mut self, now: Instant, stage: Stage) -> bool {
        let habits = self.habits.at(now);
        if stage.first_data.is_some() { habits.ends_by_itself() } else { habits.is_prompt() }
    }

    /// Returns whether a stream that can stall has waited longer than usual.
    pub(crate) fn is_late(&mut self, now: Instant, stage: Stage, wait: Duration) -> bool {
        self.can_stall(now, stage)
            && wait > if stage.first_data.is_some() { self.habits.long_silence() } else { self.habits.patience() }
    }

    /// Returns whether a later stream shows that the service works.
    pub(crate) fn is_excused(&self, now: Instant, stage: Stage) -> bool {
        let latest = if stage.first_data.is_some() { self.latest_flowing } else { self.latest_answered };
        latest > Some(stage.began) && !self.is_troubled(now)
    }

    pub(crate) fn is_stalling(&self) -> bool {
        self.overdue > 0
    }

    pub(crate) fn is_troubled(&self, now: Instant) -> bool {
        self.troubled_until.is_some_and(|until| now < until)
    }

    /// Counts a stream that becomes overdue, or stops being so.
    pub(crate) fn count_overdue(&mut self, is_overdue: bool) {
        self.overdue = if is_overdue { self.overdue + 1 } else { self.overdue - 1 };
    }

    pub(crate) fn record_trouble(&mut self, now: Instant) {
        (self.troubled_until, self.recovered) = (Some(now + TROUBLED_FOR), 0);
    }

    /// Records the report of a stream that has kept its permit. The agent takes long ones for hanging calls, so the
    /// trouble must end soon after the fault.
    pub(crate) fn record_kept(&mut self, has_worked: bool) {
        self.recovered = if has_worked { self.recovered.saturating_add(1) } else { 0 };
        if self.recovered >= RECOVERED_AFTER {
            self.troubled_until = None;
        }
    }

    pub(crate) fn record_data(&mut self, now: Instant, stage: Stage, wait: Duration) {
        let Some(first_data) = stage.first_data else {
            self.latest_answered = self.latest_answered.max(Some(stage.began));
            return self.habits.at(now).record_first_data(now, wait);
        };
        self.habits.at(now).record_pause(wait);
        if now - first_data >= FLOWING_AFTER {
            self.latest_flowing = self.latest_flowing.max(Some(stage.began));
        }
    }

    /// Records the end of a stream, and returns whether it is a stall.
    pub(crate) fn record_end(&mut self, now: Instant, stage: Stage, wait: Duration, ending: Ending) -> bool {
        let (has_data, is_interrupted) =
            (stage.first_data.is_some(), matches!(ending, Ending::GivenUp | Ending::TimedOut));
        let is_unanswered = ending == Ending::TimedOut && !has_data && self.can_stall(now, stage);
        if is_unanswered || is_interrupted && self.is_late(now, stage, wait) {
            self.record_trouble(now);
            return true;
        }
        let habits = self.habits.at(now);
        if !has_data {
            habits.record_quiet(wait);
        }
        if is_interrupted {
            habits.record_interrupted();
        } else if has_data && ending != Ending::Broken {
            habits.record_pause(wait);
            habits.record_finished();
            self.latest_flowing = self.latest_flowing.max(Some(stage.began));
        }
        false
    }
}

const TROUBLED_FOR: Duration = Duration::from_secs(600);
const RECOVERED_AFTER: u8 = 3;

/// A service that stalls may still send its first few events.
const FLOWING_AFTER: Duration = Duration::from_secs(1);
