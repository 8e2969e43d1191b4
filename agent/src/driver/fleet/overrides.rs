//! Carries fleet-wide overrides between pools.
//!
//! The gateways replicate a second register that has only those, and each merges it with its pool's in both directions.
//! It is not saved, because every pool's register is.

use std::net::SocketAddr;
use std::time::Duration;

use breaker_client::wire::{Failure, FailureCode};

use super::{Gateway, live};
use crate::core::cluster::overrides::{ClusterOverride, Pushed, Replication};
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::driver::convert::answers;
use crate::mail::ToPeers;

impl Driver {
    /// The host to record in a fleet-wide override, unless this pool is not part of a fleet.
    pub(in crate::driver) fn fleet_host(&self) -> Result<HostId, Failure> {
        if self.gateway.is_none() && self.peer_gateways().next().is_none() {
            let text = "this cluster has no gateway to other regions: override it cluster-wide, or configure `fleet` on \
                        some of its hosts";
            return Err(answers::failure(FailureCode::InvalidArgument, text.to_owned()));
        }
        Ok(ClusterOverride::host_for_fleet(&self.engine.identity.node))
    }

    pub(super) fn receive_fleet_replication(&mut self, now: MonoTime, from: SocketAddr, message: Replication) {
        let own_ms = self.cluster_ms(now);
        let Some(gateway) = &mut self.gateway else { return };
        let is_incomplete = match message {
            Replication::Push { cluster_override, cluster_ms } => {
                gateway.register.receive_push(now, &cluster_override, cluster_ms, own_ms) == Pushed::Doubtful
            }
            Replication::Differences { host, sent, clock_ms, shards } => {
                gateway.replicator.receive_differences(now, &mut gateway.register, host, sent, clock_ms, shards)
            }
            Replication::Compare { sent, checksums } => {
                let (host, shards) = (gateway.report.gateway.clone(), gateway.register.answer(now, sent, &checksums));
                return gateway
                    .replicate(vec![from], Replication::Differences { host, sent, clock_ms: own_ms, shards });
            }
            Replication::Confirm { .. } => return,
        };
        if is_incomplete {
            gateway.compare_with(now, from);
        }
        self.exchange_fleet_overrides(now);
    }

    /// The fleet-wide overrides in force that this pool has replaced. Only a gateway knows them.
    pub(in crate::driver) fn replaced_fleet_overrides(&self, now: MonoTime) -> Vec<ClusterOverride> {
        self.gateway.iter().flat_map(|gateway| gateway.register.replaced_in(now, &self.overrides)).collect()
    }

    pub(super) fn end_lifted_overrides(&mut self, now: MonoTime) {
        let replaced = self.replaced_fleet_overrides(now);
        let Some(Gateway { fleet, members, report, register, lifted, .. }) = &mut self.gateway else { return };
        // A pool that has yet to receive an override does not apply it either.
        let checksum = register.checksum();
        let has_all = |peer: &MemberView| peer.agent.as_ref().is_some_and(|info| info.overrides == checksum);
        let is_replicated = members.iter().filter(|peer| peer.is_live()).all(has_all);
        let is_unused =
            |entry: &ClusterOverride| is_replicated && fleet.is_automatic_elsewhere(now, &report.pool, &entry.service);
        for ended in lifted.update(now, replaced.into_iter().filter(is_unused)) {
            tracing::info!(service = %ended.service, "fleet-wide override ended, because every region has lifted it");
            register.merge_override(now, ended);
        }
    }

    /// Merges the two registers, pushes new commands to the other side, and compares with a gateway that differs.
    pub(super) fn exchange_fleet_overrides(&mut self, now: MonoTime) {
        let cluster_ms = self.cluster_ms(now);
        let Some(gateway) = &mut self.gateway else { return };
        gateway.register.expire(now);
        if let Some(peer) =
            gateway.replicator.peer_to_compare(now, &mut self.engine.rng, &gateway.register, &gateway.members)
        {
            gateway.compare_with(now, peer);
        }
        if gateway.merged == (self.overrides.checksum(), gateway.register.checksum()) {
            return;
        }
        let outgoing = gateway.register.merge_fleet_wide(now, &self.overrides);
        let incoming = self.overrides.merge_fleet_wide(now, &gateway.register);
        // This register is never applied to breakers.
        gateway.register.pending(now).iter().for_each(|(subject, effect)| gateway.register.settle(subject, effect));
        gateway.merged = (self.overrides.checksum(), gateway.register.checksum());
        gateway.publish();
        pushes(outgoing, cluster_ms).for_each(|push| gateway.replicate(live(&gateway.members), push));
        if !incoming.is_empty() {
            self.register_changed(now);
            pushes(incoming, cluster_ms).for_each(|push| self.replicate(live(self.engine.members.peers()), push));
        }
    }
}

impl Gateway {
    fn replicate(&self, to: Vec<SocketAddr>, message: Replication) {
        self.send(ToPeers::Replication { to, message: Box::new(message) });
    }

    fn compare_with(&mut self, now: MonoTime, peer: SocketAddr) {
        let request = self.replicator.compare(now, &self.register);
        self.replicate(vec![peer], request);
    }
}

/// Pushes the commands that were just given. Comparisons of checksums replicate the others, and repair losses.
fn pushes(changed: Vec<ClusterOverride>, cluster_ms: u64) -> impl Iterator<Item = Replication> {
    let recent = changed.into_iter().filter(|of| of.age < PUSHED_WITHIN && !of.is_expired).take(PUSHES_MAX);
    recent.map(move |cluster_override| Replication::Push { cluster_override, cluster_ms })
}

const PUSHED_WITHIN: Duration = Duration::from_secs(5);

/// Most pushes for one merge. Each goes to every host of the pool.
const PUSHES_MAX: usize = 16;
