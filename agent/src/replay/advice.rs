//! Which policy would have served best: recorded calls of a service, played against several.
//!
//! The record has every call's outcome, including calls that a breaker would have refused. So it shows which failures a
//! policy would have spared and which good calls it would have refused. It cannot show whether the service would have
//! recovered sooner under less load.

mod access;
mod score;
mod synthetic_calls;
mod time;
mod trial;

use crate::config::Config;
use crate::core::name::ServiceName;

pub use access::{Access, AccessError, AccessFormat, AccessReader, FormatError, ServiceCalls, Summary};
pub use score::{BadCalls, ScoredCalls};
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
    pub fn of(calls: &ScoredCalls<'_>, candidates: &[Candidate], progress: &mut dyn FnMut(usize)) -> Self {
        let verdicts = candidates.iter().enumerate().map(|(index, Candidate { name, config })| {
            (*name, Verdict::of(config, calls, &mut |played| progress(index * calls.scores.len() + played)))
        });
        let verdicts: Vec<(&'static str, Verdict)> = verdicts.collect();
        let yours = verdicts.iter().find(|(name, _)| *name == YOURS);
        let present = yours.or(verdicts.first()).expect("invariant: advice has at least one candidate");

        let isolated = calls.isolated();
        let beats = |one: &Verdict, other: &Verdict| is_clearly_better(one, other, isolated);
        // Near ties go to the earlier candidate, so that chance does not decide between them.
        let better = verdicts.iter().filter(|(_, verdict)| beats(verdict, &present.1));
        let unbeaten = better.clone().find(|(_, verdict)| !better.clone().any(|(_, other)| beats(other, verdict)));
        let (name, best) = unbeaten.unwrap_or(present);

        let unguarded = Verdict::unguarded(calls);
        let is_needless = if yours.is_some() { beats(&unguarded, best) } else { unguarded.cost <= best.cost };
        let best = (calls.has_outage() || !is_needless).then_some(*name);
        Self { present: present.0, best, verdicts }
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

/// A call or two is no reason to change a policy.
const SAVED_CALLS_MIN: f64 = 3.0;

/// The next incident will differ from the recorded ones by more than this. Chosen by feel.
const SAVED_SHARE_MIN: f64 = 0.1;

/// Jitter alone produces such a lead about once in forty comparisons.
const STANDARD_ERRORS: f64 = 2.0;

#[cfg(test)]
mod tests;
