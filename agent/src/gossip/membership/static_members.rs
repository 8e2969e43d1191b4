//! Gossip with a static member list: the alert plane without chitchat.
//!
//! Only the simulator can select it, to measure the alert plane alone and to run clusters that are too large for the
//! state plane. There is no failure detector, so every member always counts as live.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::GossipHealth;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::core::digest::{ANY_LIFE, Liveness};
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::gossip::own_pause::InputAge;
use crate::gossip::peers::PEERS_MAX;
use crate::gossip::tasks::{GossipTasks, StatePlane};
use crate::gossip::{GivenPeer, Gossip, StopReason, TURN_MAX};

impl Gossip {
    /// Runs one incarnation without chitchat.
    pub(crate) async fn run_static(&mut self, peers: &[GivenPeer], shutdown: &CancellationToken) -> StopReason {
        self.members = peers.iter().take(PEERS_MAX).map(member).collect();
        self.setup.counters.gossip_beyond_limits.add(peers.len().saturating_sub(PEERS_MAX) as u64);
        let mut tasks = GossipTasks::spawn(self.task_setup(), StatePlane::Absent);
        tasks.update_members(&self.members);
        self.driver.members_changed();
        self.driver.update_health(GossipHealth::Running, self.incarnation);
        let mut turns = tokio::time::interval(TURN_MAX);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return StopReason::Shutdown,
                why = tasks.death() => return StopReason::Died { why },
                _ = turns.tick() => {}
            }
            let now = self.transport.now();
            if self.own_pause.turn(now) == InputAge::Stale {
                continue;
            }
            if self.driver.send(&self.members, &mut self.peers, now).is_err() {
                return StopReason::Shutdown;
            }
            if let Some(end) = tasks.outnumbered_by().and_then(|by| self.outnumber(by, now)) {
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
        last_contact: Duration::ZERO,
        digests: 0,
        agent: None,
    }
}
