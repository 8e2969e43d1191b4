//! The responses to requests for the status and the members, as plain data: the agent, its services and its peers.
//!
//! They are separate from the requests because only people and dashboards read them. Guarding a call does not use them.

use serde::{Deserialize, Serialize};

use super::{Authority, ClusterStatus, PeerDigest, Reason, State};

/// A page of the agent's services.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatusPage {
    /// The agent itself.
    pub agent: AgentStatus,
    /// Services in order of name.
    pub services: Vec<ServiceStatus>,
    /// Where the next page begins; `None` on the last.
    pub next: Option<String>,
}

/// The status of the agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct AgentStatus {
    /// The agent's node ID in the cluster.
    pub node: String,
    /// The agent's zone (failure domain), if any.
    pub zone: Option<String>,
    /// The agent's version.
    pub version: String,
    /// The agent's incarnation number, which increases with each restart.
    pub incarnation: u64,
    /// Milliseconds since the agent started.
    pub up_ms: u64,
    /// The state of gossip.
    pub gossip: GossipHealth,
    /// Whether the host is isolated: it reaches fewer than half of its peers.
    pub deaf: bool,
    /// Whether the host is unhealthy: calls fail here but succeed on its peers. The cluster then ignores its evidence.
    pub sick: bool,
    /// The effect that peer reports have on this host. Not meaningful while gossip is off.
    pub authority: Authority,
    /// The number of services that the agent tracks.
    pub services: u64,
    /// The number of open client connections.
    pub connections: u64,
    /// All counters, sorted by name. Except for `permits_out`, they only increase until the agent restarts.
    pub counters: Vec<Counter>,
}

/// A counter of the agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Counter {
    /// The name, such as `reports_dropped`.
    pub name: String,
    /// The count since the agent started.
    pub count: u64,
}

/// The state of gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum GossipHealth {
    /// The configuration does not ask for gossip, or turns it off.
    Off,
    /// Gossip is running.
    Running,
    /// Gossip failed and is being restarted. Breakers continue to work.
    Degraded,
}

/// The status of one service on this host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ServiceStatus {
    /// The name of the service.
    pub service: String,
    /// The state of its breaker.
    pub state: State,
    /// Milliseconds in this state.
    pub since_ms: u64,
    /// Milliseconds until calls may be retried; `null` if there is no set time.
    pub retry_after_ms: Option<u64>,
    /// The reason for this state; `null` if the breaker has always been closed.
    pub reason: Option<Reason>,
    /// The override that set this state, if any.
    pub operator: Option<Operator>,
    /// The progress of recovery; `null` if the breaker is closed or overridden.
    pub recovery: Option<Recovery>,
    /// The counts of the current window or, in the half-open state, of the probes.
    pub window: WindowStatus,
    /// Calls allowed since the agent began to track the service.
    pub granted: u64,
    /// Calls rejected since the agent began to track the service.
    pub rejected: u64,
    /// Allowed calls that a fully enforced policy would have rejected.
    pub would_refuse: u64,
    /// Outcomes that were discarded because they arrived late or without a permit.
    pub dropped: u64,
    /// Calls in flight: outstanding permits, plus the calls without a permit that clients last reported as running.
    pub in_flight: u64,
    /// The cluster-wide state, as this host sees it; `null` with `gossip: off`, or if neither this host nor a peer
    /// reports on the service.
    pub cluster: Option<ClusterStatus>,
    /// Peer reports on the service, newest first, as many as fit; empty unless requested.
    pub peers: Vec<PeerDigest>,
}

impl ServiceStatus {
    /// Returns the status of a service that has never been called.
    #[must_use]
    pub fn uncalled(service: impl Into<String>) -> Self {
        Self {
            service: service.into(),
            state: State::Closed,
            since_ms: 0,
            retry_after_ms: None,
            reason: None,
            operator: None,
            recovery: None,
            window: WindowStatus::default(),
            granted: 0,
            rejected: 0,
            would_refuse: 0,
            dropped: 0,
            in_flight: 0,
            cluster: None,
            peers: Vec::new(),
        }
    }

    /// Returns whether many calls fail, but are allowed because others still succeed.
    #[must_use]
    pub fn is_degraded(&self) -> bool {
        self.reason.as_ref().is_some_and(|reason| reason.code == "degraded")
    }

    /// Returns whether calls are rejected because failed health checks, rather than failed calls, opened the breaker.
    #[must_use]
    pub fn is_refused_for_its_checks(&self) -> bool {
        self.state == State::Open && self.reason.as_ref().is_some_and(|reason| reason.code == "health_check")
    }
}

/// The progress of a service's recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Recovery {
    /// Calls are rejected until probing starts.
    Waiting {
        /// Milliseconds until probing starts.
        ms: u64,
    },
    /// Only probes are allowed.
    Probing {
        /// Probes that have succeeded. In a cluster-wide trip, these are the probes of all hosts since the last failed
        /// one.
        good: u64,
        /// The number of probes required.
        needed: u64,
    },
    /// A share of the calls is allowed.
    Ramping {
        /// The allowed share, in parts per million.
        share_ppm: u32,
        /// Milliseconds until the share may change or, at full share, until the ramp ends.
        next_ms: u64,
    },
}

/// The counts on which a breaker decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct WindowStatus {
    /// Calls in the window.
    pub total: u64,
    /// Calls that failed, timed out or were throttled.
    pub failed: u64,
    /// Calls that exceeded the slow-call threshold.
    pub slow: u64,
    /// Calls that timed out.
    pub timeouts: u64,
    /// The current number of consecutive failures.
    pub consecutive_failures: u64,
    /// The failure rate, in parts per million; `null` below the minimum throughput.
    pub failure_rate_ppm: Option<u32>,
    /// The slow-call rate, in parts per million; `null` below the minimum throughput.
    pub slow_rate_ppm: Option<u32>,
    /// The mean duration of the calls with a known duration, in microseconds; `null` below the minimum throughput.
    pub average_us: Option<u64>,
}

/// An operator's override of a breaker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Operator {
    /// The ID of the user who set the override.
    pub uid: u32,
    /// The reason that the user gave, if any.
    pub reason: Option<String>,
    /// Milliseconds until the override expires; `null` if it lasts until another action.
    pub ends_in_ms: Option<u64>,
}

/// One agent in the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Member {
    /// The agent's node ID.
    pub node: String,
    /// The agent's zone, if known.
    pub zone: Option<String>,
    /// The agent's gossip address.
    pub address: String,
    /// The agent's incarnation number, which increases with each restart.
    pub incarnation: u64,
    /// The agent's membership status.
    pub presence: Presence,
    /// Milliseconds since a message from the agent was last processed; `null` for this agent.
    pub heard_ms: Option<u64>,
    /// The number of services that the agent reports on.
    pub digests: u64,
}

/// The membership status of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Presence {
    /// This agent.
    Myself,
    /// A peer that is reachable.
    Live,
    /// A peer that has not been heard from recently.
    Silent,
    /// A peer that shut down cleanly.
    Left,
}
