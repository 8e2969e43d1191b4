//! The invariants, each a small checker that sees every event.
//!
//! Safety (S) is checked at every agent notice and every grant; liveness (L) once the relevant faults are over. An
//! invariant sees only the facts: the ground truth, the ledger and the agents' states. Bounds come from the scenario
//! and from what agents announce, such as how long Open lasts, each with a named slack.
//!
//! Only the first violation of each is kept, since later ones usually follow from it. The run continues, so that other
//! invariants can show the effects.
//!
//! An invariant is not applicable if its subject never occurs, as for one about probes in a run without a trip.
//!
//! Two invariants cannot be seen from outside and are tested as laws of the core: S3 (duplicated, late or reordered
//! datagrams lead to the same state) and S11 (peers cannot alter a host's own evidence).
//!
//! L2, L3 and S14 rely on a steady rate of calls, so they leave out those of applications, which L12 covers. S14, S16,
//! L10 and L11 read every agent's status once a second, which happens only in scenarios that are `is_operated`.
//!
//! | name | what must hold |
//! |---|---|
//! | S1, S2, L9 | a cluster-wide trip needs real failures on enough hosts |
//! | S8, S12 | a cluster-wide trip does not repeat without new calls |
//! | S4, S13 | gossip ignores replayed datagrams, and stays within its budget |
//! | S5, S6, S7 | only the permitted probes and the ramp's share get through |
//! | S14, S15 | every rejection has a current cause |
//! | S16, L11 | agents list live hosts, and forget departed ones |
//! | S17 | the permits of a name exceed its `rate_limit` by at most the bursts |
//! | L1 | an outage is detected after few failed calls |
//! | L2, L3, L4, L12 | traffic returns to a healthy service within a bound |
//! | L5, L6, L7 | hosts catch up after a partition, a restart or a pause |
//! | L8 | an unhealthy host recognizes its own fault |
//! | L10 | the latest override reaches every host |
//! | V1 | no status or incident is wrong for, or by, over 20 s (see `--format views`) |
//! | V2 | the views name the instances that are sick, and no others |
//!
//! T1 to T5 compare a run with its unguarded twin, in `outcome/twin.rs`. T6 to T9 judge the choice of instances, in
//! `outcome/choice.rs`.

use std::collections::BTreeSet;
use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, Notice};

use crate::fabric::host_name;
use crate::outcome::InvariantOutcome;
use crate::world::facts::{Facts, NetworkFacts, WorldEvent};

mod alone;
mod cause;
mod closing;
mod first_hand;
mod latest_override;
mod limits;
mod membership;
mod network;
mod numbers;
mod outlier;
mod permission;
mod probes;
mod protection;
mod ramp;
mod rate_limit;
mod readmission;
mod returning;
mod trips;

/// Something that must always hold.
pub(crate) trait Invariant: Send {
    /// Its name: `S2`.
    fn name(&self) -> &'static str;

    /// What it says.
    fn description(&self) -> &'static str;

    /// Returns whether an event, which it is about to see, gives it something to judge.
    fn applies(&self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> bool {
        let _ = (facts, at, what);
        false
    }

    /// The same, for what it judges at the end of the run.
    fn applies_at_end(&self, network: &NetworkFacts) -> bool {
        let _ = network;
        false
    }

    /// Checks an event, and describes the violation if there is one.
    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let _ = (facts, at, what);
        None
    }

    /// The same, at the end of the run.
    fn finish(&mut self, facts: &Facts, at: Duration, network: &NetworkFacts) -> Option<String> {
        let _ = (facts, at, network);
        None
    }
}

/// All invariants, and how each was broken first.
pub(crate) struct Judge {
    checks: Vec<Check>,
}

struct Check {
    invariant: Box<dyn Invariant>,
    has_judged: bool,
    violation: Option<String>,
}

impl Judge {
    /// Nothing was broken yet.
    pub(crate) fn new() -> Self {
        let all: Vec<Box<dyn Invariant>> = vec![
            Box::new(trips::Warranted),
            Box::new(first_hand::NotAgainstOwnCalls),
            Box::new(trips::OthersStayClosed),
            Box::new(network::GenuineOnly),
            Box::<permission::OnlyClaimedProbes>::default(),
            Box::<ramp::WithinShare>::default(),
            Box::<probes::ProbeBudget>::default(),
            Box::new(ramp::StepByStep),
            Box::<numbers::Rising>::default(),
            Box::<numbers::NoEcho>::default(),
            Box::new(network::Budgets::default()),
            Box::<cause::HasCause>::default(),
            Box::new(limits::LimitsHaveCause),
            Box::new(membership::DepartedAreForgotten),
            Box::new(rate_limit::WithinLimit),
            Box::<protection::Protected>::default(),
            Box::new(closing::Closing::of_the_well()),
            Box::<probes::InTime>::default(),
            Box::new(ramp::GoesOn),
            Box::<closing::OneNumber>::default(),
            Box::new(returning::Returning::restarted()),
            Box::new(returning::Returning::resumed()),
            Box::new(outlier::OutlierReport::default()),
            Box::new(closing::Closing::of_the_cured()),
            Box::new(alone::OwnBreakerOnly),
            Box::<latest_override::LatestOverride>::default(),
            Box::new(membership::AllReachEachOther),
            Box::<readmission::Readmitted>::default(),
        ];
        Self {
            checks: all.into_iter().map(|invariant| Check { invariant, has_judged: false, violation: None }).collect(),
        }
    }

    pub(crate) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        for check in self.checks.iter_mut().filter(|check| check.violation.is_none()) {
            check.has_judged = check.has_judged || check.invariant.applies(facts, at, what);
            check.violation = check.invariant.see(facts, at, what).map(|how| violation_text(at, &how));
        }
    }

    pub(crate) fn finish(&mut self, facts: &Facts, at: Duration, network: &NetworkFacts) {
        for check in self.checks.iter_mut().filter(|check| check.violation.is_none()) {
            check.has_judged |= check.invariant.applies_at_end(network);
            check.violation = check.invariant.finish(facts, at, network).map(|how| violation_text(at, &how));
        }
    }

    /// Returns one verdict per name. If checkers share a name, the first violated one counts.
    pub(crate) fn verdicts(&self) -> Vec<InvariantOutcome> {
        let mut names = BTreeSet::new();
        let verdict = |Check { invariant, .. }: &Check| {
            let parts = || self.checks.iter().filter(|check| check.invariant.name() == invariant.name());
            let has_judged = parts().any(|check| check.has_judged);
            let violation = parts().find_map(|check| check.violation.clone());
            InvariantOutcome::new(invariant.name(), invariant.description(), has_judged, violation)
        };
        self.checks.iter().filter(|check| names.insert(check.invariant.name())).map(verdict).collect()
    }
}

/// Returns whether a host enters a cluster-wide trip.
fn is_entry(what: &WorldEvent<'_>) -> bool {
    matches!(what, WorldEvent::Notice { notice: Notice::Cluster(ClusterNotice::Entered { .. }), .. })
}

fn violation_text(at: Duration, how: &str) -> String {
    format!("at {:.3} s: {how}", at.as_secs_f64())
}

/// A host and a path in words: `h3 (payments)`.
fn breaker_label(facts: &Facts, host: usize, path: crate::world::roster::PathId) -> String {
    format!("{} ({})", host_name(host), facts.roster.name(path))
}

#[cfg(test)]
mod tests;
