//! Decides when a call is overdue, and estimates the share of calls that usually become so, such as long polls.
//!
//! The baseline includes the long calls that are answered. Others stay open for minutes, so their share is measured
//! among the service's first calls.
//!
//! A partial hang that is present from the start therefore looks like long polls, until five of its calls have timed
//! out.
//!
//! A call is overdue after twelve times the median latency, kept between 0.5 and 2.5 s, but never before three times
//! the median. That is 1.2 s at a median of 100 ms, and 6 s at 2 s.

use std::time::Duration;

use crate::baseline::{Baseline, UsualLatency};
use crate::policy::Rate;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LongCalls {
    /// The age at which a call is overdue, if there is a baseline.
    overdue_after: Option<Duration>,
    /// The share of the baseline's answers that took longer than that.
    answered_share: Rate,
    /// The share of the first calls that became overdue. It can only fall.
    open_share: Rate,
    /// The late answers minus the late failures, until it is known whether the first overdue calls were long polls.
    long_polls_score: Option<i64>,
    /// Whether the initial measurement is over.
    is_measured: bool,
    /// The answers since `since`, and the calls that became overdue without failing.
    answers: u64,
    overdue: u64,
    since: MonoTime,
}

/// Returns the age at which a call is overdue.
pub(super) fn overdue_after(usual: UsualLatency) -> Duration {
    (usual.median * SLOWDOWN).clamp(OVERDUE_MIN, OVERDUE_MAX).max(usual.median * 3)
}

impl LongCalls {
    pub(super) fn new(now: MonoTime, baseline: &Baseline) -> Self {
        let mut long = Self { since: now, ..Self::default() };
        long.follow(baseline);
        long
    }

    #[inline]
    pub(super) fn overdue_after(&self) -> Duration {
        self.overdue_after.unwrap_or(OVERDUE_MAX)
    }

    #[inline]
    pub(super) fn share(&self) -> Rate {
        self.answered_share.max(self.open_share)
    }

    pub(super) fn follow(&mut self, baseline: &Baseline) {
        self.overdue_after = baseline.usual().map(overdue_after);
        let answers = baseline.distribution();
        self.answered_share = Rate::of(answers.above(self.overdue_after()), answers.total()).unwrap_or_default();
    }

    #[inline]
    pub(super) fn record_answers(&mut self, now: MonoTime, took: Duration, calls: u32) {
        self.answers += u64::from(calls);
        if took > self.overdue_after() {
            self.score_long_polls(calls.into());
        }
        let expected = self.answers.saturating_mul(self.open_share.ppm().into()) / 1_000_000;
        if expected >= SAMPLE && now.since(self.since) >= INITIAL {
            if self.overdue * 2 < expected {
                self.open_share = self.open_share.times(Rate::percent(50));
            }
            (self.answers, self.overdue, self.since, self.is_measured) = (0, 0, now, true);
        }
    }

    pub(super) fn record_overdue(&mut self, calls: u64) {
        self.overdue += calls;
    }

    /// Records overdue calls that have failed, and so were not long polls. Returns whether that has revealed a hang.
    pub(super) fn record_late_failures(&mut self, calls: u32) -> bool {
        let share = self.open_share;
        self.overdue = self.overdue.saturating_sub(calls.into());
        self.score_long_polls(-i64::from(calls));
        self.open_share < share
    }

    /// Updates the score, and discards the initial share if the first overdue calls turn out to be a hang.
    fn score_long_polls(&mut self, change: i64) {
        self.long_polls_score = self.long_polls_score.map(|score| score + change);
        if self.long_polls_score.take_if(|score| score.abs() >= DECISIVE_SCORE).is_some_and(i64::is_negative) {
            (self.is_measured, self.open_share) = (true, Rate::default());
        }
    }

    /// Measures the share of long calls among the first calls, without the `unanswered` ones, which may hang. Returns
    /// whether the initial measurement is still running.
    pub(super) fn measure(&mut self, now: MonoTime, begun: u64, unanswered: u64) -> bool {
        if self.is_measured || now.since(self.since) >= INITIAL && self.answers >= SAMPLE {
            return false;
        }
        self.open_share = Rate::of(self.overdue.saturating_sub(unanswered), begun).unwrap_or_default();
        self.long_polls_score = (self.open_share.ppm() > 0).then(|| self.long_polls_score.unwrap_or_default());
        true
    }

    /// Ends the initial measurement, if it has a result.
    pub(super) fn settle(&mut self) {
        self.is_measured |= self.answers >= SAMPLE / 2;
    }

    /// Returns the length of a run of overdue calls that neither the usual share nor the `tolerated` one can explain.
    pub(super) fn unlikely_run(&self, tolerated: Rate) -> u64 {
        let share = self.share().max(tolerated).min(Rate::percent(90));
        let chances = std::iter::successors(Some(Rate::ALL), |chance| Some(chance.times(share)));
        chances.take_while(|chance| chance.ppm() >= BY_CHANCE_PPM).count() as u64
    }
}

/// A service may become ten times slower without losing calls.
const SLOWDOWN: u32 = 12;

/// A pause of 400 ms, as for garbage collection, makes no call overdue.
const OVERDUE_MIN: Duration = Duration::from_millis(500);

/// Beyond this, the caller's threads matter more than a slowdown. It also applies where the latency is unknown.
const OVERDUE_MAX: Duration = Duration::from_millis(2_500);

/// The minimum duration and number of calls of a measurement.
const INITIAL: Duration = Duration::from_secs(5);
const SAMPLE: u64 = 20;

const DECISIVE_SCORE: i64 = 5;
const BY_CHANCE_PPM: u32 = 10;
