//! Dispatches news from gossip to the registry and the other parts of the driver.
//!
//! Nothing is decided here. Addresses, zones and gossip's health are kept in `member_list` for display.

use super::Driver;
use crate::core::cluster::peers::Channel;
use crate::core::time::MonoTime;
use crate::mail::{GossipNews, MemberView};
use crate::observe::Observed;

impl Driver {
    pub(super) fn hear(&mut self, now: MonoTime, news: GossipNews) {
        if let GossipNews::Heard { testimony, way } = &news {
            self.engine.counters.testimonies_heard.one();
            if *way == Channel::Alert {
                self.engine.counters.alerts_heard.one();
                self.engine.counters.alerts_heard_age_us.add(super::convert::encoding::micros(testimony.age));
            }
            self.engine.observe(now, Observed::Heard(testimony));
        }
        let Some(news) = self.drills.hear(&mut self.engine, now, news) else { return };
        let (registry, mut turn) = self.engine.turn(now);
        match news {
            // Already consumed by `drills.hear`.
            GossipNews::Drill { .. } => {}
            GossipNews::Ordered { relay, order } => self.hear_legacy_order(now, &relay, *order),
            GossipNews::Replication { from, message } => self.hear_replication(now, from, *message),
            GossipNews::Keys { host, word } => self.hear_keys(host, word),
            GossipNews::Heard { testimony, way } => registry.hear(&mut turn, &testimony, way),
            GossipNews::Withdrawn { host, service } => registry.withdrawn(&mut turn, &host, &service),
            GossipNews::Said { host, incarnation, word } => registry.hear_status(&mut turn, &host, incarnation, word),
            GossipNews::Waits { host, waits } => self.warnings.hear(host, waits),
            GossipNews::Proxies { host, proxies } => self.proxies.hear(host, proxies),
            GossipNews::Checks { host, marks } => self.health_checks.checks.has(host, marks),
            GossipNews::Pings { host, service, pings } => {
                self.health_checks.hear(&mut self.engine, now, host, &service, pings);
            }
            GossipNews::Members(members) => {
                registry.update_members(&mut turn, members.iter().map(MemberView::host).collect());
                let peers = self.engine.registry.peers();
                if let Some(keys) = &mut self.keys {
                    keys.update_members(now, self.engine.members.peers(), &members);
                }
                self.engine.members.update(now, members);
                self.health_checks.checks.retain_members(peers);
                self.proxies.retain_members(peers);
                self.warnings.retain_members(peers);
                self.reconcile(now);
                self.drills.begin_announced(&mut self.engine, now);
            }
            GossipNews::Health { health, incarnation } => self.engine.members.update_health(health, incarnation),
        }
    }
}
