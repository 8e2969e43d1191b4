//! A gateway's contribution to cluster views: the summaries of all pools.

use breaker_client::views::{PoolService, PoolSummary, Verdict};

use crate::core::fleet::{self, RegionCondition, RegionReport};
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::encoding::{millis, page};

impl Driver {
    /// The pools in order of name, with all their services or only one. Empty unless this agent is a gateway.
    pub(in crate::driver) fn pool_summaries(&self, now: MonoTime, only: Option<&str>) -> Vec<PoolSummary> {
        let Some(gateway) = &self.gateway else { return Vec::new() };
        let own = &*gateway.report.pool;
        let mut reports = gateway.fleet.pools();
        reports.insert(own, &gateway.report);
        let (unix_ms, room) = (self.engine.unix_ms(now), POOLS_BYTES / reports.len());
        let reachable = reports.values().map(|report| summary(report, only, unix_ms, room));
        let unreachable = gateway.fleet.unreachable(now).filter(|(pool, _)| *pool != own).map(|(pool, lasted)| {
            PoolSummary { pool: pool.to_owned(), unreachable_ms: Some(millis(lasted)), ..PoolSummary::default() }
        });
        let mut pools: Vec<_> =
            reachable.chain(unreachable).map(|of| PoolSummary { is_own: of.pool == own, ..of }).collect();
        pools.sort_by(|a, b| a.pool.cmp(&b.pool));
        pools
    }
}

fn summary(report: &RegionReport, only: Option<&str>, unix_ms: u64, room: usize) -> PoolSummary {
    let wanted = report.services.iter().filter(|of| only.is_none_or(|only| of.service.as_str() == only));
    let count = wanted.clone().count();
    let services = page(wanted.map(|of| service(of, unix_ms)), room, usize::MAX).0;
    let omitted =
        if only.is_some() && count > 0 { 0 } else { u64::from(report.omitted) + (count - services.len()) as u64 };
    PoolSummary {
        pool: report.pool.to_string(),
        hosts: report.hosts.into(),
        services,
        omitted,
        ..PoolSummary::default()
    }
}

fn service(of: &fleet::RegionService, unix_ms: u64) -> PoolService {
    PoolService {
        service: of.service.to_string(),
        verdict: match of.condition {
            RegionCondition::Down => Verdict::Down,
            RegionCondition::Degraded => Verdict::Degraded,
            RegionCondition::Recovering => Verdict::Recovering,
            RegionCondition::Overridden => Verdict::Overridden,
        },
        hosts: of.callers.into(),
        affected: of.affected.into(),
        lasted_ms: of.since_ms.map(|since_ms| unix_ms.saturating_sub(since_ms)),
    }
}

/// The room for all pools' services in a page.
const POOLS_BYTES: usize = 16_384;
