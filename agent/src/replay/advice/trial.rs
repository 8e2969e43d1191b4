//! Plays one policy against the calls of a service, averaged over several draws.
//!
//! Draws differ in their jitter, and in which calls become early probes. Those can come at every eleventh call, so the exact
//! length of an outage would otherwise decide between policies. Neither matters while the service is closed. So one run
//! plays all calls, and the other draws branch from it when it trips and rejoin it when all have closed. A long log with
//! a few outages then takes little more than one run.

use serde::Serialize;

use super::run::{Run, Tally};
use super::score::ScoredCalls;
use crate::config::Config;
use crate::core::breaker::REJECTIONS_PER_PROBE;

/// What a policy would have done, on average.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Verdict {
    /// Bad calls that would still have been made.
    pub failed: u64,
    /// Bad calls that would have been rejected.
    pub spared: u64,
    /// Good calls that would have been rejected, or cut short by the policy's timeout.
    pub lost: u64,
    /// The time that callers would not have spent on bad calls; `None` if the calls have no durations.
    pub waiting_saved_ms: Option<u64>,
    /// How often the breaker would have tripped.
    pub trips: u64,
    /// Trips that rejected more good calls than bad ones.
    pub false_trips: u64,
    /// The failed calls plus twice the lost ones.
    pub cost: f64,
    /// The standard error of `cost`.
    pub cost_error: f64,
    /// The number of draws that were averaged.
    pub draws: usize,
}

impl Verdict {
    /// Plays the calls against their service's policy in `config`. `progress` receives the number played so far.
    pub fn of(config: &Config, calls: &ScoredCalls<'_>, progress: &mut dyn FnMut(usize)) -> Self {
        Self::of_sample(config, calls, 0, 1, progress)
    }

    /// The same for one of several samples, which share the budget. Each has its own jitter, because
    /// [`Self::mean`] takes their errors to be independent.
    pub(super) fn of_sample(
        config: &Config,
        calls: &ScoredCalls<'_>,
        sample: usize,
        samples: usize,
        progress: &mut dyn FnMut(usize),
    ) -> Self {
        let draws_for = |branched_calls| draws_for(branched_calls, samples);
        let first_draw = sample * draws_for(0);
        let first = Run::new(config, calls);
        let mut main = if sample == 0 { first } else { first.branch(first_draw as u64, 0) };
        let mut tallies = vec![Tally::default(); draws_for(0)];
        let (mut branches, mut branched_calls) = (Vec::<Run<'_>>::new(), 0);
        for start in (0..calls.scores.len()).step_by(STEP) {
            let step = start..calls.scores.len().min(start + STEP);
            let before = branches.is_empty().then(|| main.branch(0, 0));
            let tally = main.play(step.clone());
            if let Some(before) = before.filter(|_| tally.trips > 0) {
                // Few draws still spread over all shifts.
                let shift = |draw| draw * PROBE_SHIFTS.div_ceil(tallies.len()) % PROBE_SHIFTS;
                let branch = |draw| before.branch((start * DRAWS_MAX + first_draw + draw) as u64, shift(draw) as u32);
                branches = (1..tallies.len()).map(branch).collect();
            }
            tallies[0] += tally;
            for (draw, sum) in tallies.iter_mut().enumerate().skip(1) {
                *sum += branches.get_mut(draw - 1).map_or(tally, |branch| branch.play(step.clone()));
            }
            if !branches.is_empty() {
                branched_calls += step.len();
                tallies.truncate(draws_for(branched_calls));
                branches.truncate(tallies.len() - 1);
            }
            if !branches.iter().chain([&main]).any(Run::is_tripped) {
                branches.clear();
            }
            progress(step.end);
        }
        Self::of_draws(&tallies, calls)
    }

    /// The verdict of having no breaker.
    pub(super) fn unguarded(bad: u64) -> Self {
        Self { failed: bad, cost: bad as f64, ..Self::default() }
    }

    /// The mean over samples, which have `bad` bad calls on average.
    pub(super) fn mean(verdicts: &[Self], bad: u64) -> Self {
        let samples = verdicts.len() as f64;
        let spared = mean(verdicts.iter().map(|verdict| verdict.spared)).min(bad);
        let saved_ms: Option<Vec<u64>> = verdicts.iter().map(|verdict| verdict.waiting_saved_ms).collect();
        Self {
            failed: bad - spared,
            spared,
            lost: mean(verdicts.iter().map(|verdict| verdict.lost)),
            waiting_saved_ms: saved_ms.map(|saved_ms| mean(saved_ms.into_iter())),
            trips: mean(verdicts.iter().map(|verdict| verdict.trips)),
            false_trips: mean(verdicts.iter().map(|verdict| verdict.false_trips)),
            cost: to_tenths(verdicts.iter().map(|verdict| verdict.cost).sum::<f64>() / samples),
            cost_error: to_tenths(verdicts.iter().map(|verdict| verdict.cost_error).fold(0.0, f64::hypot) / samples),
            draws: verdicts.iter().map(|verdict| verdict.draws).sum(),
        }
    }

    fn of_draws(tallies: &[Tally], calls: &ScoredCalls<'_>) -> Self {
        let (draws, bad) = (tallies.len() as f64, calls.bad.total());
        let mean = |count: fn(&Tally) -> u64| mean(tallies.iter().map(count));
        let costs = tallies.iter().map(|tally| (bad - tally.spared + LOST_WEIGHT * tally.lost) as f64);
        let cost = costs.clone().sum::<f64>() / draws;
        let variance = costs.map(|one| (one - cost).powi(2)).sum::<f64>() / (draws - 1.0);
        let spared = mean(|tally| tally.spared);
        Self {
            failed: bad - spared,
            spared,
            lost: mean(|tally| tally.lost),
            waiting_saved_ms: calls.calls.is_timed.then(|| mean(|tally| tally.saved_ms)),
            trips: mean(|tally| tally.trips),
            false_trips: mean(|tally| tally.false_trips),
            cost: to_tenths(cost),
            cost_error: to_tenths((variance / draws).sqrt()),
            draws: tallies.len(),
        }
    }
}

/// The rounded mean.
pub(super) fn mean(counts: impl ExactSizeIterator<Item = u64>) -> u64 {
    let len = counts.len().max(1) as u64;
    (counts.sum::<u64>() + len / 2) / len
}

fn to_tenths(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}

/// The number of draws, given the calls that each branch has played.
fn draws_for(branched_calls: usize, samples: usize) -> usize {
    if samples > 1 {
        // With a fixed wait, the cost of one outage varies so much that a few draws hide even a large saving.
        (BRANCH_BUDGET / samples / branched_calls.max(1)).clamp(2, PROBE_SHIFTS)
    } else if branched_calls <= FEW_CALLS {
        DRAWS_MAX
    } else {
        (BRANCH_BUDGET / branched_calls).clamp(DRAWS_MIN, DRAWS_MAX / 2)
    }
}

/// A lost call is an error that the breaker itself causes, so it costs more than a failed one. With two, rejecting pays
/// once two thirds of the calls fail.
const LOST_WEIGHT: u64 = 2;

/// The calls from one early probe to the next.
const PROBE_SHIFTS: usize = REJECTIONS_PER_PROBE as usize + 1;

/// Each shift four times, which resolves a difference of a tenth after a single short outage.
const DRAWS_MAX: usize = 4 * PROBE_SHIFTS;

/// With more branched calls, chance is a smaller part of the cost, and half of the draws are enough.
const FEW_CALLS: usize = 5 * STEP;

/// Fewest draws that still give a usable standard error.
const DRAWS_MIN: usize = 4;

/// Draws times branched calls, beyond which draws are dropped. It takes about a second for each policy.
const BRANCH_BUDGET: usize = 2_000_000;

/// Calls between two points at which draws can branch or rejoin. Each point costs a copy of the breaker.
const STEP: usize = 128;
