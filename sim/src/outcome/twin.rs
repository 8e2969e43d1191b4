//! Compares a run with its twin: the same scenario and the same requests, without a breaker.
//!
//! The checks assume that the system is healthy apart from its faults.
//!
//! - T1: before the first fault, at most 0.1 % of the calls are rejected.
//! - T2: the same from 15 s plus ten median latencies after the last fault, if 90 % of the twin's calls and requests
//!   succeed by then.
//! - T3: from 20 s into the faults, users' requests that need nothing faulty get 95 % of the twin's result. That is
//!   85 % if under 90 % of the twin's calls to one of their services succeed, and there is no bound under 40 %. Two
//!   standard deviations allow for chance.
//! - T4: in the same time, 95 % of those requests are served if none of their services depends on a faulty one.
//! - T5: from the first fault on, the share of all requests that is served is at most one point below the twin's.
//!
//! With `twin: choice`, [T6 and T7](super::choice) replace T5. A check without any such call or request is not applicable.
//!
//! **Invariant:** the bounds here are what a user may expect. None derives from a constant of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::InvariantOutcome;
use super::choice::ChoiceFigures;
use super::judgement::{Judgement, check};
use super::totals::{Totals, TwinTotals};

/// What the comparison needs of one run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TwinFigures {
    pub totals: Totals,
    /// The allowed calls before the first fault.
    pub allowed_before: Fraction,
    /// The successful calls to each service during the faults, from [`SETTLING_TIME`] on.
    pub successes_during: BTreeMap<String, Fraction>,
    /// The served requests in that time that need nothing faulty, by the services that they call at any depth.
    pub unrelated_during: BTreeMap<BTreeSet<String>, Fraction>,
    /// The services that have a fault, or call one that has, at any depth.
    pub affected: BTreeSet<String>,
    /// The allowed calls from [`recovery_time`] after the last fault.
    pub allowed_after: Fraction,
    /// The successful calls in that time.
    pub successes_after: Fraction,
    /// The users' requests in that time that were served, or met an error that the scenario injects.
    pub handled_after: Fraction,
    /// Set if the scenario judges the choice of instances.
    pub choice: Option<ChoiceFigures>,
}

/// A part of some calls or requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fraction {
    pub part: u64,
    pub all: u64,
}

impl TwinFigures {
    /// Returns the verdicts on this run.
    pub fn compare(&self, twin: &Self) -> [InvariantOutcome; 5] {
        // If the twin has not recovered, the trouble has outlasted its fault. Workers that are still stuck make no calls.
        let has_twin_recovered = twin.successes_after.all > 0
            && [twin.successes_after, twin.handled_after].iter().all(|part| part.share() >= HEALTHY);
        [
            check("T1", "without trouble, calls are not rejected", rejections(self.allowed_before)),
            check(
                "T2",
                "after trouble, traffic returns",
                rejections(self.allowed_after).filter(|_| has_twin_recovered),
            ),
            check("T3", "requests that need nothing faulty do about as well as unguarded", self.unrelated_losses(twin)),
            check("T4", "requests that call only healthy services are served", self.cascade(twin)),
            check("T5", "at most one point fewer requests are served than unguarded", self.total_losses(twin)),
        ]
    }

    fn total_losses(&self, twin: &Self) -> Option<Judgement> {
        let totals = TwinTotals::new(self.totals, twin.totals);
        (self.totals.requests > 0).then(|| if totals.is_behind() { Err(totals.to_string()) } else { Ok(()) })
    }

    /// This holds even where the twin's pools are full.
    fn cascade(&self, twin: &Self) -> impl Iterator<Item = Judgement> {
        let is_healthy = move |service| {
            let mut successes = [self, twin].into_iter().filter_map(|run| run.successes_during.get(service));
            !self.affected.contains(service) && successes.all(|calls| calls.share() >= HEALTHY)
        };
        let groups = self.unrelated_during.iter().filter(move |(services, _)| services.iter().all(is_healthy));
        groups.map(|(services, served)| {
            if served.share() + 2.0 * served.variance().sqrt() >= SERVED {
                return Ok(());
            }
            Err(format!("{} of {} requests that call {services:?} were served", served.part, served.all))
        })
    }

    fn unrelated_losses(&self, twin: &Self) -> impl Iterator<Item = Judgement> {
        self.unrelated_during.iter().filter_map(|(services, guarded)| {
            let unguarded = twin.unrelated_during.get(services)?;
            let successes = services.iter().filter_map(|service| twin.successes_during.get(service));
            let least = match successes.map(|calls| calls.share()).fold(1.0, f64::min) {
                HEALTHY.. => SERVED,
                WORTH_CALLING.. => SERVED_BESIDE_FAILURES,
                _ => return None,
            };
            // A group can be small, and chance decides which requests meet a full queue or a rejection.
            let chance = 2.0 * (guarded.variance() + unguarded.variance()).sqrt();
            if guarded.share() + chance >= least * unguarded.share() {
                return Some(Ok(()));
            }
            Some(Err(format!(
                "{} of {} requests that call {services:?} were served, and {} of {} without a breaker",
                guarded.part, guarded.all, unguarded.part, unguarded.all
            )))
        })
    }
}

impl Fraction {
    fn share(self) -> f64 {
        if self.all == 0 { 1.0 } else { self.part as f64 / self.all as f64 }
    }

    fn variance(self) -> f64 {
        self.share() * (1.0 - self.share()) / self.all.max(1) as f64
    }
}

fn rejections(allowed: Fraction) -> Option<Judgement> {
    (allowed.all > 0).then(|| match allowed.share() {
        ALLOWED.. => Ok(()),
        _ => Err(format!("{} of {} calls were rejected", allowed.all - allowed.part, allowed.all)),
    })
}

/// Returns the time within which traffic is back, for calls of this median latency.
pub fn recovery_time(latency: Duration) -> Duration {
    Duration::from_secs(15) + latency * 10
}

/// How long a fault may affect requests that do not need its service.
pub const SETTLING_TIME: Duration = Duration::from_secs(20);

/// The least share of calls that a healthy system allows.
const ALLOWED: f64 = 0.999;

/// The shares of successful calls from which a service is healthy, and from which it must still be called.
const HEALTHY: f64 = 0.9;
const WORTH_CALLING: f64 = 0.4;

/// The least part of the twin's result for unrelated requests, and for those that share a breaker with failing ones.
const SERVED: f64 = 0.95;
const SERVED_BESIDE_FAILURES: f64 = 0.85;

#[cfg(test)]
mod tests {
    use super::*;

    fn percent(percent: u64) -> Fraction {
        Fraction { part: percent * 100, all: 10_000 }
    }

    #[test]
    fn rejections_count_before_a_fault_and_once_the_twin_has_recovered() {
        for (before, after, twin, expected) in [
            (100, 100, 95, [true, true]),
            (99, 100, 95, [false, true]),
            (100, 99, 95, [true, false]),
            (100, 20, 50, [true, true]),
        ] {
            let run = TwinFigures {
                allowed_before: percent(before),
                allowed_after: percent(after),
                ..TwinFigures::default()
            };
            let [t1, t2, ..] = run.compare(&TwinFigures { successes_after: percent(twin), ..TwinFigures::default() });
            assert_eq!([t1.held, t2.held], expected, "{before} {after} {twin}");
        }
    }

    #[test]
    fn traffic_need_not_return_while_the_workers_of_the_twin_are_stuck() {
        let run = TwinFigures { allowed_after: percent(60), ..TwinFigures::default() };
        let twin =
            |handled| TwinFigures { successes_after: percent(100), handled_after: percent(handled), ..run.clone() };
        assert_eq!([89, 90].map(|handled| run.compare(&twin(handled))[1].verdict()), ["not applicable", "broken"]);
    }

    #[test]
    fn checks_without_calls_are_not_applicable() {
        let idle = TwinFigures::default();
        assert_eq!(idle.compare(&idle).map(|check| check.verdict()), ["not applicable"; 5]);
    }

    #[test]
    fn a_full_pool_counts_although_the_twin_has_one_too() {
        let run =
            |served| TwinFigures { unrelated_during: [([].into(), percent(served))].into(), ..TwinFigures::default() };
        assert_eq!([95, 94].map(|served| run(served).compare(&run(3))[3].held), [true, false]);
    }

    #[test]
    fn bound_on_unrelated_requests_depends_on_the_failures_beside_them() {
        let run = |served, successes| TwinFigures {
            unrelated_during: [(["tier".to_owned()].into(), percent(served))].into(),
            successes_during: [("tier".to_owned(), percent(successes))].into(),
            ..TwinFigures::default()
        };
        for (served, successes, holds) in
            [(95, 100, true), (94, 100, false), (85, 40, true), (84, 40, false), (0, 39, true)]
        {
            assert_eq!(run(served, 0).compare(&run(100, successes))[2].held, holds, "{served} {successes}");
        }
    }
}
