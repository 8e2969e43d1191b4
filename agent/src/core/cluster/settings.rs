//! How an agent judges together with others.

use std::sync::Arc;
use std::time::Duration;

use super::peers::PeerTimeouts;
use crate::core::guards::Guards;
use crate::core::name::HostId;

/// How an agent judges together with others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSettings {
    pub me: HostId,
    /// The failure domain it is in.
    pub zone: Option<Arc<str>>,
    /// A hash of the cluster's name: what is jittered by hash comes out alike on all its hosts.
    pub seed: u64,
    pub authority: Authority,
    /// The shortest span judged: an index into the spans.
    pub shortest_span: usize,
    /// How long an opening is Open.
    pub recovery_timeout: Duration,
    /// For how long a peer counts that is not heard any more.
    pub reach: PeerTimeouts,
    pub guards: Guards,
}

impl ClusterSettings {
    /// Of an agent that has no peers, and so never judges by these.
    pub fn alone() -> Self {
        let reach = PeerTimeouts::of_gossip_every(Duration::ZERO);
        Self { reach, guards: Guards { alerts: false, ..Guards::ON }, ..Self::default() }
    }
}

/// What the word of others may do on a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Authority {
    /// Open services.
    #[default]
    Authoritative,
    /// Make the own breaker trip sooner.
    Accelerate,
    /// Nothing: this host testifies and shows, and never joins.
    Advisory,
}
