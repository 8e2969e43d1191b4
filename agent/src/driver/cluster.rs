//! Dispatches news from gossip to the registry and the other parts of the driver.
//!
//! Nothing is decided here. Addresses, zones and gossip's health are kept in `member_list` for display.

use super::Driver;
use crate::core::cluster::peers::Channel;
use crate::core::members::MemberView;
use crate::core::time::MonoTime;
use crate::mail::GossipNews;
use crate::observe::Observed;

impl Driver {
    pub(super) fn receive(&mut self, now: MonoTime, news: GossipNews) {
        if let GossipNews::Report { peer_report, way } = &news {
            self.engine.counters.testimonies_heard.one();
            if *way == Channel::Alert {
                self.engine.counters.alerts_heard.one();
                self.engine.counters.alerts_heard_age_us.add(crate::encoding::micros(peer_report.age));
            }
            self.engine.observe(now, Observed::Report(peer_report));
            self.gateway.iter_mut().for_each(|gateway| gateway.note_digest(now, &peer_report.digest));
        }
        let Some(news) = self.receive_for_drill(now, news) else { return };
        let (registry, mut context) = self.engine.context(now);
        match news {
            // Already consumed by `receive_for_drill`.
            GossipNews::Drill { .. } => {}
            // Only the gateways' cluster carries these.
            GossipNews::Pool(_) => {}
            GossipNews::Outages { from, outages } => self.receive_outages(now, Some(from), outages),
            GossipNews::Replication { from, message } => self.receive_replication(now, from, *message),
            GossipNews::HostReport { from, message } => self.receive_report(now, from, *message),
            GossipNews::Copies { from, message } => self.receive_copies(now, from, message),
            GossipNews::Instances { host, service, evidence } => self.receive_instances(now, host, &service, evidence),
            GossipNews::LatestCalls { host, service, calls } => self.receive_latest_calls(now, &host, &service, calls),
            GossipNews::Faults { host, service, faults } => self.receive_faults(now, host, &service, faults),
            GossipNews::Shares(reports) => self.receive_shares(now, reports),
            GossipNews::Keys { host, status } => self.receive_keys(host, &status),
            GossipNews::Report { peer_report, way } => registry.receive(&mut context, &peer_report, way),
            GossipNews::Withdrawn { host, service } => registry.withdrawn(&mut context, &host, &service),
            GossipNews::Status { host, incarnation, status } => {
                registry.receive_status(&mut context, &host, incarnation, status);
            }
            GossipNews::Waits { host, waits } => self.warnings.receive(host, waits),
            GossipNews::Proxies { host, proxies } => drop(self.peer_proxies.insert(host, proxies)),
            GossipNews::Claims { host, claims } => drop(self.claims.of_peers.insert(host, claims)),
            GossipNews::Checks { host, marks } => self.health_checks.checks.has(host, marks),
            GossipNews::Pings { host, service, pings } => {
                self.health_checks.receive(&mut self.engine, now, host, &service, pings);
            }
            GossipNews::Members(members) => {
                registry.update_members(&mut context, members.iter().map(MemberView::host).collect());
                let before = self.engine.members.update(now, members);
                let members = &self.engine.members;
                self.engine.registry.update_sharing_members(members.peers(), &members.missing().replaced());
                let peers = self.engine.registry.peers();
                if let Some(keys) = &mut self.keys {
                    keys.rotation.update_members(now, &before, members.peers(), members.missing());
                }
                self.health_checks.checks.retain_members(peers);
                self.peer_proxies.retain(|host, _| peers.is_member(host));
                self.claims.of_peers.retain(|host, _| peers.is_member(host));
                self.warnings.retain_members(peers);
                self.reconcile(now);
                self.join_announced_drill(now);
            }
            GossipNews::Health { health, incarnation } => self.engine.members.update_health(health, incarnation),
        }
    }
}
