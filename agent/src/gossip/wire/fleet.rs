//! The wire formats of a fleet: a gateway's report to the other gateways, and its list of outages to its own pool.

use serde::{Deserialize, Serialize};

use super::digest::{Malformed, is_valid_name};
use crate::core::fleet::{Outage, Outages, RegionCondition, RegionReport, RegionService, SERVICES_MAX};
use crate::core::name::{HostId, ServiceName};
use crate::core::recovery::ramp::{DELAY_CLASSES, Delays};

#[derive(Serialize, Deserialize)]
pub(crate) struct WirePool {
    pool: String,
    gateway: String,
    version: (u64, u64),
    hosts: u32,
    services: Vec<WireService>,
    omitted: u32,
}

#[derive(Serialize, Deserialize)]
struct WireService {
    service: String,
    /// A position in [`CONDITIONS`]. An entry with another value is of a later release, and is skipped.
    condition: u8,
    is_tripped: bool,
    affected: u32,
    callers: u32,
    since_ms: Option<u64>,
    demand: u64,
    delays: WireDelays,
}

/// The calls in each class of delay, and the failed ones.
type WireDelays = ([u32; DELAY_CLASSES], u32);

/// Each service with its tripped pools, their demand and their delays.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireOutages(Vec<(String, u32, u64, WireDelays)>);

impl WirePool {
    pub(crate) fn of(report: &RegionReport) -> Self {
        let service = |of: &RegionService| WireService {
            service: of.service.for_peers().into_owned(),
            condition: (0..)
                .zip(CONDITIONS)
                .find(|(_, known)| *known == of.condition)
                .map_or(u8::MAX, |(code, _)| code),
            is_tripped: of.is_tripped,
            affected: of.affected,
            callers: of.callers,
            since_ms: of.since_ms,
            demand: of.demand,
            delays: (of.delays.delayed, of.delays.failed),
        };
        Self {
            pool: report.pool.to_string(),
            gateway: report.gateway.to_string(),
            version: report.version,
            hosts: report.hosts,
            services: report.services.iter().map(service).collect(),
            omitted: report.omitted,
        }
    }

    pub(crate) fn into_report(self) -> Result<RegionReport, Malformed> {
        if !is_valid_name(&self.pool) || !is_valid_name(&self.gateway) || self.services.len() > SERVICES_MAX {
            return Err(Malformed);
        }
        let mut services = Vec::new();
        for WireService {
            service,
            condition,
            is_tripped,
            affected,
            callers,
            since_ms,
            demand,
            delays: (delayed, failed),
        } in self.services
        {
            let delays = Delays { delayed, failed };
            let service = ServiceName::from_peer(&service).or(Err(Malformed))?;
            if let Some(&condition) = CONDITIONS.get(usize::from(condition)) {
                services.push(RegionService {
                    service,
                    condition,
                    is_tripped,
                    affected,
                    callers,
                    since_ms,
                    demand,
                    delays,
                });
            }
        }
        let (pool, gateway) = (self.pool.into(), HostId::new(&self.gateway));
        Ok(RegionReport { pool, gateway, version: self.version, hosts: self.hosts, services, omitted: self.omitted })
    }
}

impl WireOutages {
    pub(crate) fn of(outages: &Outages) -> Self {
        Self(
            outages
                .iter()
                .map(|(service, of)| {
                    (
                        service.for_peers().into_owned(),
                        of.tripped_pools,
                        of.demand,
                        (of.delays.delayed, of.delays.failed),
                    )
                })
                .collect(),
        )
    }

    pub(crate) fn into_outages(self) -> Result<Outages, Malformed> {
        if self.0.len() > SERVICES_MAX {
            return Err(Malformed);
        }
        let outage = |(service, tripped_pools, demand, (delayed, failed)): (String, u32, u64, WireDelays)| {
            Ok((
                ServiceName::from_peer(&service).or(Err(Malformed))?,
                Outage { tripped_pools, demand, delays: Delays { delayed, failed } },
            ))
        };
        self.0.into_iter().map(outage).collect()
    }
}

const CONDITIONS: [RegionCondition; 4] =
    [RegionCondition::Down, RegionCondition::Degraded, RegionCondition::Recovering, RegionCondition::Overridden];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::wire::entry::{KeyValue, POOL, pool_value};

    #[test]
    fn the_largest_report_is_read_back() {
        let service = |n: usize| RegionService {
            service: ServiceName::parse(&format!("{n:x<200}")).unwrap(),
            condition: CONDITIONS[n % CONDITIONS.len()],
            is_tripped: n == 0,
            affected: u32::MAX,
            callers: u32::MAX - 1,
            since_ms: Some(u64::MAX),
            demand: u64::MAX - 1,
            delays: Delays { delayed: [u32::MAX; DELAY_CLASSES], failed: u32::MAX - 2 },
        };
        let (name, services) = ("p".repeat(64), (0..SERVICES_MAX).map(service).collect());
        let gateway = HostId::new(&name);
        let report =
            RegionReport { pool: name.into(), gateway, version: (u64::MAX, 9), hosts: 500, services, omitted: 3 };
        assert_eq!(KeyValue::read(POOL, &pool_value(&report)), Ok(KeyValue::Pool(Box::new(report))));
    }
}
