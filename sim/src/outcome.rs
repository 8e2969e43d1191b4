//! The result of a run, as one JSON document.

mod callers;
pub mod choice;
mod judgement;
pub mod totals;
pub mod twin;

use std::collections::BTreeMap;
use std::fmt;

use breaker_client::views::HistoryView;
use serde::{Deserialize, Serialize};

use self::totals::TwinTotals;
use self::twin::TwinFigures;
use crate::metric::plain;
use crate::plan::Mode;
use crate::series::Series;

pub use callers::{CallerFigures, Latency, RequestFigures, ServiceFigures};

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
    /// Why it ended before the scenario's duration, if it did.
    #[serde(default)]
    pub ended_early: Option<String>,
    /// How the hosts reacted and the services came back, as part of a sentence.
    #[serde(default)]
    pub summary: String,
    /// What happened to the callers. A run from the journal of an earlier release lacks it.
    #[serde(default)]
    pub callers: CallerFigures,
    #[serde(skip)]
    pub twin_figures: TwinFigures,
    /// The totals beside those of the twin, if the run has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub twin: Option<TwinTotals>,
    /// Bad results that do not fail the run.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The views that differed from the truth.
    #[serde(skip)]
    pub wrong_views: Vec<Moment>,
    /// The first notable moments.
    #[serde(default)]
    pub timeline: Vec<Moment>,
    /// The first partitions, measured on each side.
    #[serde(default)]
    pub partitions: Vec<PartitionOutcome>,
    /// The faults, each with its hit count.
    pub faults: Vec<FaultOutcome>,
    /// The verdict on each invariant.
    pub invariants: Vec<InvariantOutcome>,
    /// Which breakers opened, and by what.
    #[serde(default)]
    pub openings: Vec<TripOutcome>,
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
    /// What it looked like over time; for plots. It is in the document only for `compare --html`.
    #[serde(default, skip_serializing_if = "Series::is_empty")]
    pub series: Series,
}

/// A notable moment of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Moment {
    pub at_s: f64,
    pub text: String,
}

/// A partition, measured from the cut until the next fault that begins once it has healed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionOutcome {
    pub at_s: f64,
    pub healed_s: Option<f64>,
    /// Whether another partition was in force at the same time. Its effects are in the figures too.
    pub overlaps: bool,
    /// When the measurement ended.
    pub until_s: f64,
    pub sides: Vec<SideOutcome>,
}

/// One side of a partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SideOutcome {
    /// Its zones, or else its hosts.
    pub name: String,
    pub hosts: Vec<usize>,
    pub reaches: Vec<String>,
    pub cut_from: Vec<String>,
    pub has_callers: bool,
    /// From the cut until one of its hosts rejects calls; 0 if one already did.
    pub first_trip_ms: Option<f64>,
    pub failed_calls: u64,
    pub rejected_calls: u64,
    /// Rejected calls that would have succeeded.
    pub needless_rejections: u64,
    /// From the heal until its hosts are in the state that all hosts come to agree on.
    pub agreed_ms: Option<f64>,
    /// From the heal until its demand is served.
    pub recovered_ms: Option<f64>,
    /// Its calls to one service in the busiest second after the heal, relative to that service's capacity.
    pub peak_load: Option<f64>,
}

/// What an agent remembers of a service at the end of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Remembered {
    pub service: String,
    pub history: HistoryView,
}

/// One fault of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultOutcome {
    /// What it was, in words: `partition at 30 s for 20 s`.
    pub fault: String,
    /// What it did, and to whom.
    #[serde(default)]
    pub description: String,
    /// How often it took effect, such as datagrams dropped or calls refused. Zero fails a gossip run.
    pub bit: u64,
    /// Whether it may have no effect, because it is on an instance that callers need not choose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_avoidable: bool,
}

/// One invariant of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct InvariantOutcome {
    /// Its name: `S2`.
    pub name: String,
    /// What it says.
    pub says: String,
    /// Whether the run did not break it.
    pub held: bool,
    /// Whether the run had nothing for it to judge.
    #[serde(default)]
    pub not_applicable: bool,
    /// When and how it was broken first.
    pub first_violation: Option<String>,
}

/// Breakers of one service that opened for the same sort of reason.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TripOutcome {
    pub service: String,
    /// What opened them.
    pub by: OpenedBy,
    /// How often, on all hosts together; a failed probe prolongs a trip and does not count.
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

impl fmt::Display for TripOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, by, times, hosts, first_s, reason } = self;
        let by = match by {
            OpenedBy::Policy => "its policy",
            OpenedBy::Cluster => "the cluster",
        };
        let times = if *times == 1 { "once".to_owned() } else { format!("{times} times") };
        let hosts = if *hosts == 1 { "1 host".to_owned() } else { format!("{hosts} hosts") };
        write!(f, "{service} opened by {by}: {times} on {hosts}, first at {} s: {reason}", plain(*first_s))
    }
}

impl InvariantOutcome {
    /// `has_judged` is whether the run had anything that could break the invariant.
    pub fn new(name: &str, says: &str, has_judged: bool, first_violation: Option<String>) -> Self {
        let held = first_violation.is_none();
        Self {
            name: name.to_owned(),
            says: says.to_owned(),
            held,
            not_applicable: held && !has_judged,
            first_violation,
        }
    }

    pub fn verdict(&self) -> &'static str {
        match (self.held, self.not_applicable) {
            (false, _) => "broken",
            (true, false) => "held",
            (true, true) => "not applicable",
        }
    }
}

impl Outcome {
    /// Adds the totals and the checks that need the run's twin.
    pub fn compare_with_twin(&mut self, twin: &Self) {
        let totals = TwinTotals::new(self.twin_figures.totals, twin.twin_figures.totals);
        self.twin = Some(totals);
        let [common @ .., losses] = self.twin_figures.compare(&twin.twin_figures);
        self.invariants.extend(common);
        match &self.twin_figures.choice {
            Some(choice) => self.invariants.extend(choice.compare(totals)),
            None => self.invariants.push(losses),
        }
    }

    /// Returns whether agents decided on the calls.
    pub fn has_agents(&self) -> bool {
        !Mode::ALL.iter().any(|mode| !mode.has_agents() && mode.as_str() == self.mode)
    }

    /// Returns whether every invariant held, every fault took effect and every bound was met.
    pub fn is_good(&self) -> bool {
        self.complaints().is_empty()
    }

    /// Returns one line per problem.
    pub fn complaints(&self) -> Vec<String> {
        let broken = self.broken().map(|invariant| {
            let first = invariant.first_violation.as_deref().unwrap_or("no details");
            format!("{} ({}) broken: {first}", invariant.name, invariant.says)
        });
        // The other modes are references, and some faults miss them: the oracle calls nothing that is down, and a lone
        // agent sends nothing that could be lost.
        let must_bite = self.mode == Mode::Gossip.as_str();
        let toothless = self.faults.iter().filter(|fault| must_bite && fault.bit == 0 && !fault.is_avoidable);
        let toothless = toothless.map(|fault| format!("a fault had no effect: {}", fault.fault));
        broken.chain(toothless).chain(self.unexpected.iter().cloned()).collect()
    }

    /// The invariants that did not hold.
    pub fn broken(&self) -> impl Iterator<Item = &InvariantOutcome> {
        self.invariants.iter().filter(|invariant| !invariant.held)
    }
}
