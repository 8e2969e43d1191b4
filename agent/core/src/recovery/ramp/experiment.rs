//! Tests the ramp's belief that load causes the delay or the failures: halve the calls, and compare.
//!
//! If nothing improves, the trouble does not depend on load, and rejecting calls gains nothing. The comparison covers
//! all ramping hosts, and counts only if they have sent less together. The others would absorb the cut of a single one.

use std::time::Duration;

use super::delays::DELAY_NONE;
use super::level::Level;
use super::sample::Sample;
use super::unloaded::with_margin;
use crate::policy::Rate;
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Experiment {
    pub(super) began: MonoTime,
    /// The level at which the current sample is taken.
    pub(super) level: Level,
    /// Calls count if they end after this; `None` until the level is reached.
    sampled_from: Option<MonoTime>,
    current: Measurement,
    /// The calls at twice the level.
    previous: Option<Measurement>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Measurement {
    pub(super) pooled: Sample,
    /// This host's latest delayed calls.
    late: Vec<LateCall>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LateCall {
    Answer(Duration),
    Timeout,
}

/// The failure rate and the latency that halving the load did not improve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Unimproved {
    pub(super) failing: Option<Rate>,
    pub(super) delay: Option<LateCall>,
}

impl Experiment {
    /// Starts an experiment. It first completes the sample `first`, during which the level may fall to `level`.
    pub(super) fn begin(now: MonoTime, level: Level, first: Measurement) -> Self {
        Self { began: now, level, sampled_from: Some(now), current: first, previous: None }
    }

    pub(super) fn record_late_call(&mut self, now: MonoTime, call: LateCall) {
        if self.is_sampling(now) {
            self.current.record(call);
        }
    }

    pub(super) fn record_check(&mut self, now: MonoTime, level: Level, pooled: Sample, latency: Duration) {
        if self.is_sampling(now) {
            self.current.pooled = self.current.pooled + pooled;
        } else if level <= self.level {
            // The calls of the higher level must end first.
            self.sampled_from.get_or_insert(now + latency);
        }
    }

    /// Whether the delay has already halved, which confirms the belief.
    pub(super) fn is_relieved_by(&self, recent: Sample) -> bool {
        recent.mean_delay()
            < self.previous.as_ref().map_or(DELAY_NONE.into(), |previous| previous.pooled.mean_delay() / 2)
    }

    /// Returns the current sample if it is complete.
    pub(super) fn complete_sample(&self) -> Option<&Measurement> {
        self.current.pooled.is_complete().then_some(&self.current)
    }

    /// Ends the sample if it is complete, and continues at half of `level`. Returns the result once there are two.
    pub(super) fn advance(&mut self, level: Level) -> Option<Unimproved> {
        self.complete_sample()?;
        (self.level, self.sampled_from) = (level.halved(), None);
        let current = std::mem::take(&mut self.current);
        let load = current.pooled.load();
        if self.previous.as_ref().is_some_and(|previous| !is_clearly_less(load, previous.pooled.load())) {
            return Some(Unimproved::default());
        }
        let result = self.previous.as_ref().map(|previous| previous.compare(&current));
        self.previous = Some(current);
        result
    }

    fn is_sampling(&self, now: MonoTime) -> bool {
        self.sampled_from.is_some_and(|from| now >= from)
    }
}

impl Measurement {
    pub(super) fn record(&mut self, call: LateCall) {
        self.late.insert(0, call);
        self.late.truncate(LATE_KEPT);
    }

    /// The median of the late calls. Timeouts are typical only of a service that answers other calls promptly.
    pub(super) fn typical(&self) -> Option<LateCall> {
        let mut late = self.late.clone();
        late.sort_unstable();
        late.get(late.len() / 2).copied().filter(|call| *call != LateCall::Timeout || self.pooled.has_prompt_calls())
    }

    /// Whether calls either time out or are prompt. A queue would delay answers too.
    pub(super) fn has_only_timeouts(&self) -> bool {
        self.pooled.has_prompt_calls() && self.late.starts_with(&[LateCall::Timeout; 3])
    }

    /// Whether its slowest call is about as slow as a typical one of the other.
    fn reaches(&self, other: &Self) -> bool {
        self.late.iter().any(|call| match call {
            LateCall::Answer(took) => {
                other.typical().is_some_and(|typical| LateCall::Answer(with_margin(*took)) >= typical)
            }
            LateCall::Timeout => true,
        })
    }

    fn compare(&self, lower: &Self) -> Unimproved {
        let (high, low) = (self.pooled, lower.pooled);
        let (before, after) = (high.failure_rate(), low.failure_rate());
        let fails_less = is_clearly_less(before.rest().ppm().into(), after.rest().ppm().into());
        if fails_less || after == Rate::ALL {
            return Unimproved::default();
        }
        // The classes of delay have no upper end, so a long queue shows only in the latencies themselves.
        let is_as_slow = low.mean_delay() * 2 > high.mean_delay() && lower.reaches(self) && self.reaches(lower);
        Unimproved {
            failing: (after.ppm() * 2 > before.ppm()).then(|| (high + low).failure_rate()),
            delay: lower.typical().filter(|_| is_as_slow),
        }
    }
}

/// Whether a value is closer to half of the other than to all of it.
fn is_clearly_less(value: u64, other: u64) -> bool {
    value * 100 <= other * 70
}

const LATE_KEPT: usize = 7;
