//! The latency of a service's healthy instances: when a call is slow, and whether they can carry the calls of the
//! others.
//!
//! If they cannot, avoiding an unhealthy instance would make every call time out in their queues. A
//! proportional-integral controller finds the least *relief* that keeps their latency near its usual value. It first
//! raises the *floor*, the minimum weight of the unhealthy instances that still answer, which returns calls to them.
//! Beyond that, a share of the calls is the *excess*. Moving the excess only sheds load, so it requires a latency that
//! keeps growing (`delay`). `relief` decides where the excess goes.
//!
//! The latency of a gradual slowdown grows too. So relief is a *trial* until the latency is back: if a queue would have
//! drained by now, the relief is withdrawn, and the higher latency is accepted.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::delay::{Delay, RUN};
use super::evidence::Instance;
use super::weight::Weight;
use crate::backlog::{Growth, QUEUE_MIN};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Load {
    /// The latest answers, the newest first.
    latest: VecDeque<(Instance, Duration)>,
    slow_after: Option<Duration>,
    /// The latency that a tenth of the answers exceeded before any weight was reduced.
    usual: Option<Duration>,
    /// A higher latency that relief has not lowered, and that is therefore tolerated.
    accepted: Duration,
    delay: Option<Delay>,
    trial: Option<Trial>,
    queue: Queue,
    /// Whether the latency has risen beyond chance since the relief began. Only views depend on it.
    has_risen: bool,
    /// The excess latency at the last review, as a part of the tolerated one.
    error: f64,
    integral: f64,
}

/// Whether the latency has grown since there was last no excess.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Queue {
    #[default]
    None,
    Growing,
    /// The latency has grown steeply, become long, or made a call time out.
    Harmful,
    /// A trial has just refuted a harmful queue. It is harmful again if the next review still finds it.
    Refuted,
}

/// Relief that has not yet lowered the latency.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Trial {
    /// How long the relief has been at its maximum.
    age: Duration,
    /// The most by which the latency has exceeded the tolerated one.
    excess: Duration,
    integral_before: f64,
}

impl Load {
    pub(super) fn queue(&self) -> Queue {
        self.queue
    }

    pub(super) fn has_risen(&self) -> bool {
        self.has_risen
    }

    /// Records that a call to a healthy instance has failed after a long wait.
    pub(super) fn record_timeout(&mut self) {
        self.queue = if self.is_queue() { Queue::Harmful } else { Queue::None };
    }

    /// Begins a trial of the full relief at once, because a proxy's report shows a queue.
    pub(super) fn assume_queue(&mut self) {
        if self.is_delayed(self.percentile(2, 0)) {
            self.trial = Some(Trial { age: Duration::ZERO, ..self.trial_or_new() });
            (self.queue, self.integral) = (Queue::Harmful, FULL_EXCESS);
        }
    }

    /// Whether an answer may have waited in a long queue.
    pub(super) fn is_long(&self, took: Duration) -> bool {
        self.usual.is_some_and(|usual| took > usual + QUEUE_MIN)
    }

    pub(super) fn is_far_slower(&self) -> bool {
        self.usual.is_some_and(|usual| self.percentile(2, 0) > 2 * usual + JITTER)
    }

    /// Stops spreading. An instance with a backlog then gets fewer calls than the others, because it is busier.
    pub(super) fn end_queue(&mut self) {
        (self.delay, self.queue) = Default::default();
    }

    pub(super) fn slow_after(&self) -> Option<Duration> {
        self.slow_after
    }

    /// The share of the calls that the instances which answer cannot carry.
    pub(super) fn excess(&self) -> f64 {
        if self.is_queue() { (self.output() - FULL_FLOOR).max(0.0) } else { 0.0 }
    }

    /// The lowest weight of an instance that still answers.
    pub(super) fn floor(&self) -> f64 {
        self.output().min(FULL_FLOOR)
    }

    /// Whether an answer may have waited in a queue.
    pub(super) fn is_delayed(&self, took: Duration) -> bool {
        self.usual.is_some_and(|usual| took > usual + JITTER)
    }

    /// Whether this host's own answers show a queue.
    pub(super) fn has_grown(&self) -> bool {
        self.delay.is_some_and(|delay| self.percentile(RUN, 0) > delay.grown() + JITTER)
    }

    /// Whether the latency has grown steeply. This needs fewer answers than `has_grown`, because chance is less likely
    /// to explain it, and the queue could reach the timeout before a quiet host has had more.
    fn has_grown_steeply(&self, now: MonoTime) -> bool {
        self.delay.is_some_and(|delay| self.percentile(RUN / 2, 0) > delay.steeply_grown(now) + JITTER)
    }

    pub(super) fn growth(&self, now: MonoTime) -> Growth {
        if self.has_grown_steeply(now) { Growth::Steep } else { Growth::Gradual }
    }

    pub(super) fn record(&mut self, now: MonoTime, instance: &Instance, took: Duration) {
        self.latest.truncate(KEPT - 1);
        self.latest.push_front((Instance::clone(instance), took));
        let is_delayed = self.is_delayed(took);
        Delay::record(&mut self.delay, now, took, is_delayed);
    }

    /// `slowest` has the slowest recent answer of each healthy instance.
    pub(super) fn learn_slow_after(&mut self, slowest: Vec<Duration>) {
        if self.latest.len() > RUN {
            self.slow_after = percentile(slowest, 50).map(|typical| typical * 2 + JITTER).or(self.slow_after);
        }
    }

    /// Adjusts the relief. A queue stops growing once some hosts shed load, so the other hosts must rely on their
    /// reports of it.
    pub(super) fn review(
        &mut self,
        now: MonoTime,
        elapsed: Duration,
        reduced: &BTreeMap<Instance, Weight>,
        do_peers_see_queue: bool,
    ) {
        let Some(usual) = self.usual.filter(|_| !reduced.is_empty() || self.output() > 0.0) else {
            self.usual = (self.latest.len() > RUN).then(|| self.percentile(KEPT, 90)).or(self.usual);
            (self.accepted, self.trial, self.queue) = Default::default();
            return;
        };
        // The answers that have reduced a weight start no relief. Once there is a queue, it may reduce any weight.
        if self.output() == 0.0 {
            self.latest.retain(|(instance, _)| !reduced.contains_key(instance));
        }
        self.accepted = self.accepted.min(self.percentile(RECENT, 100));
        let tolerated = usual.max(self.accepted) + JITTER;
        // A queue delays even the faster of two answers. By chance, both exceed the usual latency once in 100 times.
        let present = self.percentile(2, 0);
        let error = (present.div_duration_f64(tolerated) - 1.0).min(1.0);
        let (was_queue, is_steep) = (self.is_queue(), self.has_grown_steeply(now));
        let is_queue = is_steep
            || self.has_grown()
            || do_peers_see_queue && error > 0.0
            || was_queue && self.integral > FULL_FLOOR;
        self.queue = match self.queue {
            _ if !is_queue => Queue::None,
            Queue::Harmful | Queue::Refuted => Queue::Harmful,
            _ if is_steep || present > tolerated && self.is_long(present) => Queue::Harmful,
            _ => Queue::Growing,
        };

        let last = self.trial_or_new();
        let is_full = self.output() >= if is_queue { FULL_EXCESS } else { FULL_FLOOR };
        let age = if is_full && is_queue == was_queue { last.age + elapsed } else { Duration::ZERO };
        let excess = present.saturating_sub(tolerated).max(last.excess);
        self.trial = (present.max(self.percentile(RECENT, 50)) > tolerated).then_some(Trial { age, excess, ..last });
        match self.trial {
            Some(trial) if trial.has_failed() => self.withdraw(trial),
            _ => self.follow(elapsed, error),
        }
        // By chance, a tenth of the answers exceed the usual latency, but hardly ever half of them.
        let is_risen = self.is_queue() || self.latest.len() >= RECENT && self.percentile(RECENT, 50) > tolerated;
        self.has_risen = self.output() > 0.0 && (self.has_risen || is_risen);
    }

    fn trial_or_new(&self) -> Trial {
        self.trial.unwrap_or(Trial { integral_before: self.integral, ..Trial::default() })
    }

    fn is_queue(&self) -> bool {
        matches!(self.queue, Queue::Growing | Queue::Harmful)
    }

    fn output(&self) -> f64 {
        (self.integral + 2.0 * self.error.max(0.0)).min(FULL_EXCESS)
    }

    fn follow(&mut self, elapsed: Duration, error: f64) {
        let time = if error > 0.0 { RISE_TIME } else { FALL_TIME };
        // One late batch of answers does not show that they were late all along.
        let lasting = error.min(std::mem::replace(&mut self.error, error).max(0.0));
        self.integral = (self.integral + lasting * elapsed.div_duration_f64(time)).clamp(0.0, FULL_EXCESS);
    }

    fn withdraw(&mut self, trial: Trial) {
        self.accepted = self.percentile(RECENT, 90);
        // Without a spread, the trial has not refuted a queue that grows slowly.
        if self.is_queue()
            && let Some(delay) = &mut self.delay
        {
            delay.accept(self.accepted);
        }
        (self.trial, self.error, self.integral) = (None, 0.0, trial.integral_before);
        if self.integral <= FULL_FLOOR {
            self.queue = if self.queue == Queue::Harmful { Queue::Refuted } else { Queue::None };
        }
    }

    fn percentile(&self, answers: usize, percent: usize) -> Duration {
        percentile(self.latest.iter().take(answers).map(|(_, took)| *took).collect(), percent).unwrap_or_default()
    }
}

impl Trial {
    fn has_failed(&self) -> bool {
        self.age > self.excess.saturating_mul(DRAIN_FACTOR).saturating_add(TRIAL_MIN).min(TRIAL_MAX)
    }
}

/// Returns a percentile of `values`, rounding its rank down: the median of two values is the lower one.
pub(super) fn percentile(mut values: Vec<Duration>, percent: usize) -> Option<Duration> {
    let index = values.len().checked_sub(1)? * percent / 100;
    Some(*values.select_nth_unstable(index).1)
}

/// The controller's output at which the floor is the full weight, and at which all calls are the excess.
const FULL_FLOOR: f64 = 1.0;
const FULL_EXCESS: f64 = 2.0;

/// How many of the latest answers show the usual latency, and how many show the present one.
const KEPT: usize = 128;
const RECENT: usize = 16;

/// A busy caller adds this much to any call.
const JITTER: Duration = Duration::from_millis(20);

/// A queue builds much faster than it drains, so the relief falls more slowly than it rises.
const RISE_TIME: Duration = Duration::from_millis(500);
const FALL_TIME: Duration = Duration::from_secs(30);

/// Instances that are 93 % busy need this many times a queue's delay to drain it.
const DRAIN_FACTOR: u32 = 15;
const TRIAL_MIN: Duration = Duration::from_secs(3);
const TRIAL_MAX: Duration = Duration::from_secs(60);
