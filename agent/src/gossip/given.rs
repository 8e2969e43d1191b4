//! Gossip with a static member list: the alert plane without chitchat.
//!
//! It serves clusters too large for the state plane, and measurements of the alert plane alone. There is no failure
//! detector, so every member always counts as live.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::GossipHealth;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::own_pause::Belief;
use super::peers::PEERS_MAX;
use super::wires::{StatePlane, Wires};
use super::{End, GivenPeer, Gossip, TURN_MAX};
use crate::core::digest::{ANY_LIFE, Liveness};
use crate::core::name::HostId;
use crate::mail::MemberView;

impl Gossip {
    /// Runs one incarnation without chitchat.
    pub(super) async fn given(&mut self, peers: &[GivenPeer], shutdown: &CancellationToken) -> End {
        self.members = peers.iter().take(PEERS_MAX).map(member).collect();
        peers.iter().skip(PEERS_MAX).for_each(|_| self.setup.counters.gossip_beyond_limits.one());
        let mut wires = Wires::lay(self.fittings(), StatePlane::Absent);
        wires.members_are(&self.members);
        self.told.members_changed();
        self.told.health_is(GossipHealth::Running, self.incarnation);
        let mut turns = tokio::time::interval(TURN_MAX);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return End::Shutdown,
                why = wires.death() => return End::Died { why },
                _ = turns.tick() => {}
            }
            let now = self.transport.now();
            if self.own_pause.turn(now) == Belief::Stale {
                continue;
            }
            if self.told.tell(&self.members, &mut self.peers, now).is_err() {
                return End::Shutdown;
            }
            if let Some(end) = wires.outnumbered_by().and_then(|by| self.outnumber(by, now)) {
                return end;
            }
        }
    }
}

fn member(peer: &GivenPeer) -> MemberView {
    let GivenPeer { node, zone, address } = peer;
    MemberView {
        node: HostId::new(node),
        zone: zone.as_deref().map(Arc::from),
        address: *address,
        incarnation: ANY_LIFE,
        liveness: Liveness::Live,
        heard: Duration::ZERO,
        digests: 0,
    }
}
