//! Runs a scenario with each fault that could happen to it, with and without breakerd, and ranks the faults.
//!
//! All runs have the same requests. A fault without any effect is a result here, and not a failure.
//!
//! A case that follows only from a value marked `# assumed` says more about that guess than about the system, so it gets
//! no rank. For the same reason, a latency is marked if it equals an assumed timeout.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::batch::Batch;
use super::journal::JournalError;
use crate::outcome::Outcome;
use crate::plan::{Mode, Scenario};
use crate::ranking::{CaseRun, FailedRun, RankedCase, Ranking};
use crate::scenario::request::Request;
use crate::scenario::what_if::{Case, WhatIf};

/// The plan of a what-if.
#[derive(Debug)]
pub struct Analysis {
    /// The run that all others are derived from.
    pub request: Request,
    pub cases: Vec<Case>,
    pub lasts: Duration,
}

impl Analysis {
    pub fn planned(&self) -> Vec<Request> {
        let of = |case: &Case| {
            let what_if = Some(WhatIf { case: case.clone(), lasts: self.lasts });
            MODES.map(|mode| Request { mode, what_if: what_if.clone(), ..self.request.clone() })
        };
        self.cases.iter().flat_map(of).collect()
    }

    /// # Errors
    /// If the journal cannot be written.
    pub fn run(&self, scenario: &Scenario, batch: Batch<'_>) -> Result<Ranking, JournalError> {
        let (mut runs, mut failures, mut broken_invariants) = (BTreeMap::new(), Vec::new(), Vec::new());
        batch.run(self.planned(), |request, ran| {
            let failed = |error| FailedRun { command: request.to_string(), error };
            let outcome = match ran {
                Ok(outcome) => outcome,
                Err(error) => {
                    failures.push(failed(error));
                    return true;
                }
            };
            if request.mode == Mode::Gossip && outcome.broken().next().is_some() {
                broken_invariants.extend(outcome.complaints().into_iter().next().map(failed));
            }
            let Outcome { summary, mut warnings, callers, .. } = outcome;
            // The ranking marks the case as a whole.
            let of_case = request.what_if.as_ref().and_then(|what_if| what_if.case.warning(scenario));
            warnings.retain(|warning| Some(warning) != of_case.as_ref());
            let is_latency_assumed = callers.total.latency.p99_ms.is_some_and(|ms| is_assumed_timeout(scenario, ms));
            let run = CaseRun { command: request.to_string(), summary, warnings, callers, is_latency_assumed };
            runs.extend(request.what_if.as_ref().map(|what_if| ((what_if.case.clone(), request.mode), run)));
            false
        })?;
        for listed in [&mut failures, &mut broken_invariants] {
            listed.sort_by(|one, other| one.command.cmp(&other.command));
        }
        let ranked = |case: &Case| {
            let [with, without] = MODES.map(|mode| runs.remove(&(case.clone(), mode)));
            let assumed = case.assumed_key(scenario);
            Some(RankedCase { case: case.clone(), assumed, with_breakerd: with?, without_breakerd: without? })
        };
        let (mut baseline, mut cases): (Vec<_>, Vec<_>) =
            self.cases.iter().filter_map(ranked).partition(|ranked| ranked.case == Case::NoFault);
        cases.sort_by_key(|ranked| (ranked.assumed.is_some(), Reverse(ranked.lost())));
        Ok(Ranking {
            scenario: scenario.name.clone(),
            hosts: scenario.hosts(),
            seed: self.request.seed,
            fault_s: self.lasts.as_secs_f64(),
            after_s: WhatIf::after(self.lasts).as_secs_f64(),
            baseline: baseline.pop(),
            cases,
            assumed: scenario.assumed.keys.iter().cloned().collect(),
            failures,
            broken_invariants,
        })
    }
}

/// A request that times out may also have spent some time before the call, and the histogram rounds.
fn is_assumed_timeout(scenario: &Scenario, latency_ms: f64) -> bool {
    scenario.assumed.timeouts.iter().any(|timeout| (0.97..=1.05).contains(&(latency_ms / 1e3 / timeout.as_secs_f64())))
}

const MODES: [Mode; 2] = [Mode::Gossip, Mode::Unguarded];
