//! The worker pools that clients have reported. Pure.

mod last_thread;
mod memory;
mod pool;
mod queues;
mod requests;
mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use breaker_client::wire::workers::{Learned, PoolKind, PoolReport, SizeSource, WORKERS_MAX};

use self::memory::Memory;
use self::pool::Shape;
pub(crate) use self::pool::Waiting;
pub(crate) use self::queues::RefusedBy;
use self::queues::WaitQueues;
pub(crate) use self::shared::{Fate, Group, Member, SharedPools};
use crate::core::backlog::{CallSource, Delays, PoolUpdate, PoolUse};
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

/// The latest report of each connection on each service, if its pool has a known size. A process may have
/// several pools, such as threads and an event loop.
#[derive(Debug, Default)]
pub(crate) struct WorkerPools {
    by_service: BTreeMap<String, BTreeMap<(ConnectionId, SizeSource), ReportedPool>>,
    len: usize,
    sweep_at: MonoTime,
    /// The connections whose calls can wait for overdue ones.
    can_wait: BTreeSet<ConnectionId>,
    lags: BTreeMap<ConnectionId, Delays>,
    memory: Memory,
    pub(crate) shared: SharedPools,
    pub(crate) queues: WaitQueues,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportedPool {
    pub(crate) usage: PoolUse,
    pub(crate) source: SizeSource,
    /// Set if several processes share the pool.
    pub(crate) member: Option<Member>,
    /// The workers that the service held at the last rejection, until it holds fewer.
    full_at: Option<u32>,
    pub(crate) is_for_tasks: bool,
    /// How long its calls are still allowed in a total hang.
    rides_out: Duration,
    at: MonoTime,
}

impl ReportedPool {
    /// Whether the size is only a default, or the calls have shown that they are not the workers.
    fn is_nominal(self) -> bool {
        let is_exceeded = self.usage.held > self.usage.workers && !self.is_for_tasks;
        (self.source == SizeSource::Default || is_exceeded) && self.rides_out.is_zero()
    }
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
        self.can_wait.extend(report.details.map(|_| connection));
        let connections = report.connections.unwrap_or(0).min(WORKERS_MAX);
        if workers.max(connections) == 0 || earlier.is_none() && self.len >= REPORTS_MAX {
            return None;
        }
        let member = member_of(connection, uid, report);
        let held = member.map_or(report.held, |member| self.shared.held(member.group, service));
        let still_full = earlier.and_then(|earlier| earlier.full_at).filter(|full_at| held >= (*full_at).max(1));
        let full_at = (rejected > 0 || would_reject > 0).then_some(held).or(still_full);
        let kind = report.details.unwrap_or_default().kind;
        let rides_out = match kind {
            _ if connections > 0 => SERVICE_POOL_RIDES_OUT,
            PoolKind::VirtualThreads => VIRTUAL_THREADS_RIDE_OUT,
            _ => Duration::ZERO,
        };
        // The service's own pool is shown if it is the only known one, or the one that is full.
        let shows_own =
            workers == 0 || full_at.is_some() && member.is_none() && (held.max(1)..workers).contains(&connections);
        let pool = ReportedPool {
            usage: PoolUse { held, workers: if shows_own { connections } else { workers }, is_service_pool: shows_own },
            source: if shows_own { SizeSource::Option } else { source },
            member,
            full_at,
            is_for_tasks: kind == PoolKind::Tasks,
            rides_out,
            at: now,
        };
        self.by_service.entry(service.clone()).or_default().insert((connection, source), pool);
        self.len += usize::from(earlier.is_none());
        Some(PoolUpdate {
            is_new: earlier.is_none(),
            is_nominal: pool.is_nominal(),
            usage: pool.usage,
            is_full: full_at.is_some(),
            rejected,
            would_reject,
        })
    }

    /// Stores what a pool has learned, and returns what it may start from. `usual` stands in for earlier pools.
    pub(crate) fn exchange_learned(
        &mut self,
        now: MonoTime,
        connection: ConnectionId,
        uid: Option<u32>,
        report: &PoolReport,
        usual: Learned,
    ) -> Learned {
        let known = self.memory.get(uid, report).unwrap_or(usual);
        let reported = report.details.unwrap_or_default().learned.bounded();
        let best = if reported.samples > known.samples { reported } else { known };
        let shared = member_of(connection, uid, report).map(|of| self.shared.report(now, of, &report.service, best));
        self.memory.store(now, uid, report, shared.unwrap_or(reported));
        shared.unwrap_or(known)
    }

    /// Describes a connection's next call. A task queue has no callers of its own to protect by waiting.
    pub(crate) fn source(&self, connection: ConnectionId, service: &str) -> CallSource {
        let pool = self.get(connection, service).filter(|_| !self.shared.is_background(connection));
        CallSource {
            knows_pool: pool.is_some_and(|pool| !pool.is_nominal()),
            can_wait: self.can_wait.contains(&connection) && !pool.is_some_and(|pool| pool.is_for_tasks),
            rides_out: pool.map_or(Duration::ZERO, |pool| pool.rides_out),
            lag: self.lags.get(&connection).map(Delays::lag).unwrap_or_default(),
            ..CallSource::default()
        }
    }

    /// Records that a connection's process has run late by `delay`.
    pub(crate) fn record_lag(&mut self, now: MonoTime, connection: ConnectionId, delay: Duration) {
        self.lags.entry(connection).or_insert_with(|| Delays::new(connection.0)).record(now, delay);
    }

    pub(crate) fn usage(&self, member: Member, service: &str) -> PoolUse {
        PoolUse { held: self.shared.held(member.group, service), workers: member.shape.workers, is_service_pool: false }
    }

    /// Records that the agent has found a shared pool full. It stays so for as long as the service holds these workers.
    pub(crate) fn mark_full(&mut self, member: Member, service: &str) -> PoolUse {
        let held = self.shared.held(member.group, service);
        let pools = self.by_service.get_mut(service).into_iter().flat_map(BTreeMap::values_mut);
        for pool in pools.filter(|pool| pool.member.is_some_and(|other| other.group == member.group)) {
            pool.full_at = Some(held);
        }
        PoolUse { held, workers: member.shape.workers, is_service_pool: false }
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
        self.queues.disconnect(connection);
        self.can_wait.remove(&connection);
        self.lags.remove(&connection);
        self.by_service.retain(|_, pools| {
            self.len -= pools.extract_if(all_of(connection), |_, _| true).count();
            !pools.is_empty()
        });
    }

    /// Forgets the services that are no longer called.
    pub(crate) fn sweep(&mut self, now: MonoTime) {
        self.queues.sweep(now);
        if now < self.sweep_at {
            return;
        }
        self.sweep_at = now + KEPT_FOR / 10;
        self.shared.sweep(now);
        self.memory.sweep(now);
        self.by_service.retain(|_, pools| {
            self.len -= pools.extract_if(.., |_, pool| now.since(pool.at) > KEPT_FOR).count();
            !pools.is_empty()
        });
    }
}

pub(crate) fn member_of(connection: ConnectionId, uid: Option<u32>, report: &PoolReport) -> Option<Member> {
    let (workers, kind) = (report.workers.min(WORKERS_MAX), report.details.unwrap_or_default().kind);
    let is_detected = report.source == SizeSource::Server || kind != PoolKind::Unknown;
    let shape = Shape { workers, threads: report.threads.max(1), kind, is_detected };
    let group = Group { uid, number: report.group };
    (report.group != 0).then_some(Member { group, connection, shape })
}

fn all_of(connection: ConnectionId) -> RangeInclusive<(ConnectionId, SizeSource)> {
    (connection, SizeSource::Assumed)..=(connection, SizeSource::Option)
}

/// Common connection pools make a call wait this long.
const SERVICE_POOL_RIDES_OUT: Duration = Duration::from_secs(30);

/// Such a pool reconnects at doubling intervals, so a restart of 5 s can stop its calls for 10 s.
const VIRTUAL_THREADS_RIDE_OUT: Duration = Duration::from_secs(10);

/// As many as there are subscriptions.
const REPORTS_MAX: usize = 100_000;

/// Longer than the five minutes of a capture.
const KEPT_FOR: Duration = Duration::from_secs(600);
