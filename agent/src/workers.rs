//! The worker pools that clients have reported. Pure.

mod shared;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use breaker_client::wire::workers::{PoolReport, SizeSource, WORKERS_MAX};

pub(crate) use self::shared::{Group, Member, SharedPools};
use crate::core::backlog::{PoolUpdate, PoolUse};
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

/// The latest report of each connection on each service, if its pool has a known size. A process may have
/// several pools, such as threads and an event loop.
#[derive(Debug, Default)]
pub(crate) struct WorkerPools {
    by_service: BTreeMap<String, BTreeMap<(ConnectionId, SizeSource), ReportedPool>>,
    len: usize,
    sweep_at: MonoTime,
    pub(crate) shared: SharedPools,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportedPool {
    pub(crate) usage: PoolUse,
    pub(crate) source: SizeSource,
    /// Set if several processes share the pool.
    pub(crate) member: Option<Member>,
    /// The workers that the service held at the last rejection, until it holds fewer.
    full_at: Option<u32>,
    at: MonoTime,
}

impl WorkerPools {
    /// Returns `None` if the size is unknown, or the table is full. The agent then assumes one.
    pub(crate) fn record(
        &mut self,
        now: MonoTime,
        connection: ConnectionId,
        uid: Option<u32>,
        report: &PoolReport,
    ) -> Option<PoolUpdate> {
        let PoolReport { ref service, source, rejected, would_reject, .. } = *report;
        let earlier = self.by_service.get(service).and_then(|pools| pools.get(&(connection, source))).copied();
        let workers = report.workers.min(WORKERS_MAX);
        if workers == 0 || earlier.is_none() && self.len >= REPORTS_MAX {
            return None;
        }
        let (group, threads) = (Group { uid, number: report.group }, report.threads.max(1));
        let member = (report.group != 0).then_some(Member { group, connection, workers, threads });
        let held = member.map_or(report.held, |member| self.shared.held(member.group, service));
        let still_full = earlier.and_then(|earlier| earlier.full_at).filter(|full_at| held >= (*full_at).max(1));
        let full_at = (rejected > 0 || would_reject > 0).then_some(held).or(still_full);
        let pool = ReportedPool { usage: PoolUse { held, workers }, source, member, full_at, at: now };
        self.by_service.entry(service.clone()).or_default().insert((connection, source), pool);
        self.len += usize::from(earlier.is_none());
        Some(PoolUpdate {
            is_new: earlier.is_none(),
            usage: pool.usage,
            is_full: full_at.is_some(),
            rejected,
            would_reject,
        })
    }

    /// Records that the agent has found a shared pool full. It stays so for as long as the service holds these workers.
    pub(crate) fn mark_full(&mut self, member: Member, service: &str) -> PoolUse {
        let held = self.shared.held(member.group, service);
        let pools = self.by_service.get_mut(service).into_iter().flat_map(BTreeMap::values_mut);
        for pool in pools.filter(|pool| pool.member.is_some_and(|other| other.group == member.group)) {
            pool.full_at = Some(held);
        }
        PoolUse { held, workers: member.workers }
    }

    pub(crate) fn get(&self, connection: ConnectionId, service: &str) -> Option<ReportedPool> {
        self.by_service.get(service)?.range(all_of(connection)).next_back().map(|(_, pool)| *pool)
    }

    /// The pools that call a service, each with one of its connections.
    pub(crate) fn of(&self, service: &str) -> Vec<(ConnectionId, ReportedPool)> {
        let mut distinct = BTreeMap::new();
        for (key @ (connection, _), pool) in self.by_service.get(service).into_iter().flatten() {
            let group = pool.member.map(|member| member.group);
            let held = group.map_or(pool.usage.held, |group| self.shared.held(group, service));
            let pool = ReportedPool { usage: PoolUse { held, ..pool.usage }, ..*pool };
            distinct.insert(group.ok_or(*key), (*connection, pool));
        }
        distinct.into_values().collect()
    }

    pub(crate) fn disconnect(&mut self, now: MonoTime, connection: ConnectionId) {
        self.shared.disconnect(now, connection);
        self.by_service.retain(|_, pools| {
            self.len -= pools.extract_if(all_of(connection), |_, _| true).count();
            !pools.is_empty()
        });
    }

    /// Forgets the services that are no longer called.
    pub(crate) fn sweep(&mut self, now: MonoTime) {
        if now < self.sweep_at {
            return;
        }
        self.sweep_at = now + KEPT_FOR / 10;
        self.shared.sweep(now);
        self.by_service.retain(|_, pools| {
            self.len -= pools.extract_if(.., |_, pool| now.since(pool.at) > KEPT_FOR).count();
            !pools.is_empty()
        });
    }
}

fn all_of(connection: ConnectionId) -> RangeInclusive<(ConnectionId, SizeSource)> {
    (connection, SizeSource::Assumed)..=(connection, SizeSource::Option)
}

/// As many as there are subscriptions.
const REPORTS_MAX: usize = 100_000;

/// Longer than the five minutes of a capture.
const KEPT_FOR: Duration = Duration::from_secs(600);
