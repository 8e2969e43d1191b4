//! Exchanges overrides through the state plane with peers of an older release, which have no register.

use std::collections::BTreeMap;

use super::OverrideRegister;
use super::cluster_override::{ClusterOverride, Subject};
use crate::digest::Liveness;
use crate::members::{MemberView, PeerAgent};
use crate::name::HostId;
use crate::time::MonoTime;

impl OverrideRegister {
    /// The overrides to publish. There are none unless a member lacks the register.
    pub fn to_publish(&self, now: MonoTime, me: &HostId, members: &[MemberView]) -> BTreeMap<Subject, ClusterOverride> {
        if !members.iter().any(|peer| peer.agent == PeerAgent::Legacy && peer.liveness != Liveness::Left) {
            return BTreeMap::new();
        }
        let replicas = members.iter().filter(|peer| peer.is_replica());
        self.for_legacy_peers(now, me, &replicas.map(|peer| peer.node.clone()).collect::<Vec<_>>())
    }

    /// Merges a published override. It is ignored if its publisher has the register, because replication then delivers
    /// an exact copy. Returns whether the register has changed.
    pub fn receive_published(
        &mut self,
        now: MonoTime,
        cluster_ms: u64,
        members: &[MemberView],
        relay: &HostId,
        published: ClusterOverride,
    ) -> bool {
        let is_legacy = MemberView::find(members, relay).is_none_or(|peer| peer.agent.info().is_none());
        is_legacy && self.merge_legacy(now, cluster_ms, relay, published)
    }
}
