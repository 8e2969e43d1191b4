//! The details that accompany a status, and clients' reports of long-running calls.

use serde::{Deserialize, Serialize};

use super::Reason;

/// A page of details.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetailsPage {
    /// Problems of the agent itself, such as a cluster that never formed, each with a stable code and a sentence.
    pub notices: Vec<Reason>,
    /// Services in order of name.
    pub services: Vec<ServiceDetails>,
    /// Where the next page begins; `None` on the last.
    pub next: Option<String>,
}

/// Information about a service that supplements its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceDetails {
    /// The name of the service.
    pub service: String,
    /// How the agent knows the name.
    pub known: Known,
    /// If the name is unknown, similar names that the agent knows, the closest first.
    pub similar: Vec<String>,
    /// The share of calls for which the breaker's decisions are enforced, in parts per million; 0 is shadow mode.
    pub enforced_ppm: u32,
    /// The failures of this host's calls by kind, most frequent first.
    pub failures: Vec<KindCount>,
    /// The first failure of the current outage, if any.
    pub first_failure: Option<FirstFailure>,
    /// Kinds of failure in the policy that may be misspelt: they are not well known, and have not occurred although
    /// other kinds have.
    pub unseen: Vec<String>,
}

/// How the agent knows the name of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Known {
    /// The service has been called through this agent.
    Called,
    /// The configuration names the service, or has a pattern that matches it.
    Configured,
    /// Peers report on the service.
    Heard,
    /// The agent does not know the name.
    Unknown,
}

/// The number of failed calls of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct KindCount {
    /// The kind of failure, as the application first reported it.
    pub kind: String,
    /// Calls of this kind since the agent began to track the service.
    pub calls: u64,
    /// Milliseconds since the latest of these calls.
    pub last_ms: u64,
    /// Whether the policy counts these calls as failures.
    pub counts: bool,
}

/// The first failed call of an outage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct FirstFailure {
    /// The host that made the call.
    pub node: String,
    /// The kind of failure, if known.
    pub kind: Option<String>,
    /// Milliseconds since the failure.
    pub ago_ms: u64,
}

/// A client's long-running calls to one service, which are still in flight without a permit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// The name of the service.
    pub service: String,
    /// The number of calls.
    pub calls: u32,
    /// The minimum time for which each of them has been running, in milliseconds.
    pub for_ms: u64,
}
