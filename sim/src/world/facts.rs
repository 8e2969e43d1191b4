//! The facts and events that invariants and metrics see, and the results they produce.
//!
//! The judge sees the facts and one event at a time. It never sees a queue or a generator, so it cannot use knowledge
//! of the future.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use breaker_agent::core::breaker::notice::{HostNotice, Notice};
use breaker_agent::core::digest::PeerReport;
use breaker_client::wire::State;

use crate::outcome::twin::TwinFigures;
use crate::outcome::{CallerFigures, InvariantOutcome, Moment, PartitionOutcome, TripOutcome};
use crate::series::Series;

use super::HostChange;
use super::agents::{AgentStates, BreakerState};
use super::ledger::Ledger;
use super::overrides::OverrideRegister;
use super::permits::Permits;
use super::roster::{PathId, Roster};
use super::truth::Truth;

/// What the network knows of a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NetworkFacts {
    /// Bytes of gossip that a host sends in a second, on average.
    pub gossip_bytes_per_host_s: f64,
    /// Datagrams of gossip that a host sends in a second, on average.
    pub datagrams_per_host_s: f64,
    /// Bytes of the largest failure digest; 0 if not measured.
    pub digest_bytes_max: u64,
    /// One entry per incarnation of each agent.
    pub lives: Vec<IncarnationFacts>,
}

/// The network statistics of one incarnation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IncarnationFacts {
    pub host: usize,
    pub incarnation: u64,
    /// Genuine datagrams of this run that reached it, each counted once.
    pub delivered_distinct: u64,
    /// Datagrams its seal accepted.
    pub accepted: u64,
    /// What it had sent by itself, read once a second and in the end.
    pub spent: Vec<Spent>,
}

/// What an incarnation had sent up to some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent {
    /// The time since the agent started.
    pub by: Duration,
    /// Datagrams of its alert plane.
    pub alerts: u64,
    /// Values written on the state plane.
    pub values: u64,
}

/// What an agent shows to an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The state of each tracked service.
    pub states: BTreeMap<String, State>,
    /// The services with a deploy in progress.
    pub deployed: BTreeSet<String>,
    /// The names of the peers that it lists as live.
    pub live_peers: BTreeSet<String>,
    /// Those that it lists as silent or left.
    pub departed_peers: BTreeSet<String>,
}

/// The results of the run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Findings {
    pub summary: String,
    pub callers: CallerFigures,
    pub twin_figures: TwinFigures,
    pub warnings: Vec<String>,
    pub wrong_views: Vec<Moment>,
    pub timeline: Vec<Moment>,
    pub partitions: Vec<PartitionOutcome>,
    /// What was measured, by name.
    pub metrics: BTreeMap<String, Option<f64>>,
    /// The verdict on each invariant.
    pub invariants: Vec<InvariantOutcome>,
    /// Which breakers opened, and by what.
    pub trips: Vec<TripOutcome>,
    /// The hit counts of the faults that the world applies or observes; 0 for the others.
    pub bit: Vec<u64>,
    /// What it looked like over time.
    pub series: Series,
}

/// The state that invariants and metrics can read.
pub(crate) struct Facts {
    pub(crate) roster: Roster,
    pub(crate) truth: Truth,
    pub(crate) agents: AgentStates,
    pub(crate) ledger: Ledger,
    pub(crate) overrides: OverrideRegister,
    pub(crate) permits: Permits,
}

impl Facts {
    /// Returns whether a host's breaker rejects a service's calls, at any level of its path.
    pub(crate) fn has_tripped(&self, host: usize, service: PathId) -> bool {
        self.roster.levels(service).iter().any(|level| self.agents.rejects(host, *level))
    }

    /// Returns whether a host has tripped, or has limited a service's calls since an outage began.
    pub(crate) fn is_protected(&self, host: usize, service: PathId, since: Duration) -> bool {
        self.has_tripped(host, service) || self.ledger.last(host, service).limited >= Some(since)
    }
}

/// An event. The facts already reflect it.
pub(crate) enum WorldEvent<'a> {
    /// A breaker emitted a notice.
    Notice {
        host: usize,
        path: PathId,
        notice: &'a Notice,
        /// Its previous state.
        before: &'a BreakerState,
    },
    /// An agent emitted a notice about its host.
    Host { host: usize, notice: HostNotice },
    /// An agent took in a peer's digest.
    Report { host: usize, peer_report: &'a PeerReport },
    /// A breaker admitted a call, and its state has not changed since the acquire.
    /// `succeeded_at` is the latest success on this path in the call's request scope.
    Granted { host: usize, path: PathId, succeeded_at: Option<Duration> },
    /// A call goes ahead under the `rate_limit` of this path.
    Charged { host: usize, path: PathId },
    /// An agent rejected a call because earlier ones are overdue.
    Limited { host: usize, path: PathId, reason: &'a str },
    /// An agent pings a service.
    Pinged { host: usize, path: PathId },
    /// A host starts, dies, stops or goes on.
    HostChange { host: usize, lives: HostChange },
    /// An agent showed its status.
    Polled { host: usize, status: &'a Status },
    /// An agent answered the order with this number.
    Replied { cluster_override: usize },
    /// A fault begins or ends.
    Fault,
    /// A bin is over.
    Sweep,
}

/// A step of a call. Calls are too many to pass to every invariant.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CallEvent {
    /// An attempt was allowed.
    Sent { service: PathId },
    /// An attempt failed.
    Failed,
    /// An attempt was rejected; `needless` is the chance that it would have succeeded.
    Rejected { needless: f64 },
    /// A demand has ended, and was not lost to an injected error.
    Closed { came: Duration, is_served: bool },
}
