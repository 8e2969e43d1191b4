//! The runs that make a comparison fail: those without a result, and those of the cluster with a failed check.

use std::fmt;

use crate::describe::count;
use crate::experiments::runner::Ran;
use crate::output::table::{Indent, wrapped};
use crate::plan::Mode;
use crate::ranking::FailedRun;
use crate::scenario::request::Request;

#[derive(Debug, Default)]
pub(super) struct Failures(Vec<(Request, String)>);

/// Returns whether runs in this mode must meet the scenario's expectations.
pub fn is_judged(mode: Mode) -> bool {
    mode == Mode::Gossip
}

impl Failures {
    /// Records a run if it has failed, and returns whether it has.
    pub(super) fn check(&mut self, request: &Request, ran: &Ran) -> bool {
        let error = match ran {
            Err(died) => Some(died.clone()),
            Ok(outcome) => outcome.complaints().into_iter().next().filter(|_| is_judged(request.mode)),
        };
        let Some(error) = error else { return false };
        self.0.push((request.clone(), error));
        self.0.sort_by_cached_key(|(request, _)| (request.mode, request.seed, request.to_string()));
        true
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn checks(&self) -> String {
        match self.0.len() {
            0 => "Checks of the agents: all held in every run with breakerd.".to_owned(),
            failed => format!("Checks of the agents: {} failed.", count(failed as f64, "run")),
        }
    }

    pub(super) fn list(&self) -> Vec<FailedRun> {
        self.0.iter().map(|(request, error)| FailedRun { command: request.to_string(), error: error.clone() }).collect()
    }
}

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (request, why) in self.0.iter().take(SHOWN_MAX) {
            writeln!(f, "\nfailed: {request}\n{}", wrapped(why, Indent::BELOW))?;
        }
        match self.0.len().saturating_sub(SHOWN_MAX) {
            0 => Ok(()),
            more => writeln!(f, "\nand {more} more failed"),
        }
    }
}

/// The first failures are enough to begin with.
const SHOWN_MAX: usize = 5;
