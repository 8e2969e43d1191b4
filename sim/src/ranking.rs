//! The result of a what-if: the requests that each fault loses, with and without breakerd. It is also the JSON document.
//!
//! A case that follows only from a value marked `# assumed` gets no rank, and the text marks a latency that equals an
//! assumed timeout with `*`.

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
    /// By the requests lost with breakerd, the most first. Those that follow from an assumed value come last.
    pub cases: Vec<RankedCase>,
    /// The keys of the scenario's values that are still assumed.
    pub assumed: Vec<String>,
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
    /// The key of the assumed value from which its result follows. Such a case has no rank.
    pub assumed: Option<String>,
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
    /// Whether the 99th percentile of the latency is only an assumed timeout.
    pub is_latency_assumed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FailedRun {
    pub command: String,
    pub error: String,
}

impl Ranking {
    /// Returns the cases that have a rank, and those that follow from an assumed value.
    pub fn ranked_and_assumed(&self) -> (&[RankedCase], &[RankedCase]) {
        self.cases.split_at(self.cases.partition_point(|case| case.assumed.is_none()))
    }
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
