//! The notices of a fleet: lost gateways and pools, and pools that are misnamed.

use breaker_client::wire::Reason;

use super::{CATCHING_UP, Gateway};
use crate::core::fleet::{Misnamed, misnamed};
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::notices::{Source, notice};

impl Driver {
    pub(super) fn update_fleet_notices(&self, now: MonoTime) {
        let notices = if let Some(gateway) = &self.gateway {
            let names = (now.since(MonoTime::START) >= CATCHING_UP).then(|| self.pool_names(gateway)).flatten();
            [gossip(gateway), names, lost_pools(now, gateway)].into_iter().flatten().collect()
        } else {
            let is_cut_off = self.engine.members.missing().has_lost_gateway();
            let text = "no gateway of this region is reachable, so it works without the other regions";
            Vec::from_iter(is_cut_off.then(|| notice("gateways_unreachable", text.to_owned())))
        };
        self.engine.notices.update(Source::Fleet, notices, now);
    }

    fn pool_names(&self, gateway: &Gateway) -> Option<Reason> {
        let own = &*gateway.report.pool;
        let text = match misnamed(own, self.engine.members.peers(), &gateway.members)? {
            Misnamed::Split { node, pool } => {
                format!(
                    "{node} is in this cluster, but calls it {pool} instead of {own}: set the same fleet.pool on both"
                )
            }
            Misnamed::Shared { node } => {
                format!("{node} also calls its region {own}, but is not in this cluster: give each a unique fleet.pool")
            }
        };
        Some(notice("pool_misnamed", text))
    }
}

/// Restates the notices of the gossip between gateways, whose advice is meant for a pool.
fn gossip(gateway: &Gateway) -> Option<Reason> {
    let restate = |of: Reason| match (of.code.as_str(), of.text.split_once(' ')) {
        ("keys_differ", Some((address, _))) => {
            format!("{address} has other keys: give all gateways the same fleet.keyring, and restart those that change")
        }
        ("peers_missing", _) => of.text.replace("this agent decides alone", "this gateway has lost the other regions"),
        _ => of.text.replace("gossip.", "fleet."),
    };
    let texts: Vec<_> = gateway.outlets.notices.list().into_iter().map(restate).collect();
    (!texts.is_empty()).then(|| notice("fleet_gossip", format!("between gateways: {}", texts.join("; "))))
}

fn lost_pools(now: MonoTime, gateway: &Gateway) -> Option<Reason> {
    let lost = gateway.fleet.unreachable(now).map(|(pool, _)| pool).filter(|pool| **pool != *gateway.report.pool);
    let lost: Vec<_> = lost.collect();
    (!lost.is_empty()).then(|| notice("pool_unreachable", format!("no gateway is reachable in {}", lost.join(", "))))
}
