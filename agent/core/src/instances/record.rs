//! What this host remembers of one instance, beside its counts.

use std::collections::VecDeque;
use std::time::Duration;

use crate::time::MonoTime;

/// What a balancer has seen of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation {
    /// The call is slow, and still waits for its answer.
    Overdue,
    /// A call that `was_overdue` has already been counted.
    Answered {
        took: Option<Duration>,
        was_overdue: bool,
        /// Whether the answer is one that breakers ignore, such as a 404.
        is_ignored: bool,
    },
    Failed {
        was_overdue: bool,
    },
    /// The call was overdue, and was cancelled because another attempt was answered first.
    Overtaken,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) called_at: MonoTime,
    /// When a call last failed, until enough answers have followed.
    pub(super) failed_at: Option<MonoTime>,
    answers_since: u32,
    /// Since its latest answer: the failed calls, and the overdue ones with the time of the first.
    pub(super) failures: u32,
    overdue: Option<(u32, MonoTime)>,
    /// The calls since its latest answer that were overtaken during a hang.
    overtaken: u32,
    /// When a call was last overtaken, unless the instance has answered since.
    pub(super) overtaken_at: Option<MonoTime>,
    /// Whether a peer or a sibling has suggested a repair since its latest call.
    pub(super) may_be_back: bool,
    pub(super) latest_overdue_at: MonoTime,
    pub(super) answered_at: MonoTime,
    waiting: Waiting,
    latencies: VecDeque<Duration>,
    /// How many of the newest `latencies` in a row belong to ignored answers.
    ignored: usize,
}

/// The calls that have become overdue since the instance last answered an overdue call. Prompt answers do not reset it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Waiting {
    calls: u32,
    /// When the first of them became overdue, or when one last ended without an answer.
    since: MonoTime,
    /// Whether several calls have hung. This remains set after their timeouts, until the instance has recovered.
    has_hung: bool,
}

impl Record {
    pub(super) fn add(&mut self, now: MonoTime, observation: Observation, calls: u32) {
        (self.called_at, self.may_be_back) = (now, false);
        self.waiting.add(now, observation, calls);
        match observation {
            Observation::Overdue => {
                let (overdue, _) = self.overdue.get_or_insert((0, now));
                (*overdue, self.latest_overdue_at) = (overdue.saturating_add(calls), now);
            }
            Observation::Overtaken => {
                // An overtaken call has not waited long enough to show a hang. But it must not end a hang that other
                // calls have shown.
                if self.hung(now, Duration::ZERO).is_some() {
                    self.overtaken = self.overtaken.saturating_add(calls);
                }
                self.end_overdue(calls);
                self.overtaken_at = Some(now);
            }
            Observation::Failed { was_overdue } => {
                self.end_overdue(if was_overdue { calls } else { 0 });
                (self.failed_at, self.answers_since) = (Some(now), 0);
                self.failures = self.failures.saturating_add(calls);
            }
            Observation::Answered { took, is_ignored, .. } => {
                (self.failures, self.overdue, self.answers_since) = (0, None, self.answers_since.saturating_add(calls));
                (self.answered_at, self.overtaken, self.overtaken_at) = (now, 0, None);
                self.failed_at.take_if(|_| self.answers_since >= ANSWERS_TO_CLEAR);
                if let Some(took) = took {
                    self.latencies.truncate(LATENCIES - 1);
                    self.latencies.push_front(took);
                    self.ignored = if is_ignored { self.latencies.len().min(self.ignored + 1) } else { 0 };
                }
            }
        }
    }

    /// The calls that have failed or hung since its latest answer. A long silence counts as more.
    pub(super) fn run(&self, now: MonoTime, slow_after: Duration) -> u32 {
        let hung = self.hung(now, slow_after).map_or(0, |(calls, _)| calls);
        self.failures
            .saturating_add(self.overtaken)
            .saturating_add(hung.max(self.silence(now, now, slow_after).unwrap_or_default() as u32))
    }

    /// Decides whether the instance's overdue calls hang. If it is only slow, they take about as long as its earlier
    /// answers.
    pub(super) fn review(&mut self, now: MonoTime, slow_after: Duration) {
        let patience = slow_after.max(HUNG_AFTER).max(2 * self.slowest().unwrap_or_default());
        let Waiting { calls, since, has_hung } = &mut self.waiting;
        *has_hung |= *calls > 1 && now.since(*since) >= patience;
        let has_recovered = *calls == 0 && self.failed_at.is_none();
        // The end of a cancelled call is not observed.
        if has_recovered || now.since(self.latest_overdue_at) >= 2 * WAITING_MAX {
            self.waiting = Waiting::default();
        }
    }

    /// Whether some or all of its calls hold their workers until a long timeout.
    pub(super) fn holds_calls(&self) -> bool {
        self.waiting.has_hung
    }

    pub(super) fn waiting_calls(&self) -> u64 {
        self.waiting.calls.into()
    }

    /// Whether several calls have failed or are overdue since its latest answer.
    pub(super) fn is_unanswered(&self) -> bool {
        self.failures.saturating_add(self.overtaken).saturating_add(self.overdue.map_or(0, |(calls, _)| calls)) > 1
    }

    /// The latency of its latest answer, if several calls have failed since, and for no longer than a queue needs to
    /// drain.
    pub(super) fn latency_before_failures(&self) -> Option<Duration> {
        let is_recent = self.called_at.since(self.answered_at) < DRAINED_AFTER;
        self.latencies.front().copied().filter(|_| self.failures > 2 && is_recent)
    }

    /// The latencies of its recent answers, the newest first.
    pub(super) fn latencies(&self) -> impl Iterator<Item = Duration> + Clone {
        self.latencies.iter().copied()
    }

    /// The least number of slow calls that the instance's silence counts as. A balancer avoids an instance at which its
    /// calls hang, so no new evidence would show that it is still frozen. The number grows only `until` a sibling's
    /// latest answer.
    pub(super) fn silence(&self, now: MonoTime, until: MonoTime, slow_after: Duration) -> Option<f64> {
        let (calls, since) = self.hung(if self.holds_calls() { now } else { until }, slow_after)?;
        let waiting = if until.since(self.latest_overdue_at) < WAITING_MAX { calls.min(WAITING_CALLS_MAX) } else { 1 };
        let periods = until.since(since).div_duration_f64(2 * slow_after.max(HUNG_AFTER));
        Some((f64::from(calls) * periods.max(1.0)).min(f64::from(waiting) * SILENCE_MAX))
    }

    fn hung(&self, now: MonoTime, slow_after: Duration) -> Option<(u32, MonoTime)> {
        self.overdue.filter(|(_, since)| now.since(*since) >= slow_after.max(HUNG_AFTER))
    }

    fn end_overdue(&mut self, calls: u32) {
        self.overdue.take_if(|(overdue, _)| {
            *overdue = overdue.saturating_sub(calls);
            *overdue == 0
        });
    }

    /// Whether its recent answers include a success. Ignored ones alone may have skipped the work.
    pub(super) fn has_successes(&self) -> bool {
        self.ignored < self.latencies.len()
    }

    pub(super) fn has_just_succeeded(&self) -> bool {
        self.ignored == 0 && self.has_successes()
    }

    pub(super) fn ignores_all(&self) -> bool {
        self.ignored == LATENCIES
    }

    /// The latency of its slowest recent answer, which allows for operations of different cost.
    pub(super) fn slowest(&self) -> Option<Duration> {
        self.latencies.iter().max().copied()
    }
}

impl Waiting {
    fn add(&mut self, now: MonoTime, observation: Observation, calls: u32) {
        match observation {
            Observation::Overdue => {
                self.since = if self.calls == 0 { now } else { self.since };
                self.calls = self.calls.saturating_add(calls);
            }
            Observation::Answered { was_overdue: true, .. } => *self = Self::default(),
            Observation::Failed { was_overdue: true } | Observation::Overtaken => {
                (self.calls, self.since) = (self.calls.saturating_sub(calls), now);
            }
            Observation::Answered { .. } | Observation::Failed { .. } => {}
        }
    }
}

const LATENCIES: usize = 16;
const ANSWERS_TO_CLEAR: u32 = 10;

/// Overdue calls hang if the instance answers nothing for this long. A shorter silence may be a pause.
pub(super) const HUNG_AFTER: Duration = Duration::from_secs(2);

const DRAINED_AFTER: Duration = Duration::from_secs(10);

/// The most slow calls that one waiting call counts as. A single one may just be a long call, and leaves a quarter of
/// the weight.
pub(super) const SILENCE_MAX: f64 = 2.0;
const WAITING_CALLS_MAX: u32 = 4;

/// Calls that have been overdue for longer may have been abandoned, so together they count as one.
const WAITING_MAX: Duration = Duration::from_secs(30);
