//! What is usual for a service: its latency, and the share of its calls that become overdue anyway, such as long polls.
//!
//! The first calls set the baseline. After that it rises over minutes, so that trouble is noticed before it is learned.

use std::time::Duration;

use crate::calls::durations::Durations;
use crate::policy::Rate;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Baseline {
    pub(super) latency: Option<UsualLatency>,
    /// The share of calls that usually become overdue.
    pub(super) long_share: Rate,
    /// Moving averages that bound it: calls that were answered late, and all that became overdue without failing.
    long_bounds: [Rate; 2],
    /// Until it is known whether the long calls among the first were long polls: the late answers minus the late failures.
    long_polls_score: Option<i64>,
    /// Whether the initial measurement is over.
    is_settled: bool,
    first_call: MonoTime,
    updated: MonoTime,
    /// The calls since the last update, or all calls during the initial measurement.
    sample: Sample,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsualLatency {
    pub median: Duration,
    pub p90: Duration,
    /// The age at which a call is overdue.
    pub(super) overdue_after: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Sample {
    latencies: Durations,
    answered_late: u64,
    overdue: u64,
}

impl UsualLatency {
    fn new(median: Duration, p90: Duration) -> Self {
        Self { median, p90, overdue_after: (median * SLOWDOWN).clamp(OVERDUE_MIN, OVERDUE_MAX).max(median * 3) }
    }
}

impl Baseline {
    /// A saved mean latency applies until the first calls are measured.
    pub(super) fn new(now: MonoTime, saved: Option<Duration>) -> Self {
        Self { first_call: now, latency: saved.map(|mean| UsualLatency::new(mean, mean * 2)), ..Self::default() }
    }

    pub(super) fn overdue_after(&self) -> Duration {
        self.latency.map_or(OVERDUE_MAX, |usual| usual.overdue_after)
    }

    pub(super) fn knows_p90(&self) -> bool {
        self.is_settled || self.sample.latencies.total() >= ANSWERS_FOR_P90
    }

    pub(super) fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Records answers. While calls are limited, load is an unlikely cause of their latency, so it is learned faster.
    pub(super) fn record_answers(&mut self, now: MonoTime, took: Duration, calls: u32, is_limited: bool) {
        self.sample.latencies.note(took, calls);
        if took > self.overdue_after() {
            self.sample.answered_late += u64::from(calls);
            self.score_long_polls(calls.into());
        }
        let (answers, elapsed) = (self.sample.latencies.total(), now.since(self.updated));
        let is_due = match self.is_settled {
            true => answers >= 2 * ANSWERS_MIN && elapsed >= UPDATE_EVERY,
            false => answers >= ANSWERS_MIN && (answers <= ANSWERS_INITIAL || elapsed >= UPDATE_EVERY / 10),
        };
        if is_due {
            self.update(now, if is_limited { RISE_LIMITED } else { RISE });
        }
    }

    pub(super) fn record_overdue(&mut self, calls: u64) {
        self.sample.overdue += calls;
    }

    /// Records overdue calls that have failed, and so were no long polls.
    pub(super) fn record_late_failures(&mut self, calls: u32) {
        self.sample.overdue = self.sample.overdue.saturating_sub(calls.into());
        self.score_long_polls(-i64::from(calls));
    }

    /// Discards the initial long share if those calls turn out to hang.
    fn score_long_polls(&mut self, change: i64) {
        self.long_polls_score = self.long_polls_score.map(|score| score + change);
        if self.long_polls_score.take_if(|score| score.abs() >= DECISIVE_SCORE).is_some_and(i64::is_negative) {
            self.settle();
            (self.long_share, self.long_bounds) = Default::default();
        }
    }

    /// Measures the long share among the first calls, because long polls may not end for minutes. It leaves out the
    /// `unanswered` ones, which may hang. Returns whether these are the first calls.
    pub(super) fn measure_long_share(&mut self, now: MonoTime, begun: u64, unanswered: u64) -> bool {
        let is_first = now.since(self.first_call) < INITIAL / 2 || self.sample.latencies.total() < 2 * ANSWERS_MIN;
        if self.is_settled || !is_first {
            return false;
        }
        self.long_share = Rate::of(self.sample.overdue.saturating_sub(unanswered), begun).unwrap_or_default();
        self.long_bounds = [self.long_share; 2];
        self.long_polls_score = (self.long_share.ppm() > 0).then(|| self.long_polls_score.unwrap_or_default());
        true
    }

    /// Ends the initial measurement, if it has a result.
    pub(super) fn settle(&mut self) {
        if !self.is_settled && self.sample.latencies.total() >= ANSWERS_MIN {
            (self.is_settled, self.sample) = (true, Sample::default());
        }
    }

    /// Returns the length of a run of overdue calls that the long share cannot explain.
    pub(super) fn unlikely_run(&self) -> u64 {
        let share = self.long_share.min(Rate::percent(90));
        let chances = std::iter::successors(Some(Rate::ALL), |chance| Some(chance.times(share)));
        chances.take_while(|chance| chance.ppm() >= BY_CHANCE_PPM).count() as u64
    }

    #[cold]
    fn update(&mut self, now: MonoTime, rise: u32) {
        let elapsed = now.since(std::mem::replace(&mut self.updated, now)).min(STEP_MAX).as_millis() as u32;
        let [median, p90] = [500, 900].map(|per_mille| self.sample.latencies.quantile(per_mille).unwrap_or_default());
        let answers = self.sample.latencies.total();
        let Some(usual) = self.latency.filter(|_| self.is_settled) else {
            self.latency = Some(UsualLatency::new(median, p90));
            // Fast calls end first, so the early median is too low.
            if answers >= ANSWERS_INITIAL && now.since(self.first_call) >= INITIAL.max(median * 10) {
                self.settle();
            }
            return;
        };
        // The first calls may have met a service or a caller that was still warming up.
        let is_early = now.since(self.first_call) < WARM_UP;
        let usual =
            if is_early && p90 < usual.median / 2 { UsualLatency::new(usual.median / 2, usual.p90 / 2) } else { usual };
        if is_early && self.sample.overdue == 0 && answers * u64::from(self.long_share.ppm()) >= 4_000_000 {
            self.long_bounds = self.long_bounds.map(|bound| bound.times(Rate::percent(50)));
        }
        let approach = |usual: Duration, found: Duration| {
            let step = |per_mille: u32| usual.max(Duration::from_millis(1)) * per_mille * elapsed / 1_000_000;
            found.clamp(usual.saturating_sub(step(if found < usual / 2 { FALL } else { rise })), usual + step(rise))
        };
        self.latency = Some(UsualLatency::new(approach(usual.median, median), approach(usual.p90, p90)));
        let Sample { answered_late, overdue, .. } = std::mem::take(&mut self.sample);
        // If most calls are late, they are no long polls: the latency has changed.
        if answered_late * 2 > answers {
            return;
        }
        let weight = Rate::of(elapsed.into(), LONG_SHARE_MEMORY_MS).unwrap_or_default();
        for (bound, long) in self.long_bounds.iter_mut().zip([answered_late, overdue.max(answered_late)]) {
            let found = Rate::of(long, answers - answered_late + long).unwrap_or_default();
            *bound = Rate::from_ppm(bound.times(weight.rest()).ppm() + found.times(weight).ppm()).unwrap_or(Rate::ALL);
        }
        self.long_share = self.long_share.min(self.long_bounds[1]).max(self.long_bounds[0]);
    }
}

/// A service may become ten times slower without losing calls.
const SLOWDOWN: u32 = 12;

/// A pause of 400 ms, as for garbage collection, makes no call overdue.
const OVERDUE_MIN: Duration = Duration::from_millis(500);

/// Beyond this, the caller's threads matter more than a slowdown. It also applies where the latency is unknown.
const OVERDUE_MAX: Duration = Duration::from_millis(2_500);

/// The answers that make a first baseline.
const ANSWERS_MIN: u64 = 10;

/// Fewer answers may all be cache hits by chance.
const ANSWERS_FOR_P90: u64 = 50;

/// The least extent of the initial measurement.
const ANSWERS_INITIAL: u64 = 100;
const INITIAL: Duration = Duration::from_secs(10);

/// For this long, a baseline that proves far too high is halved with each update.
const WARM_UP: Duration = Duration::from_secs(120);

const UPDATE_EVERY: Duration = Duration::from_secs(1);

/// The most time that one update stands for, so that the answers after a long hang change little.
const STEP_MAX: Duration = Duration::from_secs(10);

/// The largest changes of the latency, in thousandths a second.
const RISE: u32 = 5;
const RISE_LIMITED: u32 = 10;
const FALL: u32 = 50;

const DECISIVE_SCORE: i64 = 5;
const LONG_SHARE_MEMORY_MS: u64 = 240_000;
const BY_CHANCE_PPM: u32 = 10;
