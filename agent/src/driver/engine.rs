//! Bundles the registry with the state that every part of the driver needs. Drills, health checks, keys and the ledger
//! keep their own state, and borrow this for an operation.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Failure, FailureCode, GossipHealth};
use rand::rngs::StdRng;

use super::convert::answers;
use super::convert::member_list::MemberList;
use super::{Asker, Identity, Outlets};
use crate::clock::Clock;
use crate::config::Config;
use crate::core::cluster::ClusterSettings;
use crate::core::cluster::peers::PeerTimeouts;
use crate::core::fnv::Fnv;
use crate::core::name::HostId;
use crate::core::registry::Registry;
use crate::core::services::users::Caller;
use crate::core::services::{Context, Services};
use crate::core::switches::RuleSwitches;
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::encoding;
use crate::notices::Notices;
use crate::observe::Observed;

pub(super) struct Engine {
    pub(super) config: Arc<Config>,
    pub(super) identity: Identity,
    pub(super) registry: Registry,
    pub(super) rng: StdRng,
    pub(super) members: MemberList,
    pub(super) counters: Arc<Counters>,
    pub(super) notices: Arc<Notices>,
    pub(super) outlets: Outlets,
    /// When this host last published its failure digests. `publish_at` is the next time.
    pub(super) published_at: MonoTime,
    pub(super) publish_at: MonoTime,
}

impl Engine {
    pub(super) fn services(&self) -> &Services {
        self.registry.services()
    }

    pub(super) fn me(&self) -> HostId {
        HostId::new(&self.identity.node)
    }

    pub(super) fn cluster_settings(&self) -> ClusterSettings {
        settings(&self.config, &self.identity, self.members.health(), RuleSwitches::ON)
    }

    /// Returns the registry and the context for an operation that the agent starts itself.
    pub(super) fn context(&mut self, now: MonoTime) -> (&mut Registry, Context<'_>) {
        self.context_for(now, Caller::Nobody)
    }

    /// Returns the registry and the context for an operation on behalf of `caller`.
    pub(super) fn context_for(&mut self, now: MonoTime, caller: Caller) -> (&mut Registry, Context<'_>) {
        let Self { registry, rng, config, .. } = self;
        (registry, Context { now, caller, rng, policies: &**config })
    }

    /// Returns the asker's uid, or an error if the asker is not an operator.
    pub(super) fn operator(&self, asker: Asker<'_>) -> Result<u32, Failure> {
        asker.uid.filter(|uid| self.identity.is_operator(*uid)).ok_or_else(|| {
            let text =
                "permission denied: only root, the agent's own user and the group in socket.operators are operators";
            let is_trusting = self.config.socket.trust_other_containers.value;
            let restriction = if is_trusting { "" } else { ", and only in the agent's own container" };
            answers::failure(FailureCode::NotPermitted, format!("{text}{restriction}"))
        })
    }

    /// Schedules a publish as early as [`PUBLISH_PAUSE`] allows.
    pub(super) fn publish_soon(&mut self) {
        self.publish_at = self.publish_at.min(self.published_at + PUBLISH_PAUSE);
    }

    pub(super) fn unix_ms(&self, now: MonoTime) -> u64 {
        self.identity.born_ms + encoding::millis(now.since(MonoTime::START))
    }

    /// Adopts a step of the wall clock. The clock is read only when a publish is due, which is once a second.
    pub(super) fn follow_wall_clock(&mut self, now: MonoTime, clock: Clock) {
        if now >= self.publish_at
            && let Some(wall_ms) = clock.wall_ms()
        {
            let born_ms = wall_ms.saturating_sub(encoding::millis(clock.now().since(MonoTime::START)));
            if born_ms.abs_diff(self.identity.born_ms) >= STEP_MIN_MS {
                self.identity.born_ms = born_ms;
            }
        }
    }

    pub(super) fn observe(&mut self, now: MonoTime, what: Observed<'_>) {
        if let Some(observer) = &mut self.outlets.observer {
            observer(now, what);
        }
    }
}

/// Derives the core's cluster settings from the configuration.
pub(super) fn settings(
    config: &Config,
    identity: &Identity,
    gossip: GossipHealth,
    switches: RuleSwitches,
) -> ClusterSettings {
    ClusterSettings {
        me: HostId::new(&identity.node),
        zone: identity.zone.as_deref().map(Into::into),
        seed: seed(config),
        authority: config.cluster.authority.value,
        shortest_span: config.cluster.sustained.value.index(),
        recovery_timeout: config.cluster.recovery_timeout.value,
        reach: PeerTimeouts::of_gossip_every(config.gossip.interval.value),
        is_alone: gossip == GossipHealth::Off,
        switches,
    }
}

/// A seed that is the same on all hosts of a cluster, whatever their build.
pub(super) fn seed(config: &Config) -> u64 {
    Fnv::of(config.gossip.cluster.value.as_str().as_bytes()).value()
}

/// Shortest time between two publishes. Building the failure digests takes milliseconds, so thousands of trips in a
/// second must be batched or the agent would do nothing else. A single trip after a quiet period goes out at once.
pub(super) const PUBLISH_PAUSE: Duration = Duration::from_millis(50);

/// The smallest change of the wall clock that is adopted. Each makes the next save rewrite all points in time.
const STEP_MIN_MS: u64 = 250;
