//! The wire format of a host's reports on rate limits.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::is_valid_name;
use crate::core::name::{HostId, ServiceName};
use crate::core::policy::{Rate, RateLimit, Scope};
use crate::core::rate_limit::{Reporter, ShareReport};
use crate::encoding::millis;
use crate::mail::{LimitReport, LimitReports};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireShares {
    host: String,
    incarnation: u64,
    sequence: u64,
    reports: Vec<WireShare>,
}

/// Shares are in millionths.
#[derive(Debug, Serialize, Deserialize)]
struct WireShare {
    service: String,
    /// The calls, the period in milliseconds, and whether each host has the whole limit.
    limit: Option<(u32, u32, bool)>,
    claim: u32,
    demand: [Option<u32>; 3],
    spent_ns: [i64; 2],
    spare_ns: u32,
    used: u64,
}

impl WireShares {
    /// Divides the reports into messages that each fit one datagram, so that a loss affects only a few names.
    pub(crate) fn split(LimitReports { from, reports }: &LimitReports) -> Vec<Self> {
        let mut messages: Vec<Self> = Vec::new();
        let mut room = 0;
        for report in reports.iter().map(WireShare::of) {
            let size = report.service.len() + FIELDS_MAX;
            if size > room {
                let (host, incarnation, sequence) = (from.host.as_str().to_owned(), from.incarnation, from.sequence);
                messages.push(Self { host, incarnation, sequence, reports: Vec::new() });
                room = REPORTS_MAX;
            }
            room = room.saturating_sub(size);
            if let Some(message) = messages.last_mut() {
                message.reports.push(report);
            }
        }
        messages
    }

    /// Returns `None` if it is malformed.
    pub(crate) fn into_reports(self) -> Option<LimitReports> {
        let Self { host, incarnation, sequence, reports } = self;
        let from = is_valid_name(&host).then(|| Reporter { host: HostId::new(&host), incarnation, sequence })?;
        Some(LimitReports { from, reports: reports.into_iter().map(WireShare::into_report).collect::<Option<_>>()? })
    }
}

impl WireShare {
    fn of(LimitReport { service, limit, share }: &LimitReport) -> Self {
        let per_ms = |limit: RateLimit| millis(limit.per).try_into().unwrap_or(u32::MAX);
        Self {
            service: service.for_peers().into_owned(),
            limit: limit.map(|limit| (limit.calls, per_ms(limit), limit.scope == Scope::Host)),
            claim: share.claim.ppm(),
            demand: share.demand.map(|demand| demand.map(Rate::ppm)),
            spent_ns: share.spent,
            spare_ns: share.spare.as_nanos().try_into().unwrap_or(u32::MAX),
            used: share.used,
        }
    }

    fn into_report(self) -> Option<LimitReport> {
        let Self { service, limit, claim, demand: wire_demand, spent_ns, spare_ns, used } = self;
        let limit = limit.map(|(calls, per_ms, is_per_host)| RateLimit {
            calls,
            per: Duration::from_millis(per_ms.into()),
            scope: if is_per_host { Scope::Host } else { Scope::Cluster },
        });
        let mut demand = [None; 3];
        for (demand, ppm) in demand.iter_mut().zip(wire_demand) {
            if let Some(ppm) = ppm {
                *demand = Some(Rate::from_ppm(ppm)?);
            }
        }
        let spare = Duration::from_nanos(spare_ns.into());
        let share = ShareReport { claim: Rate::from_ppm(claim)?, demand, spent: spent_ns, spare, used };
        Some(LimitReport { service: ServiceName::from_peer(&service).ok()?, limit, share })
    }
}

/// The bytes of one report without its name, and of all reports in a message.
const FIELDS_MAX: usize = 72;
const REPORTS_MAX: usize = 1_000;
