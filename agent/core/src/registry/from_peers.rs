//! Routes gossip messages to the cluster, and the cluster's decisions to the services.

use ::core::net::SocketAddr;

use super::Registry;
use super::in_flight::REVIEW_AFTER;
use crate::calls::spans::SPANS;
use crate::cluster::peers::Channel;
use crate::digest::{FailureDigest, HostStatus, HostView, PeerReport};
use crate::fleet::Outages;
use crate::name::{HostId, ServiceName};
use crate::services::Context;
use crate::services::SlotId;

impl Registry {
    /// Handles a peer's failure digest. This is idempotent, and digests may arrive in any order.
    pub fn receive(&mut self, context: &mut Context<'_>, peer_report: &PeerReport, way: Channel) {
        self.advance(context);
        let cluster = &mut self.cluster;
        if peer_report.host == cluster.settings.me {
            return;
        }
        let news = cluster.peers.receive(context.now, peer_report, way);
        if let Some(slot) = self.services.find(peer_report.digest.service.as_str()).filter(|_| news) {
            self.take_part(context, slot, |part| part.learn(peer_report));
            self.probe_after_peers(context, slot);
            let FailureDigest { spans, flags, participation, ramp, .. } = &peer_report.digest;
            if flags.overdue || flags.overloaded && self.services.at(slot).breaker.ramp().is_none() {
                self.schedule_review(slot, context.now + REVIEW_AFTER);
            }
            if ramp.is_some() && !flags.tripped {
                // Ramp reports are frequent and not urgent.
                self.cluster.judge_soon(context.now, slot);
            } else if flags.tripped || participation.is_some() || spans[SPANS - 1].failed > 0 {
                self.consider(context, slot);
            }
        }
    }

    /// Takes a gateway's list of outages in other pools, and judges the services that have tripped there.
    pub fn receive_outages(&mut self, context: &mut Context<'_>, gateway: Option<SocketAddr>, outages: Outages) {
        self.advance(context);
        let tripped = outages.iter().filter(|(_, outage)| outage.tripped_pools > 0);
        let slots: Vec<_> = tripped.filter_map(|(service, _)| self.services.find(service.as_str())).collect();
        self.cluster.other_regions.receive(context.now, gateway, outages);
        slots.into_iter().for_each(|slot| self.consider(context, slot));
    }

    /// Withdraws a peer's report: the service is clearly healthy there, or the peer is gone.
    pub fn withdrawn(&mut self, context: &mut Context<'_>, host: &HostId, name: &ServiceName) {
        self.advance(context);
        self.cluster.peers.withdrawn(context.now, host, name);
    }

    /// Replaces a peer's status, unless the stored one is from a later incarnation.
    pub fn receive_status(&mut self, context: &mut Context<'_>, host: &HostId, incarnation: u64, status: HostStatus) {
        self.advance(context);
        if *host != self.cluster.settings.me {
            self.cluster.peers.record_status(host, incarnation, status);
        }
    }

    /// Replaces the list of members, and reviews unused services against what they report.
    pub fn update_members(&mut self, context: &mut Context<'_>, hosts: Vec<HostView>) {
        self.advance(context);
        self.effects.host.extend(self.cluster.update_members(context.now, hosts));
        self.review_some(context);
    }

    /// Ends the wait after a local trip, if the service has since answered a peer.
    pub(super) fn probe_after_peers(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let (now, service) = (context.now, self.services.at_mut(slot));
        let waited = service.breaker.awaits_peers_for(now);
        if waited.is_some_and(|waited| self.cluster.has_peer_succeeded(now, service, waited))
            && service.breaker.follow_peers(now)
        {
            self.propagate(context, slot, None);
        }
    }

    /// Has the cluster judge a service, and follows its decision.
    pub(super) fn consider(&mut self, context: &mut Context<'_>, slot: SlotId) {
        if let Some(decision) = self.cluster.judge(context.now, &mut self.services, slot) {
            self.take_part(context, slot, |part| part.follow(decision));
        }
    }
}
