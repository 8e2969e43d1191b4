//! What one host contributes to a cluster view, and how it is asked for that.
//!
//! These types travel on the query plane, encoded by position, so their released fields cannot change. A new field is
//! `#[serde(skip)]` here, and gets a tag in `gossip/wire/reports.rs`.

use std::net::SocketAddr;

use breaker_client::views::{
    Impact, Period, PoolSummary, RateLimitUse, ReducedInstance, RejectionPeriod, ServiceImpact, ServiceTotals,
    StateChange, WorkerUse,
};
use breaker_client::wire::{Event, Operator, ProxyKind, ProxyState, Recovery, State, Stretch};
use serde::{Deserialize, Serialize};

use super::copies::IncidentCopy;
use super::incidents::{HostIncident, Origin};

/// The other end of a question or an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportPeer {
    pub address: SocketAddr,
    pub format: ReportFormat,
}

impl ReportPeer {
    /// A peer that this agent asks.
    pub fn at(address: SocketAddr) -> Self {
        Self { address, format: ReportFormat::Tagged }
    }
}

/// The encodings of a report. This agent asks only in the last. It answers in the others too, because 0.2.5 asks in them
/// until it has read a peer's key `agent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportFormat {
    /// Only the figures of a history.
    Figures,
    /// Only the incidents of a history, without their notes.
    Incidents,
    /// All fields without a tag. A history has only the figures of its period.
    Positional,
    Tagged,
}

/// A question or its answer. `number` matches them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ReportMessage {
    Question { number: u64, question: Question },
    Answer { number: u64, page: Box<ReportPage> },
}

// The messages of gossip must be `Eq`. An event has no floating-point number.
impl Eq for ReportMessage {}

/// Asks a host for one page of its report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    pub scope: Scope,
    /// Where the page begins. Only [`Scope::Services`] has several pages.
    pub cursor: Cursor,
}

/// The subject of a report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// The host and all its services.
    Services,
    /// One service in detail, and its instances.
    Service(String),
    History {
        service: Option<String>,
        period: Period,
        /// The services whose own totals are wanted. If there are any, the answer has only their incidents.
        #[serde(skip)]
        itemized: Vec<String>,
    },
}

impl Scope {
    /// A history whose period does not matter.
    pub fn history_of(service: Option<String>) -> Self {
        Self::History { service, period: Period::of(0), itemized: Vec::new() }
    }
}

/// A position among a host's services. They are listed in two passes, so that a report that is cut short still has
/// those in trouble on any host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub is_second_pass: bool,
    pub after: Option<String>,
}

/// One page of a report. Ages refer to the moment at which it was made.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReportPage {
    /// How long the current bucket has lasted.
    pub bucket_elapsed_ms: u64,
    /// On the first page of [`Scope::Services`].
    pub host: Option<HostFacts>,
    pub services: Vec<ServiceReport>,
    pub detail: Option<ServiceDetail>,
    pub history: Option<HostHistory>,
    /// The pools of the fleet, on a gateway's first page.
    pub pools: Vec<PoolSummary>,
    pub next: Option<Cursor>,
    /// Incidents of hosts that may not answer.
    #[serde(skip)]
    pub copies: Vec<IncidentCopy>,
    /// The overrides that are in force, although this host does not apply them.
    #[serde(skip)]
    pub unapplied: Vec<UnappliedOverride>,
    /// How many more there are.
    #[serde(skip)]
    pub unapplied_omitted: u64,
    /// The instances with a reduced weight, each after the start of that.
    #[serde(skip)]
    pub reduced: Vec<(Timestamp, ReducedInstance)>,
    /// The rate limits of the listed services, or of one service and its ancestors.
    #[serde(skip)]
    pub rate_limits: Vec<RateLimitUse>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnappliedOverride {
    pub service: String,
    /// Whether the whole pool has replaced it, and not only this host.
    pub is_replaced_in_pool: bool,
    /// What it is, and how to end it. All hosts use the same words.
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostFacts {
    pub version: String,
    pub up_ms: u64,
    pub services: u64,
    pub is_outlier: bool,
    pub is_isolated: bool,
    pub notices: Vec<String>,
    pub proxies: Vec<(ProxyKind, ProxyState)>,
}

/// One service on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceReport {
    pub service: String,
    pub state: State,
    /// Its calls, including those to its instances. `None` if the report was derived from a failure digest.
    pub buckets: Option<Buckets>,
    /// Its latest calls, and those of them that failed: the breaker's window, unless that has too few.
    pub window: (u64, u64),
    pub is_outlier: bool,
    pub enforced_ppm: u32,
    pub trouble: Option<Box<Trouble>>,
    /// Its last incident, if that has ended recently.
    pub recovered: Option<Box<Recovered>>,
    /// Whether it is an instance that has retired. Failure digests do not say.
    #[serde(skip)]
    pub is_retired: Option<bool>,
    #[serde(skip)]
    pub balance: Option<Balance>,
}

/// The instances from which a host's balancers choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Balance {
    pub in_use: u64,
    pub reduced: u64,
    /// Whether only the reduced ones fail or hang, and callers can turn to others.
    pub is_confined: bool,
    /// Since when any instance has been reduced.
    pub since: Option<Timestamp>,
}

/// Figures for each bucket, the current one first. Trailing zeros are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Buckets {
    pub succeeded: Vec<u64>,
    pub failed: Vec<u64>,
    pub rejected: Vec<u64>,
    pub would_reject: Vec<u64>,
    /// Zero if unknown. In a list, healthy services have only the latest two.
    pub mean_us: Vec<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    pub condition: Condition,
    pub since: Timestamp,
    /// Why calls are limited without a trip, or else what began the ongoing incident.
    pub origin: Option<Origin>,
    /// The most frequent kinds of failure, with their numbers of calls.
    pub failures: Vec<(String, u64)>,
    /// A slow dependency that the service waits for.
    pub dependency: Option<String>,
    pub recovery: Option<Recovery>,
    pub last_failure_ms: Option<u64>,
    /// The time since the last call was attempted.
    pub idle_ms: u64,
    /// Calls of the ongoing incident that a fully enforced policy would have rejected.
    pub unenforced: u64,
    /// How long after its start the host recognized the incident. Zero from earlier releases.
    #[serde(skip)]
    pub undetected_ms: u64,
}

impl Trouble {
    /// Why calls are limited without a trip, if they are.
    pub fn limit(&self) -> Option<&Origin> {
        self.origin.as_ref().filter(|origin| origin.is_limit())
    }

    /// What began the incident, unless a limit has replaced it.
    pub fn trigger(&self) -> Option<&Origin> {
        self.origin.as_ref().filter(|origin| !origin.is_limit())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// Open or HalfOpen.
    Open,
    /// This ancestor rejects its calls, whatever its own state.
    AncestorOpen(String),
    Ramping,
    /// At least a tenth of the window has failed. With few calls that may be chance, which the merge decides.
    Failing,
    /// In degraded mode, or limited because the service throttles calls.
    Tolerated,
    /// It has a latency warning, is several times slower than before, or is overloaded.
    Slow,
    /// This many calls are overdue, or are waiting although none has completed for a while.
    Hanging(u64),
    /// `max_concurrent` rejects calls.
    Saturated,
    /// The operator is unknown in a failure digest.
    Overridden(Option<Operator>),
    /// A drill, with a description of its faults.
    Drill(String),
}

/// A point in time. Durations come from the age. The wall-clock time is only shown, so that all hosts show the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Timestamp {
    pub unix_ms: u64,
    pub ago_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovered {
    pub began_ms: u64,
    pub ended: Timestamp,
    /// How long after its start the host recognized the incident. Zero from earlier releases.
    #[serde(skip)]
    pub undetected_ms: u64,
    pub origin: Option<Origin>,
}

/// What only a service's own view needs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ServiceDetail {
    /// The buckets of its latency histogram: microseconds and calls.
    pub latency: Vec<(u64, u32)>,
    pub states: Vec<StateChange>,
    /// Each caller, with the milliseconds since its last call.
    pub callers: Vec<(String, u64)>,
    /// Each event, after its age in milliseconds.
    pub events: Vec<(u64, Event)>,
    /// The busiest callers with their recent calls, in order of name. Those without a name share the empty one.
    #[serde(skip)]
    pub caller_calls: Vec<(String, u64)>,
    #[serde(skip)]
    pub workers: Vec<WorkerUse>,
    /// Newest first.
    #[serde(skip)]
    pub rejections: Vec<RejectionPeriod>,
    /// Newest first.
    #[serde(skip)]
    pub outlier_changes: Vec<OutlierChange>,
}

/// An instance has become an outlier, or is no longer one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutlierChange {
    pub ago_ms: u64,
    /// With the name of its service.
    pub instance: String,
    pub is_over: bool,
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HostHistory {
    pub figures: Vec<Stretch>,
    /// The impact of each step, after the number of steps since.
    pub impact: Vec<(u64, Impact)>,
    pub services: Vec<ServiceImpact>,
    pub incidents: Vec<HostIncident>,
    /// The rejections of each step that have an estimate, after the number of steps since.
    #[serde(skip)]
    pub estimated: Vec<(u64, u64)>,
    #[serde(skip)]
    pub itemized: Vec<ServiceTotals>,
}

/// Whether this many failures make a service degraded. Nobody calls a failure rate of a tenth healthy.
pub fn is_failing((calls, failed): (u64, u64)) -> bool {
    failed > 0 && failed.saturating_mul(10) >= calls
}

/// Whether they are also too many for a healthy service to have by chance.
pub fn is_significant((calls, failed): (u64, u64)) -> bool {
    is_failing((calls, failed)) && (failed >= 5 || failed >= 3 && failed * 2 >= calls)
}

pub const BUCKET_MS: u64 = 5_000;

/// The finished buckets of a detailed report: five minutes.
pub const BUCKETS: usize = 60;

/// The finished buckets of a service in a list: two minutes.
pub const LISTED_BUCKETS: usize = 24;

/// The size at which a page of services ends. A service takes 40 to 300 bytes.
pub const PAGE_BYTES: usize = 12_000;
