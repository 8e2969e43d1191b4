//! The settings of the cluster's judgement.

use std::sync::Arc;
use std::time::Duration;

use super::peers::PeerTimeouts;
use crate::name::HostId;
use crate::policy::Authority;
use crate::policy::Policy;
use crate::switches::RuleSwitches;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSettings {
    pub me: HostId,
    /// The failure domain that this host is in.
    pub zone: Option<Arc<str>>,
    /// A hash of the cluster's name, so that all its hosts compute the same hashed orders.
    pub seed: u64,
    pub authority: Authority,
    /// The shortest span judged: an index into the spans.
    pub shortest_span: usize,
    /// How long a cluster trip stays Open.
    pub recovery_timeout: Duration,
    /// How long a silent peer still counts.
    pub reach: PeerTimeouts,
    /// Whether gossip is off, so that alerts have no receiver.
    pub is_alone: bool,
    pub switches: RuleSwitches,
}

impl ClusterSettings {
    /// What peer reports may do to a service with this policy.
    pub fn authority_over(&self, policy: &Policy) -> Authority {
        policy.authority.unwrap_or(self.authority)
    }

    /// Returns how long a cluster trip stays Open for a service with this policy.
    pub fn recovery_timeout_of(&self, policy: &Policy) -> Duration {
        policy.cluster_recovery_timeout.unwrap_or(self.recovery_timeout)
    }

    /// Returns the settings of an agent without peers.
    pub fn alone() -> Self {
        let reach = PeerTimeouts::of_gossip_every(Duration::ZERO);
        Self { reach, is_alone: true, ..Self::default() }
    }
}
