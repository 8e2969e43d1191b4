//! The evidence for decisions, as plain data: its source, the evaluation of the trip condition, and each peer's report.
//!
//! Every value is a count or an age. Calls are counted over seven nested trailing spans ([`SPANS_MS`]). Terms and
//! numbers are those that the agent's core decided by, so a reader can recompute the judgement.

use serde::{Deserialize, Serialize};

use super::State;

/// The source of the evidence for a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// Calls on this host.
    Own,
    /// An operator's override.
    Operator,
    /// Calls on this host and its peers.
    Cluster,
    /// Peer reports alone: calls failed on peers, but none failed on this host.
    Hearsay,
}

/// The effect that peer reports have on a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Authority {
    /// Peer reports can open a breaker.
    Authoritative,
    /// Peer reports only make the local breaker trip sooner.
    Accelerate,
    /// Peer reports have no effect. The host sends and displays evidence, but never joins a cluster-wide trip.
    Advisory,
}

/// The cluster-wide state of a service, as this host sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ClusterStatus {
    /// The current cluster-wide trip, or one that closed recently.
    pub opening: Option<OpeningStatus>,
    /// The current evaluation of the trip condition.
    pub judged: JudgementStatus,
}

/// This host's participation in a cluster-wide trip, which the protocol calls an opening.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct OpeningStatus {
    /// The number of the trip.
    pub number: u64,
    /// The current phase.
    pub phase: Phase,
    /// Milliseconds in this phase.
    pub since_ms: u64,
    /// Milliseconds until the phase ends; `null` if there is no set time.
    pub ends_in_ms: Option<u64>,
    /// The source of the evidence on which this host entered: `cluster`, or `hearsay` for peer reports alone.
    pub evidence: Evidence,
    /// The evaluation of the trip condition when this host entered, even if it only followed its peers.
    pub entered_by: JudgementStatus,
}

/// The phase of a cluster-wide trip on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Calls are rejected.
    Open,
    /// Only probes are allowed, one at a time.
    HalfOpen,
    /// The trip has ended.
    Closed,
}

/// An evaluation of the cluster's trip condition, over the pooled calls of one time span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct JudgementStatus {
    /// Whether the trip condition is met.
    pub trips: bool,
    /// The hosts whose calls were pooled.
    pub scope: Scope,
    /// The length of the time span, in milliseconds.
    pub span_ms: u64,
    /// Pooled calls, including the successes assumed for callers that report no failure.
    pub calls: u64,
    /// Pooled calls that failed.
    pub failed: u64,
    /// The number of failed calls required to trip.
    pub failed_needed: u64,
    /// The number of hosts on which the service is failing.
    pub failing_hosts: u32,
    /// The number of failing hosts that have tripped: their local breaker is open.
    pub standing_hosts: u32,
    /// The number of failing hosts required to trip.
    pub hosts_needed: u32,
    /// The number of live hosts that call the service, including this one.
    pub callers: u32,
    /// Whether this host's own calls are succeeding, in which case it does not follow its peers.
    pub first_hand_good: bool,
}

/// The hosts whose calls were pooled for an evaluation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// The callers in this host's zone.
    #[default]
    Zone,
    /// All callers.
    All,
}

/// One peer's report on one service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct PeerDigest {
    /// The name of the peer.
    pub node: String,
    /// The peer's zone, if known.
    pub zone: Option<String>,
    /// The state of the peer's breaker.
    pub state: State,
    /// Milliseconds since the peer entered that state, including the age of the report.
    pub since_ms: u64,
    /// Calls in the window of the peer's breaker. In a cluster-wide trip, these are its probes and late outcomes in the
    /// longest span.
    pub total: u64,
    /// Those calls that failed, excluding failures caused by the peer's host.
    pub failed: u64,
    /// The peer's calls in seven trailing spans, from 16 ms to 65,536 ms, each four times as long as the previous one.
    /// In a cluster-wide trip, only the longest includes `total` and `failed`.
    pub spans: [SpanCounts; SPANS_MS.len()],
    /// The flags of the report.
    pub flags: DigestFlags,
    /// The peer's current cluster-wide trip, or one that closed recently.
    pub opening: Option<PeerOpening>,
    /// Milliseconds since the peer created the report.
    pub age_ms: u64,
}

/// The calls of one time span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct SpanCounts {
    /// Completed calls.
    pub calls: u32,
    /// Failed calls, excluding failures caused by the host.
    pub failed: u32,
}

/// The flags of a peer's report on a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct DigestFlags {
    /// The peer has tripped: its local breaker is open because the service failed. It counts as a failing host,
    /// whatever its counts.
    pub standing: bool,
    /// The peer is unhealthy, and the cluster ignores its evidence.
    pub sick: bool,
    /// The peer is isolated: it reaches fewer than half of its peers.
    pub deaf: bool,
    /// The peer sends evidence, but never joins a cluster-wide trip.
    pub advisory: bool,
    /// A client on the peer asked to call the service in the last ten seconds.
    pub wanted: bool,
}

/// A peer's participation in a cluster-wide trip, which the protocol calls an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct PeerOpening {
    /// The number of the trip.
    pub number: u64,
    /// The phase on that peer.
    pub phase: Phase,
    /// Milliseconds since the peer entered that phase, including the age of the report.
    pub since_ms: u64,
}

/// The lengths of the trailing time spans over which calls are counted, in milliseconds.
pub const SPANS_MS: [u64; 7] = [16, 64, 256, 1_024, 4_096, 16_384, 65_536];
