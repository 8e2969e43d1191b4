//! This host's recent calls to one instance, and where among them its fault began.
//!
//! An unhealthy instance gets only a trickle of calls, so its healthy past would dominate any average. The calls are
//! therefore kept in *stretches*, each of which starts with a bad call that followed a good one. The fault begins with
//! the stretch from which the calls are least likely to match the baseline.

use std::ops::Add;
use std::time::Duration;

use super::evidence::{Counts, NEGLIGIBLE};
use super::record::Observation;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Recent {
    /// The time of the latest call. The counts have been decayed up to this time.
    pub(super) called_at: MonoTime,
    /// The number of all calls, without decay.
    pub(super) total: u64,
    calls: f64,
    all: Tally,
    /// The number of its latest timed answers, and the mean logarithm of their durations in seconds. Neither decays
    /// with time.
    usual: (f64, f64),
    /// The stretches with their start times, oldest first.
    stretches: Vec<(MonoTime, Tally)>,
}

/// A group of calls to an instance. All numbers decay with age.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Tally {
    pub(super) counts: Counts,
    /// What remains of the bad call that began a stretch, after decay.
    first: f64,
    /// The number of answers with a duration, and the sum of their durations.
    timed: f64,
    seconds: f64,
}

impl Recent {
    /// Counts calls towards the instance's share of the traffic.
    pub(super) fn count(&mut self, now: MonoTime, calls: u32) {
        let kept = self.kept_at(now);
        let stretches = self.stretches.iter_mut().map(|(_, tally)| tally);
        stretches.chain([&mut self.all]).for_each(|tally| *tally = tally.times(kept));
        self.stretches.retain(|(_, tally)| tally.counts.bad() > FORGOTTEN);
        self.calls = self.calls * kept + f64::from(calls);
        (self.called_at, self.total) = (now, self.total.saturating_add(calls.into()));
    }

    /// Adds the outcome of calls that `count` has already counted. `counts` omits those that were overdue before.
    pub(super) fn add(&mut self, observation: Observation, calls: u32, counts: Counts) {
        let (mut added, calls) = (Tally { counts, ..Tally::default() }, f64::from(calls));
        let mut at = self.called_at;
        match observation {
            Observation::Answered { took: Some(took), .. } => {
                (added.timed, added.seconds) = (calls, calls * took.as_secs_f64());
                // Quick failures overtake the last good calls, which began before the fault.
                at = if counts.good > 0.0 { at.before(took) } else { at };
            }
            Observation::Failed { was_overdue: true } => self.fail_overdue(calls),
            _ => {}
        }
        if counts.bad() > 0.0 && self.stretches.last().is_none_or(|(_, last)| last.counts.good > 0.0) {
            if self.stretches.len() == STRETCHES_MAX {
                let (_, second) = self.stretches.remove(1);
                self.stretches[0].1 = self.stretches[0].1 + second;
            }
            self.stretches.push((at, Tally { first: 1.0, ..Tally::default() }));
        }
        let stretch = self.stretches.iter_mut().rfind(|(began, _)| *began <= at).map(|(_, tally)| tally);
        stretch.into_iter().chain([&mut self.all]).for_each(|tally| *tally = *tally + added);
    }

    /// Adds answers to its usual latency.
    pub(super) fn learn(&mut self, took: Duration, answers: f64) {
        let logarithm = took.max(Duration::from_micros(1)).as_secs_f64().ln();
        let (all, mean) = (self.usual.0 + answers, self.usual.1);
        self.usual = (all.min(USUAL_ANSWERS), mean + (logarithm - mean) * answers / all.max(f64::MIN_POSITIVE));
    }

    /// A geometric mean, so that a few very late answers hardly move it.
    pub(super) fn usual_latency(&self) -> Option<Duration> {
        Duration::try_from_secs_f64(self.usual.1.exp()).ok().filter(|_| self.usual.0 > 0.0)
    }

    /// The instance's recent calls, including those that say nothing about its health.
    pub(super) fn calls(&self, now: MonoTime) -> f64 {
        self.calls * self.kept_at(now)
    }

    pub(super) fn all(&self, now: MonoTime) -> Tally {
        self.all.times(self.kept_at(now))
    }

    /// The calls since its fault began, if any are worse than the `usual` ones.
    pub(super) fn fault(&self, now: MonoTime, usual: Counts) -> Option<Tally> {
        let latest = self.stretches.iter().rev().scan(Tally::default(), |later, (_, stretch)| {
            *later = *stretch + *later;
            Some((surprise(later.counts, usual), *later))
        });
        let (_, fault) = latest.filter(|(surprise, _)| *surprise > 0.0).max_by(|a, b| a.0.total_cmp(&b.0))?;
        Some(fault.times(self.kept_at(now)))
    }

    fn fail_overdue(&mut self, mut calls: f64) {
        self.all.counts = self.all.counts.with_overdue_failed(calls);
        for (_, Tally { counts, .. }) in self.stretches.iter_mut().rev() {
            (*counts, calls) = (counts.with_overdue_failed(calls), (calls - counts.slow).max(0.0));
        }
    }

    fn kept_at(&self, now: MonoTime) -> f64 {
        Counts { good: 1.0, ..Counts::default() }.aged(now.since(self.called_at)).good
    }
}

impl Tally {
    /// The counts from which to estimate a fault's rate. A fault begins with a bad call by definition, so that call
    /// would inflate the rate, and is discounted.
    pub(super) fn sample(self) -> Counts {
        let bad = Counts { good: 0.0, ..self.counts };
        self.counts - bad.times((1.0 - FIRST_CALL) * self.first / bad.calls().max(f64::MIN_POSITIVE))
    }

    pub(super) fn mean_latency(self) -> Option<Duration> {
        Duration::try_from_secs_f64(self.seconds / self.timed).ok()
    }

    fn times(self, factor: f64) -> Self {
        let [first, timed, seconds] = [self.first, self.timed, self.seconds].map(|number| number * factor);
        Self { counts: self.counts.times(factor), first, timed, seconds }
    }
}

impl Add for Tally {
    type Output = Self;

    fn add(self, later: Self) -> Self {
        let (timed, seconds) = (self.timed + later.timed, self.seconds + later.seconds);
        Self { counts: self.counts + later.counts, first: self.first, timed, seconds }
    }
}

/// How far the failures and the slow calls exceed the `usual` rates: the natural logarithm of the likelihood ratio.
pub(super) fn surprise(seen: Counts, usual: Counts) -> f64 {
    let of_kind = |bad: f64, usually_bad: f64| {
        let expected = (usually_bad / usual.calls().max(NEGLIGIBLE)).clamp(USUAL_MIN, USUAL_MAX);
        let (rate, others) = (bad / seen.calls(), seen.calls() - bad);
        let of_others = if rate < 1.0 { others * ((1.0 - rate) / (1.0 - expected)).ln() } else { 0.0 };
        if rate > expected { bad * (rate / expected).ln() + of_others } else { 0.0 }
    };
    of_kind(seen.failed, usual.failed) + of_kind(seen.slow, usual.slow)
}

/// Beyond this number, the two oldest stretches are merged.
const STRETCHES_MAX: usize = 8;

/// The answers over which the usual latency is averaged: many more than the slow answers that make an instance an
/// outlier.
const USUAL_ANSWERS: f64 = 200.0;

/// What the first call of a fault counts for.
const FIRST_CALL: f64 = 0.25;

/// The bounds on the expected rate of bad calls. A heavy tail of latencies makes the lower share slow, although a few
/// recent calls to the siblings may not show it.
const USUAL_MIN: f64 = 0.03;
const USUAL_MAX: f64 = 0.5;

/// A stretch with fewer bad calls is dropped. One bad call decays to this in 100 s.
const FORGOTTEN: f64 = 0.001;
