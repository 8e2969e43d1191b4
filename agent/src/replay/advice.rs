//! Finds the policy that would have done best, by replaying a service's recorded calls against several candidates.
//!
//! The record has every call's outcome, including calls that a breaker would have rejected. So it shows which failures
//! a policy would have spared and which good calls it would have rejected. It cannot show whether the service would
//! have recovered sooner under less load.
//!
//! The present policy stays unless another is clearly better (`is_clearly_better`). "No breaker" is never the answer to
//! an outage. For scattered failures it must be clearly better than the best policy, but without a configuration a tie
//! is enough.

mod access;
mod evidence;
mod pool;
mod run;
mod score;
mod synthetic_calls;
mod time;
mod trial;

use crate::config::Config;
use crate::core::name::ServiceName;
use trial::mean;

pub use access::{Access, AccessError, AccessFormat, AccessReader, FormatError, ServiceCalls, Summary};
pub use evidence::{Evidence, NoAdvice};
pub use score::{BadCalls, ScoredCalls};
pub use synthetic_calls::SyntheticCalls;
pub use trial::Verdict;

/// A policy to try.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// One of [`POLICIES`], or a label such as [`YOURS`].
    pub name: &'static str,
    /// A configuration that gives the service this policy.
    pub config: Config,
}

/// The result of comparing policies. Replay, `advise` and automatic tuning all decide by it.
#[derive(Clone, Debug, PartialEq)]
pub struct Advice {
    /// The verdict of each candidate, in their order.
    pub verdicts: Vec<(&'static str, Verdict)>,
    /// The candidate that the others had to beat.
    pub present: &'static str,
    /// The candidate to use; `None` if the service is better off without a breaker.
    pub best: Option<&'static str>,
    /// Why the evidence does not suffice, if so. `best` is then the present candidate.
    pub withheld: Option<NoAdvice>,
}

impl Candidate {
    /// The policy in use, named [`YOURS`].
    pub fn yours(config: &Config) -> Self {
        Self { name: YOURS, config: config.clone() }
    }

    /// Each of [`POLICIES`], layered over the service's settings. Those that contradict the settings are left out.
    pub fn layered(config: &Config, service: &ServiceName) -> Vec<Self> {
        let layered = |name| Some(Self { name, config: config.tuned(service, name)? });
        POLICIES.into_iter().filter_map(layered).collect()
    }
}

impl Advice {
    /// Plays every candidate, and keeps the one named [`YOURS`] unless another is clearly better. Without that one, the
    /// first takes its place. `progress` receives the number of calls played so far, summed over the candidates.
    ///
    /// # Panics
    /// If there are no candidates.
    pub fn of(evidence: &Evidence<'_>, candidates: &[Candidate], progress: &mut dyn FnMut(usize)) -> Self {
        let played = candidates.iter().enumerate().map(|(index, Candidate { config, .. })| {
            evidence.play(config, &mut |played| progress(index * evidence.work() + played))
        });
        let played: Vec<Vec<Verdict>> = played.collect();
        let means: Vec<Verdict> = played.iter().map(|samples| evidence.mean(samples)).collect();
        let yours = candidates.iter().position(|candidate| candidate.name == YOURS);
        let present = yours.unwrap_or(0);

        let isolated = mean(evidence.likely.iter().map(ScoredCalls::isolated));
        let beats = |one: &Verdict, other: &Verdict| is_clearly_better(one, other, isolated);
        // A sample has few draws, so its jitter alone must not rule a policy out.
        let is_never_worse = |index: &usize| {
            let mut pairs = played[*index].iter().zip(&played[present]);
            pairs
                .by_ref()
                .take(evidence.likely.len())
                .all(|(new, old)| new.cost < old.cost + new.cost_error.hypot(old.cost_error))
                && pairs.all(|(new, old)| !is_clearly_better(old, new, 0))
        };
        let mut better = (0..means.len()).filter(|index| beats(&means[*index], &means[present]));
        // A policy that wins by not tripping depends on the failure rate staying below its threshold.
        let is_supported = |index: &usize| !evidence.is_rate_uncertain || means[*index].trips > 0;
        let safe = better.clone().filter(is_never_worse).filter(is_supported);
        // Near ties go to the earlier candidate, so that chance does not decide between them.
        let unbeaten = safe.clone().find(|one| !safe.clone().any(|other| beats(&means[other], &means[*one])));

        let bad = evidence.bad().total();
        let withheld = if evidence.recorded.as_ref().is_some_and(|cost| !cost.is_reproduced_by(&means[present])) {
            Some(NoAdvice::Cluster)
        } else if better.next().is_none() {
            None
        } else if bad + means[present].lost < AFFECTED_CALLS_MIN {
            Some(NoAdvice::FewFailures)
        } else {
            unbeaten.is_none().then_some(NoAdvice::Uncertain)
        };
        let best = unbeaten.filter(|_| withheld.is_none()).unwrap_or(present);

        let unguarded = Verdict::unguarded(bad);
        let is_needless =
            if yours.is_some() { beats(&unguarded, &means[best]) } else { unguarded.cost <= means[best].cost };
        let is_needed = withheld.is_some() || !is_needless || evidence.likely.iter().any(ScoredCalls::has_outage);
        Self {
            present: candidates[present].name,
            best: is_needed.then_some(candidates[best].name),
            verdicts: candidates.iter().map(|candidate| candidate.name).zip(means).collect(),
            withheld,
        }
    }

    /// The policy to switch to, if any.
    pub fn change(&self) -> Option<&'static str> {
        self.best.filter(|best| *best != self.present)
    }

    /// The verdict of a candidate.
    pub fn verdict(&self, name: &str) -> Option<&Verdict> {
        self.verdicts.iter().find(|(known, _)| *known == name).map(|(_, verdict)| verdict)
    }
}

/// Whether `one` saves enough to be worth a change, and more than jitter explains. Isolated failures cost every policy
/// the same, and would hide the difference in a long log.
fn is_clearly_better(one: &Verdict, other: &Verdict, isolated: u64) -> bool {
    let saved = other.cost - one.cost;
    saved >= SAVED_CALLS_MIN
        && saved >= SAVED_SHARE_MIN * (other.cost - isolated as f64)
        && saved > STANDARD_ERRORS * one.cost_error.hypot(other.cost_error)
}

/// The name of the policy in use.
pub const YOURS: &str = "yours";

/// The default candidates, each a `circuit_breaker` map, in order of preference. Adaptive detection precedes low fixed
/// thresholds because it has fewer false trips, and early probes precede fixed waits.
pub const POLICIES: [&str; 8] = [
    "{}",
    "{detection: adaptive}",
    "{failure_threshold: 5}",
    "{failure_threshold: 30, failure_criteria: {error_rate: 80%}}",
    "{failure_criteria: {error_rate: 20%}}",
    "{detection: adaptive, recovery_timeout: 10s}",
    "{detection: adaptive, recovery_timeout: 5s}",
    "{failure_threshold: 5, recovery_timeout: 5s}",
];

/// Fewer bad and lost calls say little about the next incident. This is the default `minimum_throughput`.
const AFFECTED_CALLS_MIN: u64 = 20;

/// A call or two is no reason to change a policy.
const SAVED_CALLS_MIN: f64 = 3.0;

/// The next incident will differ from the recorded ones by more than this. Chosen by feel.
const SAVED_SHARE_MIN: f64 = 0.1;

/// Jitter alone produces such a lead about once in forty comparisons.
const STANDARD_ERRORS: f64 = 2.0;

#[cfg(test)]
mod tests;
