//! Routes what gossip brings to the cluster, and the decisions of the cluster to the services.

use super::Registry;
use crate::core::calls::spans::SPANS;
use crate::core::cluster::peers::Channel;
use crate::core::digest::{FailureDigest, HostStatus, HostView, Testimony};
use crate::core::name::{HostId, ServiceName};
use crate::core::services::Turn;

impl Registry {
    /// A digest of a peer reached us. Idempotent, in any order.
    pub fn hear(&mut self, turn: &mut Turn<'_>, testimony: &Testimony, way: Channel) {
        self.advance(turn);
        let cluster = &mut self.cluster;
        if testimony.host == cluster.settings.me {
            return;
        }
        let news = cluster.peers.hear(turn.now, testimony, way);
        if let Some(place) = self.services.find(testimony.digest.service.as_str()).filter(|_| news) {
            self.take_part(turn, place, |part| part.learn(testimony));
            let FailureDigest { spans, flags, stay, ramp, .. } = &testimony.digest;
            if ramp.is_some() && !flags.standing {
                // Ramp reports are frequent and not urgent.
                self.cluster.judge_soon(turn.now, place);
            } else if flags.standing || stay.is_some() || spans[SPANS - 1].failed > 0 {
                self.consider(turn, place);
            }
        }
    }

    /// Withdraws a peer's testimony: the service is plainly healthy there, or the peer is gone.
    pub fn withdrawn(&mut self, turn: &mut Turn<'_>, host: &HostId, name: &ServiceName) {
        self.advance(turn);
        self.cluster.peers.withdrawn(turn.now, host, name);
    }

    /// Replaces a peer's status, unless the stored one is from a later incarnation.
    pub fn hear_status(&mut self, turn: &mut Turn<'_>, host: &HostId, incarnation: u64, word: HostStatus) {
        self.advance(turn);
        if *host != self.cluster.settings.me {
            self.cluster.peers.said(host, incarnation, word);
        }
    }

    /// Replaces the list of members, and reviews unused services against what they report.
    pub fn update_members(&mut self, turn: &mut Turn<'_>, hosts: Vec<HostView>) {
        self.advance(turn);
        self.effects.host.extend(self.cluster.update_members(turn.now, hosts));
        self.review_some(turn);
    }

    /// Has the cluster judge a service, and follows its decision.
    pub(super) fn consider(&mut self, turn: &mut Turn<'_>, place: u32) {
        if let Some(decision) = self.cluster.judge(turn.now, &self.services, place) {
            self.take_part(turn, place, |part| part.follow(decision));
        }
    }
}
