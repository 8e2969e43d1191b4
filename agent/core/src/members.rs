//! The peers of this host, and what their agents publish about themselves.

pub mod missing;

// Addresses are plain values here. `::core::net` has no sockets.
use ::core::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::digest::{HostView, Liveness};
use super::name::HostId;

/// One peer as gossip knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    pub node: HostId,
    pub zone: Option<Arc<str>>,
    /// Its gossip address.
    pub address: SocketAddr,
    /// The incarnation last heard.
    pub incarnation: u64,
    pub liveness: Liveness,
    /// The time since its last message was processed, or since it became known if there was none. Measured when this
    /// view was made.
    pub last_contact: Duration,
    /// How many failure digests it publishes.
    pub digests: usize,
    /// `None` until its values have arrived, and if membership is static.
    pub agent: Option<AgentInfo>,
}

/// What an agent publishes about itself, as opposed to its services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentInfo {
    /// Its node id, if that is too long to be its id in gossip.
    pub full_name: Option<Arc<str>>,
    /// The checksum of its override register.
    pub overrides: u64,
    pub allows_drills: bool,
    /// Whether its last save failed.
    pub is_unsaved: bool,
    /// Whether it links its pool with others.
    pub is_gateway: bool,
    /// Whether it has any [`missing`] hosts.
    pub misses_hosts: bool,
    /// Whether it lists a silent or stopped host that has no replacement.
    pub awaits_hosts: bool,
    /// How many hosts it expects once the replacements in progress have ended. A forming cluster has no size yet.
    pub cluster_size: Option<usize>,
    /// By how many seconds its wall clock is ahead of the cluster time. Zero within the tolerance.
    pub clock_skew_s: i64,
    /// Whether it runs 0.2.5 or an earlier release, which gossip cannot tell apart.
    pub may_be_too_old: bool,
}

impl MemberView {
    /// Looks up a host in a list that is in order of id.
    pub fn find<'a>(members: &'a [Self], host: &HostId) -> Option<&'a Self> {
        members.get(members.binary_search_by(|member| member.node.cmp(host)).ok()?)
    }

    pub fn is_live(&self) -> bool {
        self.liveness == Liveness::Live
    }

    /// Whether it is live, and the checksum of its override register is known.
    pub fn is_replica(&self) -> bool {
        self.is_live() && self.agent.is_some()
    }

    pub fn is_gateway(&self) -> bool {
        self.agent.as_ref().is_some_and(|info| info.is_gateway)
    }

    fn misses_hosts(&self) -> Option<bool> {
        self.agent.as_ref().map(|info| info.misses_hosts)
    }

    /// The part that the registry needs.
    pub fn host(&self) -> HostView {
        HostView {
            host: self.node.clone(),
            incarnation: self.incarnation,
            last_contact: self.last_contact,
            liveness: self.liveness,
        }
    }
}
