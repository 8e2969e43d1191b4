//! What the driver tells the registry of others: who judges together, and everything gossip says.
//!
//! The registry decides; here news only changes its clothes. What gossip knows beside testimony (addresses, zones, how
//! it fares) is kept in `peers`, to be shown.

use breaker_client::wire::GossipHealth;

use super::{Driver, Identity};
use crate::config::Config;
use crate::core::cluster::ClusterSettings;
use crate::core::cluster::peers::{Channel, PeerTimeouts};
use crate::core::fnv::Fnv;
use crate::core::guards::Guards;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::mail::{GossipNews, MemberView};
use crate::observe::Observed;

/// How an agent of this configuration judges together with others.
pub(super) fn settings(config: &Config, identity: &Identity, gossip: GossipHealth, guards: Guards) -> ClusterSettings {
    ClusterSettings {
        me: HostId::new(&identity.node),
        zone: identity.zone.as_deref().map(Into::into),
        seed: seed(config),
        authority: config.cluster.authority.value,
        shortest_span: config.cluster.sustained.value.index(),
        recovery_timeout: config.cluster.recovery_timeout.value,
        reach: PeerTimeouts::of_gossip_every(config.gossip.interval.value),
        // Without gossip nobody takes alerts.
        guards: Guards { alerts: guards.alerts && gossip != GossipHealth::Off, ..guards },
    }
}

impl Driver {
    /// Takes in what gossip says.
    pub(super) fn hear(&mut self, now: MonoTime, news: GossipNews) {
        if let GossipNews::Heard { testimony, way } = &news {
            self.counters.testimonies_heard.one();
            if *way == Channel::Alert {
                self.counters.alerts_heard.one();
                self.counters.alerts_heard_age_us.add(super::words::micros(testimony.age));
            }
            self.observe(now, Observed::Heard(testimony));
        }
        let Some(news) = self.hear_of_drills(now, news) else { return };
        let (registry, mut turn) = self.turn(now);
        match news {
            // See above.
            GossipNews::Drill { .. } => {}
            GossipNews::Ordered(order) => self.follow(now, *order),
            GossipNews::Keys { host, word } => self.hear_keys(host, word),
            GossipNews::Heard { testimony, way } => registry.hear(&mut turn, &testimony, way),
            GossipNews::Withdrawn { host, service } => registry.withdrawn(&mut turn, &host, &service),
            GossipNews::Said { host, incarnation, word } => registry.host_said(&mut turn, &host, incarnation, word),
            GossipNews::Waits { host, waits } => self.warnings.hear(host, waits),
            GossipNews::Proxies { host, proxies } => self.proxies.hear(host, proxies),
            GossipNews::Checks { host, marks } => self.checking.checks.has(host, marks),
            GossipNews::Pings { host, service, pings } => self.hear_pings(now, host, &service, pings),
            GossipNews::Members(members) => {
                registry.hosts_are(&mut turn, members.iter().map(MemberView::host).collect());
                let peers = self.registry.peers();
                if let Some(keys) = &mut self.keys {
                    keys.retain_members(peers);
                }
                self.peers.are(now, members);
                self.checking.checks.retain_members(peers);
                self.proxies.retain_members(peers);
                self.warnings.retain_members(peers);
            }
            GossipNews::Health { health, incarnation } => self.peers.fares(health, incarnation),
        }
    }
}

/// A number that all hosts of a cluster have alike, whatever their build.
pub(super) fn seed(config: &Config) -> u64 {
    Fnv::of(config.gossip.cluster.value.as_str().as_bytes()).value()
}
