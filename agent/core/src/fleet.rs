//! Links several clusters into a fleet. Each cluster is called a *pool* here, and usually covers one region. A pool
//! judges alone, and its *gateways* exchange summaries with those of the other pools.
//!
//! `summary` condenses a pool's failure digests into a [`RegionReport`]. [`Fleet`] is a gateway's table of these
//! reports. From it the gateway derives the [`Outages`] of global services, which every host keeps in
//! `cluster/other_regions.rs`.
//!
//! **Invariant:** another pool's report never opens a breaker. It only lowers the threshold for this pool's own
//! failures.

mod lifted;
mod names;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub use lifted::Lifted;
pub use names::{Misnamed, misnamed};
pub use summary::{RegionCondition, RegionReport, RegionService, SERVICES_MAX, summarize};

pub use super::cluster::other_regions::{Outage, Outages};
use super::digest::Liveness;
use super::members::MemberView;
use super::name::{HostId, ServiceName};
use super::recovery::ramp::SPAN;
use super::time::MonoTime;

/// What a gateway knows of the other gateways and their pools.
#[derive(Clone, Debug, Default)]
pub struct Fleet {
    reports: BTreeMap<HostId, RegionReport>,
    /// When each report arrived.
    received: BTreeMap<HostId, MonoTime>,
    live: BTreeSet<HostId>,
    /// When each pool last had a live gateway.
    reached: BTreeMap<Arc<str>, MonoTime>,
}

impl Fleet {
    /// Keeps a gateway's report if it is the newest. Returns whether it is.
    pub fn receive(&mut self, now: MonoTime, report: RegionReport) -> bool {
        let is_new = match self.reports.get(&report.gateway) {
            Some(known) => known.version < report.version,
            None => self.reports.len() < GATEWAYS_MAX,
        };
        if is_new {
            self.received.insert(report.gateway.clone(), now);
            self.reports.insert(report.gateway.clone(), report);
        }
        is_new
    }

    /// Replaces the list of gateways. A pool is forgotten once all its gateways have shut down or have returned under
    /// another name, unless it has an override that operators may still want to end.
    pub fn update_members(&mut self, now: MonoTime, members: &[MemberView]) {
        let in_use: BTreeSet<_> = members.iter().filter(|of| of.is_live()).map(|of| of.address).collect();
        let is_replaced = |of: &MemberView| !of.is_live() && in_use.contains(&of.address);
        let liveness = members.iter().map(|of| (&of.node, if is_replaced(of) { Liveness::Left } else { of.liveness }));
        let liveness: BTreeMap<_, _> = liveness.collect();
        let mut departed = BTreeSet::new();
        self.reports.retain(|gateway, report| match liveness.get(gateway) {
            Some(Liveness::Left) => {
                let has_override =
                    report.services.iter().any(|service| service.condition == RegionCondition::Overridden);
                departed.extend((!has_override).then(|| Arc::clone(&report.pool)));
                false
            }
            listed => listed.is_some(),
        });
        self.received.retain(|gateway, _| self.reports.contains_key(gateway));
        self.live = members.iter().filter(|member| member.is_live()).map(|member| member.node.clone()).collect();
        for report in self.reports.values() {
            departed.remove(&report.pool);
            if self.live.contains(&report.gateway)
                && (self.reached.len() < GATEWAYS_MAX || self.reached.contains_key(&report.pool))
            {
                self.reached.insert(Arc::clone(&report.pool), now);
            }
        }
        self.reached.retain(|pool, at| !departed.contains(pool) && now.since(*at) < UNREACHABLE_SHOWN);
    }

    /// The report of each pool that has a live gateway. The report comes from the gateway that hears the most hosts of
    /// its pool, so that an isolated gateway hides nothing. In a tie, it comes from the one that reports the most
    /// trips.
    pub fn pools(&self) -> BTreeMap<&str, &RegionReport> {
        let mut reports: Vec<_> = self.reports.values().filter(|report| self.live.contains(&report.gateway)).collect();
        reports.sort_by_key(|report| (report.hosts, report.services.iter().filter(|of| of.is_tripped).count()));
        reports.into_iter().map(|report| (&*report.pool, report)).collect()
    }

    /// The pools without a live gateway, and for how long they have had none.
    pub fn unreachable(&self, now: MonoTime) -> impl Iterator<Item = (&str, Duration)> {
        let pools = self.pools();
        let lost = self.reached.iter().filter(move |(pool, _)| !pools.contains_key(&***pool));
        lost.map(move |(pool, at)| (&**pool, now.since(*at)))
    }

    /// Whether it is certain that no pool but `own` has an override of the service.
    pub fn is_automatic_elsewhere(&self, now: MonoTime, own: &str, service: &ServiceName) -> bool {
        let is_override =
            |listed: &RegionService| listed.service == *service && listed.condition == RegionCondition::Overridden;
        let others: Vec<_> = self.pools().into_values().filter(|report| *report.pool != *own).collect();
        !others.is_empty()
            && others.iter().all(|report| report.omitted == 0 && !report.services.iter().any(is_override))
            && self.unreachable(now).all(|(pool, _)| pool == own)
    }

    /// The outages of global services in all pools but `own`.
    pub fn outages(&self, now: MonoTime, own: &str, is_global: impl Fn(&ServiceName) -> bool) -> Outages {
        let mut outages = Outages::new();
        for report in self.pools().into_values().filter(|report| *report.pool != *own) {
            let is_fresh = self.received.get(&report.gateway).is_some_and(|at| now.since(*at) < SPAN);
            for of in report
                .services
                .iter()
                .filter(|of| of.condition != RegionCondition::Overridden && is_global(&of.service))
            {
                if outages.len() < SERVICES_MAX || outages.contains_key(&of.service) {
                    let outage = outages.entry(of.service.clone()).or_default();
                    outage.tripped_pools += u32::from(of.is_tripped);
                    outage.demand = outage.demand.saturating_add(of.demand);
                    if is_fresh {
                        outage.delays = outage.delays + of.delays;
                    }
                }
            }
        }
        outages
    }
}

/// The most gateways that are stored: four times as many as 20 pools with three each have.
pub const GATEWAYS_MAX: usize = 256;

/// How long a pool that has disappeared is listed as unreachable.
const UNREACHABLE_SHOWN: Duration = Duration::from_secs(7 * 24 * 3_600);

#[cfg(test)]
mod tests;
