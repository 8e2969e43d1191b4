//! The calls on which advice rests, and the reasons why they may not suffice.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::Serialize;

use super::score::{BadCalls, ScoredCalls};
use super::trial::{Verdict, mean};
use crate::config::Config;
use crate::core::name::ServiceName;

/// The calls of a log, or several samples of the calls that an agent's records allow.
#[derive(Debug)]
pub struct Evidence<'a> {
    /// The figures are the mean over these. There is at least one.
    pub(super) likely: Vec<ScoredCalls<'a>>,
    /// Samples at the limits of what the records allow. They can only rule a policy out.
    pub(super) extreme: Vec<ScoredCalls<'a>>,
    /// What really happened, if other hosts had a part in it.
    pub(super) recorded: Option<RecordedCost>,
    /// Whether the failure rate rests on few outcomes.
    pub(super) is_rate_uncertain: bool,
}

/// The failed and lost calls under the policy in use. The outcomes of rejected calls are unknown, hence the range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordedCost {
    pub(super) failed: u64,
    pub(super) lost: RangeInclusive<u64>,
}

/// Why there is no advice. The messages are clauses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum NoAdvice {
    #[error("no incident was recorded on this host")]
    NoIncident,
    #[error("an earlier release or a restart left the calls of the incidents uncounted")]
    Uncounted,
    #[error("too few calls failed to compare policies")]
    FewFailures,
    #[error("calls were slow or hung, and the agent's totals do not show which rejected ones would have been answered")]
    Hang,
    #[error("the service was overloaded or throttled calls, and the outcome of each call depended on the others")]
    Overload,
    #[error("the failure rate changed too much during the incidents")]
    Uneven,
    #[error("the hosts decided together, and a replay of one host does not reproduce the recorded failures and losses")]
    Cluster,
    #[error("a policy is better on average, but not for every outage that the records allow")]
    Uncertain,
}

impl<'a> From<ScoredCalls<'a>> for Evidence<'a> {
    fn from(calls: ScoredCalls<'a>) -> Self {
        Self { likely: vec![calls], extreme: Vec::new(), recorded: None, is_rate_uncertain: false }
    }
}

impl Evidence<'_> {
    pub fn service(&self) -> &ServiceName {
        &self.likely[0].service
    }

    /// The size of the caller's pool, if it is known.
    pub fn workers(&self) -> Option<u32> {
        self.likely[0].workers
    }

    pub fn calls(&self) -> u64 {
        mean(self.likely.iter().map(|sample| sample.scores.len() as u64))
    }

    /// The calls that one policy plays, over all samples.
    pub fn work(&self) -> usize {
        self.likely.iter().chain(&self.extreme).map(|sample| sample.scores.len()).sum()
    }

    /// From the first call to the last.
    pub fn span(&self) -> Duration {
        self.likely[0].calls.span()
    }

    pub fn bad(&self) -> BadCalls {
        let mean = |count: fn(BadCalls) -> u64| mean(self.likely.iter().map(|sample| count(sample.bad)));
        BadCalls {
            failed: mean(|bad| bad.failed),
            abandoned: mean(|bad| bad.abandoned),
            throttled: mean(|bad| bad.throttled),
            slow: mean(|bad| bad.slow),
        }
    }

    /// What the service's policy in `config` would have done.
    pub fn verdict(&self, config: &Config) -> Verdict {
        self.mean(&self.play(config, &mut |_| {}))
    }

    /// Returns the verdict of each sample, the likely ones first. `progress` receives the calls played so far.
    pub(super) fn play(&self, config: &Config, progress: &mut dyn FnMut(usize)) -> Vec<Verdict> {
        let (mut verdicts, mut before, samples) = (Vec::new(), 0, self.likely.len() + self.extreme.len());
        for (number, sample) in self.likely.iter().chain(&self.extreme).enumerate() {
            verdicts.push(Verdict::of_sample(config, sample, number, samples, &mut |calls| progress(before + calls)));
            before += sample.scores.len();
        }
        verdicts
    }

    /// The mean of what [`Evidence::play`] has returned for the likely samples.
    pub(super) fn mean(&self, verdicts: &[Verdict]) -> Verdict {
        Verdict::mean(&verdicts[..self.likely.len()], self.bad().total())
    }
}

impl RecordedCost {
    /// Whether a replay comes within a factor of 1.5, or a few calls.
    pub(super) fn is_reproduced_by(&self, verdict: &Verdict) -> bool {
        let is_near = |played: u64, least: u64, most: u64| {
            (played + SLACK_CALLS) * 3 >= least * 2 && played * 2 <= (most + SLACK_CALLS) * 3
        };
        is_near(verdict.failed, self.failed, self.failed) && is_near(verdict.lost, *self.lost.start(), *self.lost.end())
    }
}

const SLACK_CALLS: u64 = 2;
