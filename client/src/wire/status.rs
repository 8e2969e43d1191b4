//! What status and members answer: the agent, its services, its peers, as plain data.
//!
//! Kept apart from the requests because only people and dashboards read it; nothing on a call's path does.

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

/// The agent in a few figures.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct AgentStatus {
    /// Its id in the cluster.
    pub node: String,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// Its version.
    pub version: String,
    /// The number of this life of the agent.
    pub incarnation: u64,
    /// Milliseconds since it started.
    pub up_ms: u64,
    /// How its gossip fares.
    pub gossip: GossipHealth,
    /// Whether it hears fewer than half of the others.
    pub deaf: bool,
    /// Whether it fails where its peers do not: then it counts nowhere.
    pub sick: bool,
    /// What the word of peers may do here; means nothing while gossip is off.
    pub authority: Authority,
    /// Services it tracks.
    pub services: u64,
    /// Connections it serves.
    pub connections: u64,
    /// Everything it counts, by name, in order of name; only ever growing within one life, but for `permits_out`.
    pub counters: Vec<Counter>,
}

/// A named count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Counter {
    /// Such as `reports_dropped`.
    pub name: String,
    /// How often since the agent started.
    pub count: u64,
}

/// How gossip fares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum GossipHealth {
    /// Turned off by configuration.
    Off,
    /// Running.
    Running,
    /// Died and is being started again; breakers work on.
    Degraded,
}

/// One service on this host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ServiceStatus {
    /// Its path.
    pub service: String,
    /// The state of its breaker.
    pub state: State,
    /// Milliseconds in this state.
    pub since_ms: u64,
    /// Milliseconds until calls may be tried again; `None` where that is not a matter of time.
    pub retry_after_ms: Option<u64>,
    /// Why it is in this state; `None` if it has always been closed.
    pub reason: Option<Reason>,
    /// Who put it in this state, if an operator did.
    pub operator: Option<Operator>,
    /// How it comes back; `None` if it is Closed or in an operator's hand.
    pub recovery: Option<Recovery>,
    /// The live window, or in HalfOpen its own counts.
    pub window: WindowStatus,
    /// Calls granted since the agent began to track it.
    pub granted: u64,
    /// Calls refused.
    pub rejected: u64,
    /// Calls let through that a fully enforced policy would have refused.
    pub would_refuse: u64,
    /// Outcomes dropped because they came late or without a permit.
    pub dropped: u64,
    /// Calls that have not ended: permits out, and what clients last told of calls that went by the page.
    pub in_flight: u64,
    /// How the cluster sees it from here; `None` without gossip, and for a service that neither this host nor a peer
    /// speaks of.
    pub cluster: Option<ClusterStatus>,
    /// What peers say of it, newest first, as many as fit; empty unless asked for.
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

    /// Returns whether many calls fail, but are allowed because refusing them did not help.
    #[must_use]
    pub fn is_degraded(&self) -> bool {
        self.reason.as_ref().is_some_and(|reason| reason.code == "degraded")
    }

    /// Returns whether health checks, rather than calls, opened the breaker.
    #[must_use]
    pub fn is_refused_for_its_checks(&self) -> bool {
        self.state == State::Open && self.reason.as_ref().is_some_and(|reason| reason.code == "health_check")
    }
}

/// How a service comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Recovery {
    /// Its calls are refused; after so many milliseconds it is probed.
    Waiting {
        /// Milliseconds.
        ms: u64,
    },
    /// It is probed.
    Probing {
        /// Probes that succeeded since one failed, of the whole cluster where that probes together.
        good: u64,
        /// Probes that are needed.
        needed: u64,
    },
    /// A share of its calls goes.
    Ramping {
        /// The share, in parts per million.
        share_ppm: u32,
        /// Milliseconds until it may become another; where all go, until it is over.
        next_ms: u64,
    },
}

/// The counts a breaker judges by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct WindowStatus {
    /// Calls.
    pub total: u64,
    /// Of these, failed (failures, timeouts, throttled).
    pub failed: u64,
    /// Of these, longer than the slow limit.
    pub slow: u64,
    /// Of these, timed out.
    pub timeouts: u64,
    /// Failures in a row up to now.
    pub consecutive_failures: u64,
    /// Failed per million calls; `None` below the minimum throughput.
    pub failure_rate_ppm: Option<u32>,
    /// Slow per million calls; `None` below the minimum throughput.
    pub slow_rate_ppm: Option<u32>,
    /// Mean duration in microseconds of the calls whose duration is known; `None` below the minimum throughput.
    pub average_us: Option<u64>,
}

/// An operator's hold on a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Operator {
    /// The user who did it.
    pub uid: u32,
    /// What they said.
    pub reason: Option<String>,
    /// Milliseconds until it ends; `None` if only another action ends it.
    pub ends_in_ms: Option<u64>,
}

/// One agent of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Member {
    /// Its id.
    pub node: String,
    /// Its zone, where known.
    pub zone: Option<String>,
    /// Where it hears gossip.
    pub address: String,
    /// The number of its present life.
    pub incarnation: u64,
    /// How it stands.
    pub presence: Presence,
    /// Milliseconds since something from it was processed; `None` for this agent itself.
    pub heard_ms: Option<u64>,
    /// Services it speaks of.
    pub digests: u64,
}

/// How a member stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Presence {
    /// This agent.
    Myself,
    /// Heard lately.
    Live,
    /// Not heard for a while.
    Silent,
    /// Said goodbye.
    Left,
}
