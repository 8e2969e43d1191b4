//! Plays one policy against the calls of a service, averaged over several draws.
//!
//! Draws differ in their jitter, and in which calls become early probes. Those come at every eleventh call, so the exact
//! length of an outage would otherwise decide between policies. Neither matters while the service is closed. So one run
//! plays all calls, and the other draws branch from it when it trips and rejoin it when all have closed. A long log with
//! a few outages then takes little more than one run.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{AddAssign, Range};

use serde::Serialize;

use super::score::{Score, ScoredCalls};
use crate::config::Config;
use crate::core::breaker::REFUSALS_PER_PROBE;
use crate::core::breaker::state::StateKind;
use crate::core::services::permits::PermitId;
use crate::core::time::MonoTime;
use crate::replay::Replay;

/// What a policy would have done, on average.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Verdict {
    /// Bad calls that would still have been made.
    pub failed: u64,
    /// Bad calls that would have been refused.
    pub spared: u64,
    /// Good calls that would have been refused.
    pub lost: u64,
    /// How often the breaker would have tripped.
    pub trips: u64,
    /// Trips that refused more good calls than bad ones.
    pub false_trips: u64,
    /// The failed calls plus twice the lost ones.
    pub cost: f64,
    /// The standard error of `cost`.
    pub cost_error: f64,
    /// The number of draws that were averaged.
    pub draws: usize,
}

/// The counts of one draw.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    spared: u64,
    lost: u64,
    trips: u64,
    false_trips: u64,
}

/// A breaker at some point in the calls.
struct Run<'a> {
    breaker: Replay<'a>,
    /// How many calls sooner the first early probe of each trip comes.
    probe_shift: u32,
    /// Each call's end time, index and permit.
    in_flight: BinaryHeap<Reverse<(u64, usize, PermitId)>>,
    /// The calls refused since the trip; `None` while the breaker is closed.
    trip: Option<Tally>,
}

impl Verdict {
    /// Plays the calls against their service's policy in `config`. `progress` receives the number played so far.
    pub fn of(config: &Config, calls: &ScoredCalls<'_>, progress: &mut dyn FnMut(usize)) -> Self {
        let breaker = Replay::enforcing(config, &calls.service);
        let mut main = Run { breaker, probe_shift: 0, in_flight: BinaryHeap::new(), trip: None };
        let mut tallies = vec![Tally::default(); DRAWS_MAX];
        let (mut branches, mut branched_calls) = (Vec::<Run<'_>>::new(), 0);
        for start in (0..calls.scores.len()).step_by(STEP) {
            let step = start..calls.scores.len().min(start + STEP);
            let before = branches.is_empty().then(|| main.branch(0, start));
            let tally = main.play(calls, step.clone());
            if let Some(before) = before.filter(|_| tally.trips > 0) {
                branches = (1..tallies.len()).map(|draw| before.branch(draw, start)).collect();
            }
            tallies[0] += tally;
            for (draw, sum) in tallies.iter_mut().enumerate().skip(1) {
                let branch = branches.get_mut(draw - 1);
                *sum += branch.map_or(tally, |branch| branch.play(calls, step.clone()));
            }
            if !branches.is_empty() {
                branched_calls += step.len();
                tallies.truncate(draws_for(branched_calls));
                branches.truncate(tallies.len() - 1);
            }
            if branches.iter().chain([&main]).all(|run| run.trip.is_none()) {
                branches.clear();
            }
            progress(step.end);
        }
        Self::mean(&tallies, calls.bad.total())
    }

    /// The verdict of having no breaker.
    pub(super) fn unguarded(calls: &ScoredCalls<'_>) -> Self {
        Self { failed: calls.bad.total(), cost: calls.bad.total() as f64, ..Self::default() }
    }

    fn mean(tallies: &[Tally], bad: u64) -> Self {
        let draws = tallies.len() as f64;
        let mean = |count: fn(&Tally) -> u64| (tallies.iter().map(count).sum::<u64>() as f64 / draws).round() as u64;
        let costs = tallies.iter().map(|tally| (bad - tally.spared + LOST_WEIGHT * tally.lost) as f64);
        let cost = costs.clone().sum::<f64>() / draws;
        let variance = costs.map(|one| (one - cost).powi(2)).sum::<f64>() / (draws - 1.0);
        let spared = mean(|tally| tally.spared);
        let to_tenths = |number: f64| (number * 10.0).round() / 10.0;
        Self {
            failed: bad - spared,
            spared,
            lost: mean(|tally| tally.lost),
            trips: mean(|tally| tally.trips),
            false_trips: mean(|tally| tally.false_trips),
            cost: to_tenths(cost),
            cost_error: to_tenths((variance / draws).sqrt()),
            draws: tallies.len(),
        }
    }
}

impl Run<'_> {
    /// Returns the copy that plays a draw from the call at `start`.
    fn branch(&self, draw: usize, start: usize) -> Self {
        let breaker = self.breaker.fork((start * DRAWS_MAX + draw) as u64);
        Self { breaker, probe_shift: (draw % PROBE_SHIFTS) as u32, in_flight: self.in_flight.clone(), trip: self.trip }
    }

    /// Plays the next calls, and returns their counts.
    fn play(&mut self, scored: &ScoredCalls<'_>, step: Range<usize>) -> Tally {
        let calls = &scored.calls.calls;
        let at = |ms: u64| MonoTime::from_millis(ms - calls[0].began_ms);
        let mut tally = Tally::default();
        for index in step.clone() {
            let call = &calls[index];
            let answer = self.breaker.begin(at(call.began_ms));
            self.follow_state(&mut tally);
            match answer {
                Some(permit) => {
                    let ended_ms = call.began_ms + u64::from(call.took_ms);
                    self.in_flight.extend(permit.map(|permit| Reverse((ended_ms, index, permit))));
                }
                None => {
                    let refused = Tally::refused(scored.scores[index]);
                    tally += refused;
                    self.trip.iter_mut().for_each(|trip| *trip += refused);
                }
            }
            let next_ms = calls.get(index + 1).map_or(u64::MAX, |next| next.began_ms);
            while let Some(&Reverse((ended_ms, ended, permit))) = self.in_flight.peek()
                && ended_ms <= next_ms
            {
                self.in_flight.pop();
                scored.calls.end(&calls[ended], &mut self.breaker, at(ended_ms), permit);
                self.follow_state(&mut tally);
            }
        }
        if step.end == calls.len() {
            self.end_trip(&mut tally);
        }
        tally
    }

    fn follow_state(&mut self, tally: &mut Tally) {
        if self.breaker.state() == StateKind::Closed {
            self.end_trip(tally);
        } else if self.trip.is_none() {
            tally.trips += 1;
            self.trip = Some(Tally::default());
            self.breaker.add_refused(self.probe_shift);
        }
    }

    fn end_trip(&mut self, tally: &mut Tally) {
        tally.false_trips += u64::from(self.trip.take().is_some_and(|trip| trip.lost > trip.spared));
    }
}

impl Tally {
    fn refused(score: Score) -> Self {
        match score {
            Score::Good => Self { lost: 1, ..Self::default() },
            Score::Bad(_) => Self { spared: 1, ..Self::default() },
            Score::Neutral => Self::default(),
        }
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.spared += other.spared;
        self.lost += other.lost;
        self.trips += other.trips;
        self.false_trips += other.false_trips;
    }
}

/// The number of draws, given the calls that each branch has played.
fn draws_for(branched_calls: usize) -> usize {
    if branched_calls <= FEW_CALLS {
        DRAWS_MAX
    } else {
        (BRANCH_BUDGET / branched_calls).clamp(DRAWS_MIN, DRAWS_MAX / 2)
    }
}

/// A lost call is an error that the breaker itself causes, so it costs more than a failed one. With two, refusing pays
/// once two thirds of the calls fail, which agrees with degraded mode.
const LOST_WEIGHT: u64 = 2;

/// The calls from one early probe to the next.
const PROBE_SHIFTS: usize = REFUSALS_PER_PROBE as usize + 1;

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
