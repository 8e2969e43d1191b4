//! Mutation tests: switches off each internal rule of the agent in turn, and checks that the simulator catches the
//! damage. Scenarios and the output call these rules `guards`.
//!
//! A rule that can be switched off unnoticed is useless or untested. Tests of the core cover some. Each other one has a
//! list of scenarios that should expose it.
//!
//! Seeds are tried in order, each with every scenario, until a run breaks an invariant or bound that holds with the
//! rule on. A run that also fails with the rule on proves nothing. A mutant with only such runs is unclear, which also
//! counts as a failure.

use std::fmt;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;

use super::runner::{Runner, in_parallel};
use super::sweep::Progress;
use crate::outcome::Outcome;
use crate::output::table::{Indent, Table, wrapped};
use crate::plan::FabricKind;
use crate::scenario::file::Set;
use crate::scenario::request::{Request, Source};
use crate::seeds::Seeds;

/// The plan of a mutation test.
#[derive(Debug)]
pub struct Mutants {
    /// Seeds to try, in order.
    pub seeds: Seeds,
    /// The number of parallel runs.
    pub jobs: NonZeroUsize,
}

/// The results of all mutants.
#[derive(Debug, Default)]
pub struct MutantResults {
    fates: Vec<(&'static str, MutantResult)>,
}

#[derive(Debug)]
enum MutantResult {
    /// A run fails with the rule off and passes with it on.
    Caught { request: Request, by: String },
    /// No seed showed it.
    Survived,
    /// A run failed with the rule on as well, or died.
    Unclear { request: Request, why: String },
}

/// A scenario that should show what a rule is for, with values that make it likely.
type Bait = (&'static str, &'static [(&'static str, &'static str)]);

/// The scenarios that expose each rule. The swarm comes last: it targets no rule, and finds unforeseen cases.
const BAITS: [(&str, &[Bait]); 15] = [
    ("quorum", &[("sick-host", &[]), ("liars", &[]), SWARM]),
    ("margin", &[("errors", A_QUARTER_FAILS), SWARM]),
    ("silence", &[("errors", FAULTY_QUARTER), SWARM]),
    ("first_hand", &[("half-cut-off", &[])]),
    ("sick_host", &[("two-sick-hosts", &[])]),
    ("adoption", &[("join-in-hang", &[])]),
    ("reentry", &[("override-slow-gossip", &[])]),
    ("alerts", &[("outage", &[]), SWARM]),
    ("probe_budget", &[("outage", A_MINUTE_LONG), SWARM]),
    ("fresh_evidence", &[("fan-out", &[]), ("nested-guards", &[]), SWARM]),
    ("own_probes", &[("busy-hosts-fail", &[NO_TOLERANCE]), SWARM]),
    ("early_signal", &[("recovery-hang", RAMP_ALONE)]),
    ("outstanding", &[("recovery-hang", RAMP_ALONE)]),
    ("bursts", &[("fan-out-overload", &[("twin", "off")])]),
    ("instance_failures", &[("instance-dead", FAN_OUT_TO_TWO)]),
];

const SWARM: Bait = ("swarm", &[]);

/// Quick errors would otherwise be tolerated before the rule matters.
const NO_TOLERANCE: (&str, &str) = ("agent.defaults.circuit_breaker.degraded_mode", "off");

/// The limit on overdue calls would stop the hang too, a little later.
const RAMP_ALONE: &[(&str, &str)] = &[("agent.defaults.circuit_breaker.adaptive_concurrency", "off")];

/// Far below the 50 % threshold, but every minute or two, ten of the twenty calls that a judgement needs fail by
/// chance. The hosts' own breakers, which could also trip by chance, get a window that is too short for a rate.
const A_QUARTER_FAILS: &[(&str, &str)] = &[
    ("hosts", "10"),
    ("callers.0.rate", "4/s"),
    ("faults.0.service_errors.rate", "25%"),
    ("agent.defaults.circuit_breaker.sliding_window.size", "1ms"),
    NO_TOLERANCE,
];

/// Failing hosts one short of the quorum. Chance adds one, and the others are well and silent.
const FAULTY_QUARTER: &[(&str, &str)] = &[
    ("duration", "50s"),
    ("callers.0.rate", "4/s"),
    ("faults.0.service_errors.rate", "10%"),
    ("faults.1.sick_host", "25%"),
    ("faults.1.for", "15s"),
    NO_TOLERANCE,
];

/// Every host probes on its own, and each of these calls fails.
const A_MINUTE_LONG: &[(&str, &str)] = &[("duration", "100s"), ("faults.0.for", "65s"), ("expect", "{probes: 1000}")];

/// Ten calls fail together before the weights can move any, and a trip lasts as long as written.
const FAN_OUT_TO_TWO: &[(&str, &str)] = &[
    ("agent.defaults.circuit_breaker.recovery_timeout", "30s"),
    ("faults.0.for", "10s"),
    ("services.api.instances", "2"),
    ("hosts", "1"),
    ("callers.0.fan_out", "20"),
    ("callers.0.rate", "2/s"),
    ("twin", "off"),
];

impl Mutants {
    /// Tests every mutant.
    pub fn run(self, runner: &Runner<'_>, progress: &mut dyn FnMut(Progress)) -> MutantResults {
        let mut hunted = MutantResults::default();
        let mut at = Progress { of: BAITS.len(), ..Progress::default() };
        for (rule, baits) in BAITS {
            progress(at);
            let fate = self.hunt(rule, baits, runner);
            at.done += 1;
            at.failed += usize::from(!matches!(fate, MutantResult::Caught { .. }));
            hunted.fates.push((rule, fate));
        }
        progress(at);
        hunted
    }

    fn hunt(&self, rule: &str, baits: &[Bait], runner: &Runner<'_>) -> MutantResult {
        let work: Vec<_> = self.seeds.iter().flat_map(|seed| baits.iter().map(move |bait| with(bait, seed))).collect();
        let mut unclear = Vec::new();
        // Run in waves of `jobs` and evaluate each in order, so that the table does not depend on machine speed.
        for wave in work.chunks(self.jobs.get()) {
            let mut found = Vec::new();
            let numbered: Vec<_> = wave.iter().enumerate().collect();
            in_parallel(
                self.jobs,
                numbered,
                |(_, bait)| judge(rule, bait, runner),
                |(index, _), fate| {
                    found.extend(fate.map(|fate| (index, fate)));
                    ControlFlow::Continue(())
                },
            );
            found.sort_by_key(|(index, _)| *index);
            for (_, fate) in found {
                match fate {
                    MutantResult::Caught { .. } => return fate,
                    MutantResult::Survived | MutantResult::Unclear { .. } => unclear.push(fate),
                }
            }
            if unclear.len() >= UNCLEAR_MAX {
                break;
            }
        }
        unclear.into_iter().next().unwrap_or(MutantResult::Survived)
    }
}

/// A run that a mutant may fail in.
fn with((scenario, sets): &Bait, seed: u64) -> Request {
    let scenario = Source::named(scenario).expect("invariant: baits are built in");
    let sets = sets.iter().map(|(path, value)| Set { path: (*path).to_owned(), value: (*value).to_owned() });
    Request { fabric: Some(FabricKind::Memory), sets: sets.collect(), ..Request::new(scenario, seed) }
}

/// Returns what a run shows about a mutant; `None` if the run passes.
fn judge(rule: &str, bait: &Request, runner: &Runner<'_>) -> Option<MutantResult> {
    let mut mutant = bait.clone();
    mutant.sets.push(Set { path: format!("guards.{rule}"), value: "off".to_owned() });
    let unclear = |request: &Request, why: String| Some(MutantResult::Unclear { request: request.clone(), why });
    let by = match runner(&mutant) {
        Err(died) => return unclear(&mutant, died),
        Ok(outcome) => damage(&outcome).next()?,
    };
    match runner(bait) {
        Err(died) => unclear(bait, died),
        // A failure that also occurs with the rule on is not the mutant's.
        Ok(outcome) => match damage(&outcome).next() {
            Some(also) => unclear(bait, format!("also fails with the guard on: {also}")),
            None => Some(MutantResult::Caught { request: mutant, by }),
        },
    }
}

/// Lists the damage that users would notice: rejected calls to healthy services, failed calls, late recovery and unmet
/// bounds. Invariants that merely restate a rule are left out, since they do not show that it is needed.
fn damage(outcome: &Outcome) -> impl Iterator<Item = String> {
    let bound = |text: &String| text.split_whitespace().next().unwrap_or_default().to_owned();
    let felt = outcome.broken().filter(|invariant| FELT.contains(&invariant.name.as_str()));
    felt.map(|invariant| invariant.name.clone()).chain(outcome.unexpected.iter().map(bound))
}

impl MutantResults {
    /// Whether every mutant was caught.
    pub fn is_good(&self) -> bool {
        self.fates.iter().all(|(_, fate)| matches!(fate, MutantResult::Caught { .. }))
    }
}

impl fmt::Display for MutantResults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::new(&["guard", "scenario", "seed", "caught by"]);
        for (rule, fate) in &self.fates {
            let (request, by) = match fate {
                MutantResult::Caught { request, by } => (Some(request), by.as_str()),
                MutantResult::Survived => (None, "SURVIVED"),
                MutantResult::Unclear { request, .. } => (Some(request), "UNCLEAR"),
            };
            let scenario = request.map_or_else(|| "-".to_owned(), |request| request.scenario.to_string());
            let seed = request.map_or_else(|| "-".to_owned(), |request| request.seed.to_string());
            table.row(vec![(*rule).to_owned(), scenario, seed, by.to_owned()]);
        }
        write!(f, "{table}")?;
        for (rule, fate) in &self.fates {
            match fate {
                MutantResult::Survived => {}
                MutantResult::Caught { request, .. } => writeln!(f, "\n{rule}: {request}")?,
                MutantResult::Unclear { request, why } => {
                    writeln!(f, "\n{rule}: {request}\n{}", wrapped(why, Indent::BELOW))?;
                }
            }
        }
        Ok(())
    }
}

/// Invariants about what becomes of calls.
const FELT: [&str; 4] = ["S2", "L1", "L2", "L12"];

/// Give up after this many runs that fail even with the rule on: something else needs fixing first.
const UNCLEAR_MAX: usize = 10;

#[cfg(test)]
mod tests;
