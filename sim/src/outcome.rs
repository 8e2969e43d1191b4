//! The result of a run, as one JSON document.

use std::collections::BTreeMap;

use breaker_client::wire::{IncidentsPage, PastPage};
use serde::{Deserialize, Serialize};

use crate::plan::Mode;
use crate::series::Series;

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    pub scenario: String,
    pub mode: String,
    pub hosts: usize,
    /// The seed of all randomness.
    pub seed: u64,
    /// The hash of the trace: 16 hex digits.
    pub trace_hash: String,
    /// How long it was, in simulated seconds.
    pub sim_seconds: f64,
    /// The faults, each with its hit count.
    pub faults: Vec<FaultOutcome>,
    /// The verdict on each invariant.
    pub invariants: Vec<InvariantOutcome>,
    /// Which breakers opened, and by what.
    #[serde(default)]
    pub openings: Vec<OpeningOutcome>,
    /// What was measured, by name; `None` where the run had nothing of the sort.
    pub metrics: BTreeMap<String, Option<f64>>,
    /// Bounds of metrics that were not met.
    pub unexpected: Vec<String>,
    /// What all agents counted themselves, by name, summed.
    pub counters: BTreeMap<String, u64>,
    /// The policy that an agent of the run would advise, where that was asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advised: Option<String>,
    /// What the first agent remembers, to be asked for advice.
    #[serde(skip)]
    pub remembered: Option<Remembered>,
    /// What it looked like over time; for plots, and no part of the document.
    #[serde(skip)]
    pub series: Series,
}

/// What an agent remembers of a service at the end of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Remembered {
    pub service: String,
    pub past: PastPage,
    /// When it was refused.
    pub incidents: IncidentsPage,
}

/// One fault of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultOutcome {
    /// What it was, in words: `partition at 30 s for 20 s`.
    pub fault: String,
    /// How often it took effect, such as datagrams dropped or calls refused. Zero fails a gossip run.
    pub bit: u64,
}

/// One invariant of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct InvariantOutcome {
    /// Its name: `S2`.
    pub name: String,
    /// What it says.
    pub says: String,
    /// Whether it held.
    pub held: bool,
    /// When and how it was broken first.
    pub first_violation: Option<String>,
}

/// Breakers of one service that opened for the same sort of reason.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpeningOutcome {
    pub service: String,
    /// What opened them.
    pub by: OpenedBy,
    /// How often, on all hosts together; probes that fail prolong an opening and do not count.
    pub times: u64,
    /// On how many hosts.
    pub hosts: usize,
    /// When the first one was, in simulated seconds.
    pub first_s: f64,
    /// What the agent said of the first one.
    pub reason: String,
}

/// What opens a breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OpenedBy {
    /// A condition of the service's policy, by the host's own calls.
    Policy,
    /// What the cluster finds together.
    Cluster,
}

impl Outcome {
    /// Returns whether every invariant held, every fault took effect and every bound was met.
    pub fn is_good(&self) -> bool {
        self.complaints().is_empty()
    }

    /// Returns one line per problem.
    pub fn complaints(&self) -> Vec<String> {
        let broken = self.broken().map(|invariant| {
            let first = invariant.first_violation.as_deref().unwrap_or("no more is known");
            format!("{} ({}) broken: {first}", invariant.name, invariant.says)
        });
        // The other modes are references, and some faults miss them: the oracle calls nothing that is down, and a lone
        // agent sends nothing that could be lost.
        let must_bite = self.mode == Mode::Gossip.as_str();
        let toothless = self.faults.iter().filter(|fault| must_bite && fault.bit == 0);
        let toothless = toothless.map(|fault| format!("a fault did not bite: {}", fault.fault));
        broken.chain(toothless).chain(self.unexpected.iter().cloned()).collect()
    }

    /// The invariants that did not hold.
    pub fn broken(&self) -> impl Iterator<Item = &InvariantOutcome> {
        self.invariants.iter().filter(|invariant| !invariant.held)
    }
}
