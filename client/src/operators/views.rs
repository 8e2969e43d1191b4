//! Cluster views: what all hosts know about services, merged by the agent.
//!
//! The terminal, HTTP and the dashboard show these same documents. On the socket they have a protocol of their own,
//! because the enums of the binary protocol cannot grow (`agent/docs/internals/socket.md`).

mod calls;
mod history;
mod instances;
mod pools;
mod rate_limits;
mod rejections;
mod second_attempts;
mod services;
mod workers;

use serde::{Deserialize, Serialize};

use crate::operators::text::plural;

pub use calls::{CallsView, HostCalls};
pub use history::{
    Avoided, HistoryQuery, HistoryView, Impact, IncidentSummary, Outage, Period, ServiceImpact, ServiceTotals,
    ShadowCalls, Step,
};
pub use instances::{BadCalls, CalledInstance, CalledInstances, ReducedInstance};
pub use pools::{PoolService, PoolSummary};
pub use rate_limits::{RateLimitUse, RateShare};
pub use rejections::{GoverningSetting, RecordGap, RejectionCause, RejectionPeriod, Rejections};
pub use second_attempts::SecondAttempts;
pub use services::{
    CallCounts, Caller, ClusterEvent, HostLane, HostSummary, HostVerdict, HostsView, LastContact, Rates,
    ServiceSummary, ServiceView, ServicesView, StateChange, Traffic, Verdict, VerdictCounts,
};
pub use workers::WorkerUse;

/// A request for a view. The answer is a `Result` of the view and a [`Failure`](crate::wire::Failure).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "view", rename_all = "snake_case")]
pub enum ViewRequest {
    /// Answered by a [`ServicesView`].
    Services {
        /// The maximum number of services.
        limit: u32,
    },
    /// Answered by a [`ServiceView`].
    Service {
        /// The service's name.
        service: String,
    },
    /// Answered by a [`HistoryView`] that uses no cached reports.
    FullHistory(HistoryQuery),
    /// Answered by a list of [`HostVerdict`], in order of name.
    Verdicts {
        /// Only this service and its endpoints.
        service: Option<String>,
    },
    /// Answered by a [`HostsView`].
    Hosts,
    /// Answered by a [`CallsView`].
    Calls {
        /// The service's full name. No namespace is added to it.
        service: String,
    },
}

/// A service's usual latency on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct LatencyBaseline {
    /// The median, in microseconds.
    pub p50_us: u64,
    /// The 90th percentile.
    pub p90_us: u64,
    /// The 99th percentile.
    pub p99_us: u64,
}

/// The hosts that a view covers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Coverage {
    /// The host that built the view.
    pub node: String,
    /// The members of the cluster, including silent ones.
    pub hosts: u64,
    /// The hosts whose figures are included.
    pub answered: u64,
    /// The first few hosts that did not answer.
    pub missing: Vec<String>,
    /// The hosts that have more services than the view could fetch. Healthy services are left out first.
    pub truncated: u64,
    /// The age of the oldest figures, in milliseconds.
    pub age_ms: u64,
    /// When the view was built, in milliseconds since 1970.
    pub at_ms: u64,
}

impl Coverage {
    /// Describes the coverage, as in `3 of 4 hosts (no answer from web-4)`.
    #[must_use]
    pub fn describe(&self) -> String {
        let missing = self.hosts.saturating_sub(self.answered);
        let notes = [
            (!self.missing.is_empty()).then(|| format!("no answer from {}", some_of(&self.missing, missing))),
            (self.truncated > 0).then(|| format!("only some services of {}", plural(self.truncated, "host"))),
        ];
        let notes: Vec<String> = notes.into_iter().flatten().collect();
        let notes = if notes.is_empty() { String::new() } else { format!(" ({})", notes.join("; ")) };
        format!("{} of {}{notes}", self.answered, plural(self.hosts, "host"))
    }
}

/// Lists the first names of `total`, as in `web-1, web-2 and 7 more`.
#[must_use]
pub fn some_of(names: &[String], total: u64) -> String {
    match total.saturating_sub(names.len() as u64) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

/// The most incidents in an answer.
pub const INCIDENTS_LISTED: usize = 20;

/// The version that selects this protocol in a hello.
pub const VIEWS_VERSION: u16 = 0x8001;

/// The longest request in bytes, including its line feed.
pub const VIEW_REQUEST_MAX: u64 = 4_096;
