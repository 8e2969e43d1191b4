//! Tests the ramp's belief that load causes the delays or failures: decides when to run an [`Experiment`], and acts on
//! its result.
//!
//! A level that stays near the target delay is cut on a schedule, until the delay halves, and then restored.
//!
//! If the failures stop after a cut, they depend on load, and the share stays a little above that point. Otherwise the
//! ramp accepts them and climbs again:
//!
//! - Errors are accepted if the experiment finds no improvement, or if they continue at a light share.
//! - Timeouts are accepted likewise, but only while other calls are prompt and no old queue can remain.
//! - Throttled calls are accepted only by a [`QuotaTest`].
//!
//! Time alone never leads to acceptance, so a long overload cannot become the norm.

use std::time::Duration;

use super::delays::{DELAY_NONE, DELAY_TARGET, TOLERABLE};
use super::experiment::{Experiment, LateCall, Measurement, Unimproved};
use super::late_returns::LateReturns;
use super::sample::{SAMPLE, Sample};
use super::{Level, PeerRamp, Ramp, SHARE_LEAST, UNAFFECTED};
use crate::baseline::UsualLatency;
use crate::policy::Rate;
use crate::recovery::quota_test::{Finding, QuotaTest};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Belief {
    experiment: Option<Experiment>,
    quota_test: Option<QuotaTest>,
    /// The calls since the last decision (`stage`), and about one sample of the latest calls before it (`recent`).
    stage: Sample,
    recent: Measurement,
    /// The number of the current period of the schedule.
    period: u64,
    /// Whether a queue has delayed every call, unless that has proved not to depend on load.
    pub(super) was_saturated: bool,
    /// The level to return to after an experiment.
    interrupted: Option<Level>,
}

impl Belief {
    pub(super) fn has_prompt_calls(&self) -> bool {
        self.recent.pooled.has_prompt_calls()
    }

    /// Whether the latest calls have all waited.
    pub(super) fn is_queued(&self) -> bool {
        self.recent.pooled.mean_delay() >= DELAY_NONE.into() && !self.has_prompt_calls()
    }

    pub(super) fn record_check(&mut self, now: MonoTime, level: Level, pooled: Sample, latency: Duration) {
        self.stage = self.stage + pooled;
        if let Some(experiment) = &mut self.experiment {
            experiment.record_check(now, level, pooled, latency);
        }
    }

    pub(super) fn record_late_call(&mut self, now: MonoTime, call: LateCall) {
        self.recent.record(call);
        if let Some(experiment) = &mut self.experiment {
            experiment.record_late_call(now, call);
        }
    }
}

impl Ramp {
    /// Judges a stage, and updates `is_failing`. Returns whether load has proved not to be the cause.
    pub(super) fn test_belief(&mut self, now: MonoTime, peers: &[PeerRamp]) -> bool {
        let stage = std::mem::take(&mut self.belief.stage);
        // Without calls the sample fades, so that old failures do not hold an idle ramp.
        let kept = if stage.calls == 0 { self.belief.recent.pooled.calls * 75 / 100 } else { SAMPLE };
        let recent = self.belief.recent.pooled.followed_by(stage, kept);
        self.belief.recent.pooled = recent;
        self.belief.was_saturated |= self.has_queued && self.belief.is_queued();
        let is_affected = self.successes < UNAFFECTED && !self.is_apart();
        let fails = is_affected && self.unloaded.is_exceeded_by(recent, self.is_failing);
        self.schedule_experiment(now, peers);
        let mut result = self.run_experiment(now).unwrap_or_default();
        if self.may_be_quota() {
            result.failing = self.test_quota(now, fails, stage);
        }
        // The full traffic has failed before the ramp, so a low share needs no second sample.
        if !self.may_be_quota() && self.share() <= self.start.lightest() {
            result.failing = Some(recent.failure_rate());
        }
        let times_out = self.belief.recent.has_only_timeouts() && self.load() <= self.start.lightest();
        result.delay = result.delay.or(times_out.then_some(LateCall::Timeout)).or_else(|| self.accepted_by(peers));
        self.unloaded.failing = result.failing.unwrap_or(self.unloaded.failing);
        self.is_failing = fails && result.failing.is_none();
        let is_drained = now.since(self.drained_at) >= DRAINED_AFTER;
        match result.delay.filter(|late| *late != LateCall::Timeout || is_drained) {
            None => return fails && !self.is_failing,
            // The ramp steers by the faster calls, and this is the median of the late ones.
            Some(LateCall::Answer(latency)) => {
                self.accept_latency(UsualLatency { p35: latency * 75 / 100, ..UsualLatency::default() });
            }
            Some(LateCall::Timeout) => {
                (self.unloaded.times_out, self.out.late_returns) = (true, LateReturns::default());
                // Answers that arrive just within the timeout do not show a queue either.
                if let Some(p35) = self.unloaded.fastest() {
                    self.accept_latency(UsualLatency { p35, ..UsualLatency::default() });
                }
            }
        }
        (self.recent, self.belief.recent, self.belief.experiment, self.belief.was_saturated) = Default::default();
        true
    }

    /// Returns the next level: the `steered` one, unless an experiment needs another.
    pub(super) fn tested_level(&mut self, steered: Level, delay: u32) -> Level {
        let floor = self.belief.experiment.as_ref().map(|experiment| experiment.level.min(self.level));
        if let Some(floor) = floor {
            // A queue that grew without a trip counts as a first confirmation.
            let confirmations = self.belief.period.saturating_sub(self.overload.is_none().into()) as usize;
            return self.level.changed_by(CUTS[confirmations.min(CUTS.len() - 1)]).max(floor);
        }
        let reached = steered.max(self.level);
        self.belief.interrupted.take_if(|level| *level <= reached || self.is_failing || delay >= TOLERABLE);
        match self.belief.interrupted {
            Some(level) => level.min(self.start.above(self.level)),
            None if self.is_failing && self.may_be_quota() => {
                let is_low = self.belief.quota_test.is_some_and(|test| test.is_low(self.tested_load(&test)));
                if is_low { self.level } else { steered.max(Level::of(self.least_quota()).min(self.level)) }
            }
            // The ramp must not fail before it has tested whether only a part of the service is slow.
            _ if self.belief.has_prompt_calls() => steered.max(Level::of(SHARE_LEAST).min(self.level)),
            _ => steered,
        }
    }

    /// Returns a latency that half of the peers have accepted as normal. Once they have, this host cannot complete an
    /// experiment alone.
    fn accepted_by(&self, peers: &[PeerRamp]) -> Option<LateCall> {
        let LateCall::Answer(own) = self.belief.recent.typical().filter(|_| self.start.switches.peer_latency)? else {
            return None;
        };
        let mut theirs: Vec<_> = peers.iter().map(|peer| peer.baseline.min(own)).collect();
        theirs.sort_unstable();
        theirs.get(theirs.len() / 2).filter(|time| **time > self.unloaded.time() * 2).copied().map(LateCall::Answer)
    }

    /// Returns the throttled share, once it has proved not to depend on load.
    fn test_quota(&mut self, now: MonoTime, fails: bool, stage: Sample) -> Option<Rate> {
        let recent = self.belief.recent.pooled;
        // A service that throttles every call shows nothing.
        let is_needed = fails && self.start.switches.quota_test && recent.failure_rate() < Rate::ALL;
        // A load that is measured from so few calls may be twice the real one. A clearly higher one is a better
        // reference.
        let new = QuotaTest::from_load(now, recent.load() / 2, recent.throttled());
        let begun = self.belief.quota_test.take().filter(|test| new.first_load < test.first_load * 2);
        let mut test = is_needed.then_some(begun.unwrap_or(new))?;
        match test.check(now, self.tested_load(&test), stage.throttled()) {
            Some(Finding::Unrelated(share)) => return Some(share),
            Some(Finding::DependsOnLoad) => {}
            None => self.belief.quota_test = Some(test),
        }
        None
    }

    /// Returns the load for a quota test. It is that of all hosts, because the others would absorb the cut of a single
    /// one. The lowest share counts as zero load after a deep cut, or if most calls succeed at it. Otherwise the quota
    /// may be even smaller.
    fn tested_load(&self, test: &QuotaTest) -> u64 {
        let recent = self.belief.recent.pooled;
        let is_clear = recent.load() * 2 <= test.first_load || recent.failed * 2 <= recent.calls;
        if self.share() <= self.least_quota() && is_clear { 0 } else { recent.load() }
    }

    fn run_experiment(&mut self, now: MonoTime) -> Option<Unimproved> {
        let began = self.belief.experiment.as_ref()?.began;
        let share = self.load();
        // With one call in flight and a harmless rate, there is nothing left to cut.
        let is_minimal = share <= self.start.harmless && self.limit(self.demand) == Some(1);
        let is_moot = self.is_apart() || now.since(began) >= PERIOD_MAX;
        let Belief { experiment, recent, .. } = &mut self.belief;
        let running = experiment.as_mut()?;
        let result = match running.complete_sample() {
            _ if is_moot || running.is_relieved_by(recent.pooled) => Unimproved::default(),
            Some(sample) if is_minimal => Unimproved { failing: None, delay: sample.typical() },
            _ => running.advance(Level::of(share))?,
        };
        self.belief.experiment = None;
        Some(result)
    }

    /// The schedule follows the age of the oldest ramp, so that all hosts cut at the same time.
    fn schedule_experiment(&mut self, now: MonoTime, peers: &[PeerRamp]) {
        let age = peers.iter().map(|peer| peer.lasted).fold(now.since(self.began), Duration::max);
        let doublings = (age.min(PERIOD_MAX).as_secs() / PERIOD_FIRST.as_secs() + 1).next_power_of_two().ilog2();
        let period = u64::from(doublings) + age.as_secs() / PERIOD_MAX.as_secs();
        if std::mem::replace(&mut self.belief.period, period) >= period
            || self.is_interrupted()
            || !self.start.switches.scheduled_experiment
        {
            return;
        }
        let is_held = self.start.steps.is_none() && self.holds_back() && self.level < Level::UNLIMITED;
        let belief = &mut self.belief;
        // With a shorter delay, the level rises by itself.
        if is_held && belief.recent.pooled.mean_delay() >= DELAY_TARGET.into() && belief.recent.typical().is_some() {
            belief.interrupted = Some(self.level);
            belief.experiment = Some(Experiment::begin(now, self.level, belief.recent.clone()));
        }
    }

    /// Whether a scheduled experiment holds the level down.
    pub(super) fn is_interrupted(&self) -> bool {
        self.belief.experiment.is_some()
    }

    /// The share for the next ramp to start at, if this one ends in a trip because the service throttles.
    pub fn share_after_trip(&self) -> Option<Rate> {
        self.may_be_quota().then(|| Level::of(self.share()).halved().halved().share().max(self.least_quota()))
    }

    /// Whether the failures may come from a quota. By throttling, a service signals that its failures depend on load,
    /// at any share.
    pub(super) fn may_be_quota(&self) -> bool {
        self.is_throttled && self.start.steps.is_none()
    }

    /// The share that allows one call a second, or a fifth of the calls if that is less.
    fn least_quota(&self) -> Rate {
        self.start.harmless.times(Rate::percent(20))
    }
}

/// Earlier timeouts may come from a queue that is older than the ramp, or has outlasted its drain.
const DRAINED_AFTER: Duration = Duration::from_millis(4_500);

/// The periods between scheduled experiments double from the first to the longest.
const PERIOD_FIRST: Duration = Duration::from_secs(3);
const PERIOD_MAX: Duration = Duration::from_secs(48);

/// The cut per stage in successive periods, in parts per million. The first ends a mistake quickly. With the
/// last, a real queue shrinks before the service runs idle.
const CUTS: [i64; 4] = [-300_000, -200_000, -100_000, -50_000];
