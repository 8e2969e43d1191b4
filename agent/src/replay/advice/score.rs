//! Decides which recorded calls were good and which were bad, before any policy is tried.
//!
//! The present policy defines what a failure is, so that all candidates are measured against the same calls.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use serde::Serialize;

use super::access::ServiceCalls;
use crate::config::Config;
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::Policy;
use crate::core::time::MonoTime;
use crate::replay::Replay;

/// The calls of a service, each with its score.
#[derive(Debug)]
pub struct ScoredCalls<'a> {
    pub service: ServiceName,
    pub calls: &'a ServiceCalls,
    pub bad: BadCalls,
    /// The size of the caller's pool. Without it, the agent assumes one.
    pub(super) workers: Option<u32>,
    pub(super) scores: Vec<Score>,
}

/// The calls that were worth rejecting, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BadCalls {
    /// Failures and timeouts.
    pub failed: u64,
    /// Calls whose caller left after waiting long enough to count as a timeout.
    pub abandoned: u64,
    pub throttled: u64,
    /// Successes above a latency limit of the policy.
    pub slow: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Score {
    /// The service answered, so rejecting the call loses it.
    Good,
    Bad(Cause),
    /// The call says nothing about the service: its caller left early, or the policy ignores its kind of failure.
    Neutral,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Failed,
    Abandoned,
    Throttled,
    Slow,
}

impl<'a> ScoredCalls<'a> {
    /// Scores the calls by the `exceptions`, `ignore` and latency limits of the service's policy.
    pub fn new(service: &ServiceName, calls: &'a ServiceCalls, config: &Config, workers: Option<u32>) -> Self {
        let policy = &config.policy_of(service);
        let mut scores: Vec<Score> = calls.calls.iter().map(|call| Score::of(&call.call(), policy)).collect();
        if calls.calls.iter().any(|call| call.call().outcome == Outcome::Abandoned) {
            score_abandoned(Replay::enforcing(config, service), calls, policy, &mut scores);
        }
        Self { service: service.clone(), calls, bad: BadCalls::of(&scores), workers, scores }
    }

    /// Counts the bad calls outside these ranges of indices as neither good nor bad.
    pub(super) fn with_bad_calls_only_in(mut self, ranges: &[Range<usize>]) -> Self {
        for (index, score) in self.scores.iter_mut().enumerate() {
            if *score != Score::Good && !ranges.iter().any(|range| range.contains(&index)) {
                *score = Score::Neutral;
            }
        }
        Self { bad: BadCalls::of(&self.scores), ..self }
    }

    /// Whether the service was ever down: several calls in a row were bad, or none was good.
    pub(super) fn has_outage(&self) -> bool {
        let has_good_call = self.scores.contains(&Score::Good);
        self.bad_runs().any(|run| run >= OUTAGE_CALLS || run > 0 && !has_good_call)
    }

    /// Counts the bad calls between two good ones, which no policy can foresee.
    pub(super) fn isolated(&self) -> u64 {
        self.bad_runs().filter(|run| *run == 1).count() as u64
    }

    /// The number of bad calls between each good call and the next.
    fn bad_runs(&self) -> impl Iterator<Item = usize> {
        let runs = self.scores.split(|score| *score == Score::Good);
        runs.map(|run| run.iter().filter(|score| matches!(score, Score::Bad(_))).count())
    }
}

impl BadCalls {
    fn of(scores: &[Score]) -> Self {
        let count = |cause| scores.iter().filter(|score| **score == Score::Bad(cause)).count() as u64;
        let [failed, abandoned, throttled, slow] =
            [Cause::Failed, Cause::Abandoned, Cause::Throttled, Cause::Slow].map(count);
        Self { failed, abandoned, throttled, slow }
    }

    pub fn total(self) -> u64 {
        self.failed + self.abandoned + self.throttled + self.slow
    }
}

impl Score {
    fn of(call: &Call, policy: &Policy) -> Self {
        let limits = || policy.slow_limits().chain(policy.conditions.average_response_time);
        let is_slow = || call.duration.is_some_and(|took| limits().any(|limit| took > limit));
        match policy.classify(call) {
            Outcome::Failure | Outcome::Timeout => Self::Bad(Cause::Failed),
            Outcome::Throttled => Self::Bad(Cause::Throttled),
            Outcome::Success if is_slow() => Self::Bad(Cause::Slow),
            Outcome::Success => Self::Good,
            // An answer such as 404 is useful to the caller.
            Outcome::Ignored if call.outcome == Outcome::Ignored => Self::Good,
            Outcome::Ignored | Outcome::Cancelled | Outcome::Abandoned => Self::Neutral,
        }
    }
}

/// Scores the abandoned calls that the core counts as timeouts. That depends on the responses before each, so all calls
/// are reported in the order in which they ended.
fn score_abandoned(mut breaker: Replay<'_>, calls: &ServiceCalls, policy: &Policy, scores: &mut [Score]) {
    let first_ms = calls.calls.first().map_or(0, |call| call.began_ms);
    let mut in_flight: BinaryHeap<Reverse<(u64, usize)>> = BinaryHeap::new();
    for (index, logged) in calls.calls.iter().enumerate() {
        in_flight.push(Reverse((logged.began_ms + u64::from(logged.took_ms), index)));
        let next_ms = calls.calls.get(index + 1).map_or(u64::MAX, |next| next.began_ms);
        while let Some(&Reverse((ended_ms, ended))) = in_flight.peek()
            && ended_ms <= next_ms
        {
            in_flight.pop();
            let call = calls.calls[ended].call();
            let outcome = breaker.observe(MonoTime::from_millis(ended_ms - first_ms), &call);
            if call.outcome == Outcome::Abandoned && policy.classify(&Call { outcome, ..call }) == Outcome::Timeout {
                scores[ended] = Score::Bad(Cause::Abandoned);
            }
        }
    }
}

/// Consecutive bad calls that make an outage: the lowest `failure_threshold` among the candidates.
const OUTAGE_CALLS: usize = 5;
