//! Counts the calls of a pool, and applies the rule of [`crate::reserve`] to them.

mod queued;
mod slots;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use foldhash::fast::{FixedState, RandomState};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

pub(crate) use self::queued::{Attempt, NoRoom};
use super::reports::{Due, Reports};
use super::size::Size;
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::stripes::Sums;
use crate::request::RequestId;
use crate::reserve::scopes::{Level, Place, Scopes, State};
use crate::reserve::{
    Admission, Connections, Ending, Endpoint, PooledName, Reserve, Role, ServicePool, Usage, service_of,
};
use crate::wire::Reason;
use crate::wire::workers::{Limits, PoolDetails, PoolReport, ReserveMode, SizeSource};

/// Identifies a call in its pool. Later calls have higher numbers.
pub(crate) type WorkerId = u64;

pub(super) type Decision = Result<(), Reason>;

#[derive(Debug)]
pub(crate) struct Ledger {
    size: Size,
    origin: Instant,
    pub(crate) has_local_breaker: bool,
    pub(crate) is_connected: bool,
    /// Set for the test double, with which only the test rejects calls.
    pub(crate) is_off: bool,
    /// Whether every call takes a worker.
    is_exact: bool,
    /// The calls in flight to all services.
    total: u32,
    waiting: u32,
    scopes: Scopes,
    /// The calls that wait for a permit, and whether they have ever taken the reserve.
    queued_calls: u32,
    has_warned: bool,
    roots: Vec<Root>,
    root_by_name: HashMap<Box<str>, usize, RandomState>,
    shares: Vec<Share>,
    by_name: HashMap<Box<str>, usize, RandomState>,
    calls: HashMap<WorkerId, Call, FixedState>,
    next_id: WorkerId,
    /// The services that may have waiting calls.
    queued: BTreeSet<usize>,
    /// The services that had calls without a worker, and when to count those again.
    striped: BTreeSet<usize>,
    recount_at: Instant,
    reports: Reports,
}

/// The part of the pool that all names of a service have together.
#[derive(Debug, Default)]
struct Root {
    reserve: Reserve,
    pool: ServicePool,
    held: u32,
    waiting: u32,
    queued_calls: u32,
}

/// One name's part of the pool.
#[derive(Debug)]
struct Share {
    entry: Arc<ServiceEntry>,
    root: usize,
    endpoint: Endpoint,
    pooled: PooledName,
    limits: Option<Limits>,
    counts: Counts,
    /// The calls in flight without a worker, when they were last counted.
    striped: u32,
    waiting: BTreeMap<WorkerId, oneshot::Sender<Decision>>,
    wait_until: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    held: u32,
    /// The calls and held slots that count for `max_concurrent`.
    sent: u32,
    /// The calls that are in the striped counters too.
    by_page: u32,
}

#[derive(Clone, Copy, Debug)]
struct Call {
    service: usize,
    request: Option<RequestId>,
    stage: Stage,
    is_resting: bool,
    /// Whether it needs no slot of its own: a guard holds one for it, or it is a stream after its headers.
    is_in_held_slot: bool,
    /// The guard of another service around this call, and the number of calls inside it that stand for its worker.
    outer: Option<WorkerId>,
    inner_calls: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Outside,
    /// The pool has allowed it, and the breaker has yet to.
    Admitted,
    Sent,
    SentByPage,
}

impl Call {
    fn counts(self) -> Counts {
        let has_reached = |stage| u32::from(self.stage >= stage && !self.is_resting);
        Counts {
            held: if self.inner_calls == 0 { has_reached(Stage::Admitted) } else { 0 },
            sent: if self.is_in_held_slot { 0 } else { has_reached(Stage::Sent) },
            by_page: has_reached(Stage::SentByPage),
        }
    }
}

impl Root {
    fn connections(&self) -> Option<u32> {
        (self.pool.size > 0).then_some(self.pool.size)
    }
}

impl Share {
    fn held(&self) -> u32 {
        self.counts.held + self.striped
    }
}

impl Ledger {
    pub(super) fn new(size: Size, on_urgent_report: Arc<Notify>) -> Self {
        Self {
            size,
            origin: Instant::now(),
            has_local_breaker: false,
            is_connected: false,
            is_off: false,
            is_exact: size.is_small(),
            total: 0,
            waiting: 0,
            scopes: Scopes::default(),
            queued_calls: 0,
            has_warned: false,
            roots: Vec::new(),
            root_by_name: HashMap::default(),
            shares: Vec::new(),
            by_name: HashMap::default(),
            calls: HashMap::default(),
            next_id: 0,
            queued: BTreeSet::new(),
            striped: BTreeSet::new(),
            recount_at: Instant::now(),
            reports: Reports::new(on_urgent_report),
        }
    }

    pub(crate) fn resize(&mut self, size: Size) {
        self.size = size;
        self.settle(Instant::now());
    }

    /// Sets the size of a service's own pool.
    pub(crate) fn set_service_pool(&mut self, entry: &Arc<ServiceEntry>, size: u32) {
        let Some(service) = self.index_of(entry) else { return };
        if std::mem::replace(&mut self.roots[self.shares[service].root].pool.size, size) != size {
            self.publish_needs();
            self.settle(Instant::now());
        }
    }

    pub(crate) fn connected(&mut self) {
        self.is_connected = true;
        self.settle(Instant::now());
    }

    pub(crate) fn set_limits(&mut self, limits: Limits) {
        if let Some(&service) = self.by_name.get(&*limits.service) {
            self.rule(service).0.adopt(limits.learned.unwrap_or_default());
            self.shares[service].limits = Some(limits);
            self.settle(Instant::now());
        }
    }

    /// Returns the reports that are due, and whether later ones will be.
    pub(crate) fn take_reports(&mut self, due: Due) -> (Vec<PoolReport>, bool) {
        self.settle(Instant::now());
        let reports = self.reports.take(due, |name| {
            let (share, root) = (&self.shares[name], &self.roots[self.shares[name].root]);
            // The agent shows the service's own pool if that is the full one, or the only known one.
            let is_of_connections = share.pooled.is_beyond_share() || self.size.workers == 0;
            let parallel = if is_of_connections { 0 } else { self.scopes.parallel_calls(Level::Name(name)) };
            PoolReport {
                service: share.entry.path().to_owned(),
                workers: self.size.workers,
                source: self.size.source,
                held: share.held() - parallel,
                details: Some(PoolDetails { learned: root.reserve.learned(), ..PoolDetails::default() }),
                connections: root.connections(),
                ..PoolReport::default()
            }
        });
        (reports, !self.reports.is_idle())
    }

    /// Takes the news from a service's striped counters. The mean latency stands for the calls without a worker.
    pub(crate) fn observe(&mut self, now: Instant, entry: &ServiceEntry, news: Sums) {
        let Some(&service) = self.by_name.get(entry.path()) else { return };
        self.reports.record_call(service);
        self.recount(service);
        let mean = news.fast_nanos.saturating_add(news.slow_nanos).checked_div(news.fast + news.slow);
        if let Some(nanos) = mean.filter(|_| !self.needs_worker(service)) {
            self.record_end(now, service, None, Ending::Answer, Duration::from_nanos(nanos));
        }
        self.settle(now);
    }

    /// Adds a call. Unless it is allowed at once, the receiver gets its decision. Returns `None` for a service that
    /// has an invalid name or no room in the table.
    pub(super) fn enter(
        &mut self,
        now: Instant,
        entry: &Arc<ServiceEntry>,
        outer: Option<WorkerId>,
        request: Option<RequestId>,
    ) -> Option<(WorkerId, Option<oneshot::Receiver<Decision>>)> {
        let (id, service) = self.add_call(now, entry, outer, request)?;
        if self.admit(now, service, self.usage_beside_queued(service, request, false), false) == Admission::Allow {
            self.update(id, |call| call.stage = Stage::Admitted);
            if self.waiting > 0 {
                self.decide_rest_of_request(now, service, id);
                self.decide_waiting(now);
            }
            return Some((id, None));
        }
        let (sender, receiver) = oneshot::channel();
        self.shares[service].waiting.insert(id, sender);
        self.scopes.count(request, self.place(service), State::Waiting, 1);
        self.roots[self.shares[service].root].waiting += 1;
        self.waiting += 1;
        self.queued.insert(service);
        self.decide_waiting(now);
        Some((id, Some(receiver)))
    }

    /// Decides the waiting calls. If this one still waits, returns when to do that again: by its deadline.
    pub(super) fn poll(&mut self, now: Instant, id: WorkerId, deadline: Option<Instant>) -> Option<Instant> {
        self.settle(now);
        let service = self.calls[&id].service;
        if deadline.is_some_and(|deadline| now >= deadline) {
            self.reject_waiting(service, id);
        }
        let until = self.origin + self.shares[service].wait_until;
        self.shares[service].waiting.contains_key(&id).then(|| deadline.map_or(until, |deadline| deadline.min(until)))
    }

    pub(super) fn record_sent(&mut self, now: Instant, id: WorkerId, stage: Stage) {
        self.update(id, |call| call.stage = stage);
        let (now, (reserve, endpoint)) = (now - self.origin, self.rule(self.calls[&id].service));
        reserve.record_sent(endpoint, now);
    }

    pub(super) fn set_resting(&mut self, now: Instant, id: WorkerId, is_resting: bool) {
        self.update(id, |call| call.is_resting = is_resting);
        self.reports.record_call(self.calls[&id].service);
        self.settle(now);
    }

    /// Removes a call, with its ending and duration unless it says nothing about the service.
    pub(super) fn leave(&mut self, now: Instant, id: WorkerId, end: Option<(Ending, Duration)>) {
        self.update(id, |call| call.stage = Stage::Outside);
        let Some(&Call { service, request, outer, .. }) = self.calls.get(&id) else { return };
        self.dequeue(service, id);
        self.calls.remove(&id);
        if let Some((ending, took)) = end {
            self.record_end(now, service, request, ending, took);
        }
        if let Some(outer) = outer {
            self.update(outer, |call| call.inner_calls -= 1);
        }
        self.settle(now);
    }

    fn add_call(
        &mut self,
        now: Instant,
        entry: &Arc<ServiceEntry>,
        outer: Option<WorkerId>,
        request: Option<RequestId>,
    ) -> Option<(WorkerId, usize)> {
        let service = self.index_of(entry)?;
        let id = self.next_id;
        self.next_id += 1;
        self.reports.record_call(service);
        self.calls.insert(
            id,
            Call {
                service,
                request,
                stage: Stage::Outside,
                is_resting: false,
                is_in_held_slot: false,
                outer,
                inner_calls: 0,
            },
        );
        self.settle(now);
        if let Some(outer) = outer {
            self.update(outer, |call| call.inner_calls += 1);
        }
        Some((id, service))
    }

    fn index_of(&mut self, entry: &Arc<ServiceEntry>) -> Option<usize> {
        self.by_name.get(entry.path()).copied().or_else(|| self.add_service(entry))
    }

    fn add_service(&mut self, entry: &Arc<ServiceEntry>) -> Option<usize> {
        if !entry.is_listed() || crate::name::fault(entry.path()).is_some() {
            return None;
        }
        self.by_name.insert(entry.path().into(), self.shares.len());
        let root = *self.root_by_name.entry(service_of(entry.path()).into()).or_insert(self.roots.len());
        self.roots.resize_with(self.root_by_name.len(), Root::default);
        self.shares.push(Share {
            entry: Arc::clone(entry),
            root,
            endpoint: Endpoint::default(),
            pooled: PooledName::default(),
            limits: None,
            counts: Counts::default(),
            striped: 0,
            waiting: BTreeMap::new(),
            wait_until: Duration::ZERO,
        });
        let service = self.shares.len() - 1;
        entry.set_needs_worker(self.needs_worker(service));
        Some(service)
    }

    fn connections(&self, service: usize) -> Option<u32> {
        self.roots[self.shares[service].root].connections()
    }

    fn needs_worker(&self, service: usize) -> bool {
        self.is_exact || self.connections(service).is_some()
    }

    fn publish_needs(&self) {
        for (service, share) in self.shares.iter().enumerate() {
            share.entry.set_needs_worker(self.needs_worker(service));
        }
    }

    /// Changes a call and the counts with it, unless it has ended.
    fn update(&mut self, id: WorkerId, change: impl FnOnce(&mut Call)) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let before = call.counts();
        change(call);
        let (after, counts) = (call.counts(), &mut self.shares[call.service].counts);
        counts.held = counts.held + after.held - before.held;
        counts.sent = counts.sent + after.sent - before.sent;
        counts.by_page = counts.by_page + after.by_page - before.by_page;
        let Call { service, request, .. } = *call;
        self.scopes.count(request, self.place(service), State::InFlight, after.held as i32 - before.held as i32);
        self.change_held(service, before.held, after.held);
    }

    /// Counts a service's calls without a worker.
    fn recount(&mut self, service: usize) {
        let has_only_workers = self.size.is_small() || self.connections(service).is_some();
        let share = &mut self.shares[service];
        let by_page = if has_only_workers { 0 } else { share.entry.in_flight() };
        let striped = by_page.saturating_sub(share.counts.by_page);
        let before = std::mem::replace(&mut share.striped, striped);
        self.change_held(service, before, striped);
        self.striped.extend((striped > 0).then_some(service));
    }

    fn change_held(&mut self, service: usize, before: u32, after: u32) {
        for held in [&mut self.total, &mut self.roots[self.shares[service].root].held] {
            *held = *held + after - before;
        }
    }

    fn rule(&mut self, service: usize) -> (&mut Reserve, &mut Endpoint) {
        let share = &mut self.shares[service];
        (&mut self.roots[share.root].reserve, &mut share.endpoint)
    }

    fn held_workers(&self) -> u32 {
        self.total - self.scopes.parallel_calls(Level::Pool)
    }

    fn place(&self, service: usize) -> Place {
        Place { service: self.shares[service].root, name: service }
    }

    fn usage(&self, service: usize, request: Option<RequestId>, is_waiting: bool) -> Usage {
        let (share, root) = (&self.shares[service], &self.roots[self.shares[service].root]);
        let is_counted = u32::from(is_waiting && request.is_none());
        let [waiting, own_waiting] = [self.waiting, root.waiting].map(|calls| calls - is_counted);
        let (workers, total, own, endpoint) = (self.size.workers, self.total, root.held, share.held());
        let has_pool = root.connections().is_some();
        let calls = Usage { workers, total, own, endpoint, waiting, own_waiting, has_pool, ..Usage::default() };
        self.scopes.by_request(calls, request, self.place(service))
    }

    /// Applies the rule in the service's mode.
    fn admit(&mut self, now: Instant, service: usize, usage: Usage, is_job: bool) -> Admission {
        if self.is_off {
            return Admission::Allow;
        }
        let is_wanted =
            self.size.source == SizeSource::Option || self.has_local_breaker || self.connections(service).is_some();
        let unstated = if is_wanted { ReserveMode::Enforce } else { ReserveMode::Off };
        let mode = self.shares[service].limits.as_ref().map_or(unstated, |limits| limits.mode);
        let role = if is_job || self.size.source != SizeSource::Option { Role::Job } else { Role::Unknown };
        let now = now - self.origin;
        let held =
            Connections { own: self.roots[self.shares[service].root].held, endpoint: self.shares[service].held() };
        let Share { root, endpoint, pooled, .. } = &mut self.shares[service];
        let Root { reserve, pool, .. } = &mut self.roots[*root];
        if let Some(until) = reserve.awaits_agent(now, usage) {
            return Admission::WaitUntil(until);
        }
        let mut decide = || match pool.admit(pooled, now, held, usage, reserve) {
            Admission::Allow => reserve.admit(endpoint, now, usage, role),
            refusal => refusal,
        };
        match mode {
            ReserveMode::Enforce => return decide(),
            ReserveMode::Shadow if decide() == Admission::Reject => {
                self.reports.record_rejection(service, |of| &mut of.would_reject);
            }
            ReserveMode::Shadow | ReserveMode::Off => {}
        }
        Admission::Allow
    }

    fn record_end(&mut self, now: Instant, service: usize, request: Option<RequestId>, ending: Ending, took: Duration) {
        let (usage, now) = (self.usage(service, request, false), now - self.origin);
        let Share { root, endpoint, pooled, .. } = &mut self.shares[service];
        let Root { reserve, pool, .. } = &mut self.roots[*root];
        reserve.record_end(endpoint, now, usage, ending, took);
        if ending == Ending::Answer {
            pool.record_answer(pooled, now, took, reserve);
        }
    }

    /// Updates all that follows from the counts.
    fn settle(&mut self, now: Instant) {
        // Without an agent, the background task does not read the counters.
        if !self.striped.is_empty() && now >= self.recount_at {
            self.recount_at = now + RECOUNT_INTERVAL;
            std::mem::take(&mut self.striped).into_iter().for_each(|service| self.recount(service));
        }
        if !self.queued.is_empty() {
            self.decide_waiting(now);
        }
        let busy_from = self.size.workers / if self.is_exact { 4 } else { 2 };
        let is_exact = self.size.is_small() || self.size.workers > 1 && self.total >= busy_from;
        if std::mem::replace(&mut self.is_exact, is_exact) != is_exact {
            self.publish_needs();
        }
    }

    fn full_reason(&self, service: usize) -> Reason {
        let share = &self.shares[service];
        let held = match self.connections(service).filter(|_| share.pooled.is_beyond_share()) {
            Some(size) => format!("{} of {size} connections", share.held().min(size)),
            None => format!("{} of {} workers", self.held_workers(), self.size.workers),
        };
        let text = format!("slow calls hold {held}, and the rest are reserved");
        Reason { code: "pool_full".to_owned(), text }
    }
}

/// As often as the background task reads the striped counters under load.
const RECOUNT_INTERVAL: Duration = Duration::from_millis(5);
