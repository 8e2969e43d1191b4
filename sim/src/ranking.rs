//! The result of a what-if: the requests that each fault loses, with and without breakerd. It is also the JSON document.

use serde::Serialize;

use crate::outcome::CallerFigures;
use crate::scenario::what_if::Case;

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Ranking {
    pub scenario: String,
    pub hosts: usize,
    pub seed: u64,
    /// The length of each fault.
    pub fault_s: f64,
    /// The time after it, whose requests count too.
    pub after_s: f64,
    /// The scenario without any fault.
    pub baseline: Option<RankedCase>,
    /// By the requests lost with breakerd, the most first.
    pub cases: Vec<RankedCase>,
    /// The runs that have no result.
    pub failures: Vec<FailedRun>,
    /// The runs in which the agents broke an invariant. Their figures are valid.
    pub broken_invariants: Vec<FailedRun>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RankedCase {
    /// As `--what-if` names it.
    #[serde(serialize_with = "as_text")]
    pub case: Case,
    pub with_breakerd: CaseRun,
    pub without_breakerd: CaseRun,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct CaseRun {
    /// The command that replays it.
    pub command: String,
    pub summary: String,
    pub warnings: Vec<String>,
    pub callers: CallerFigures,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FailedRun {
    pub command: String,
    pub error: String,
}

impl RankedCase {
    /// Returns the requests lost with breakerd and without.
    pub fn lost(&self) -> (u64, u64) {
        (self.with_breakerd.callers.total.lost, self.without_breakerd.callers.total.lost)
    }

    /// Returns the requests that breakerd saves; negative if it loses more.
    pub fn saved(&self) -> f64 {
        let (with, without) = self.lost();
        without as f64 - with as f64
    }
}

fn as_text<S: serde::Serializer>(case: &Case, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(case)
}
