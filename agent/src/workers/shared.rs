//! Routes the calls of each process to the pool that it shares with others.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use breaker_client::reserve::Admission;
use breaker_client::wire::workers::{Learned, WorkerNote};

use super::memory::SERVICES_MAX;
use super::pool::{Shape, SharedPool, Waiting};
use super::requests::{HeldCall, RequestId};
use crate::core::outcome::Outcome;
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

#[derive(Debug, Default)]
pub(crate) struct SharedPools {
    pools: BTreeMap<Group, SharedPool>,
    processes: BTreeMap<ConnectionId, Process>,
    /// The number of names in all pools.
    len: usize,
}

/// One user cannot fill the pool of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Group {
    pub(crate) uid: Option<u32>,
    pub(crate) number: u64,
}

/// A process of a shared pool.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    pub(crate) group: Group,
    pub(super) connection: ConnectionId,
    pub(super) shape: Shape,
}

/// What has become of a call that the pool allowed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fate {
    Permit(u64),
    /// It asks again after this time.
    Wait(Duration),
    Rejected,
}

#[derive(Debug, Default)]
struct Process {
    /// The request and depth of its next call. Without a note, each call is a request of its own.
    noted: Option<(u64, u32)>,
    sent: u64,
    /// The counted calls, by their permits.
    calls: BTreeMap<u64, (Member, RequestId)>,
    /// By name, the requests that stand for its calls without a permit, the oldest first.
    local: BTreeMap<String, VecDeque<(Group, RequestId)>>,
    local_begun: u64,
}

impl SharedPools {
    /// Adds a name to a pool, unless the table is full. Returns what the pool knows of its service.
    pub(super) fn report(&mut self, now: MonoTime, member: Member, name: &str, known: Learned) -> Learned {
        let is_new = !self.pools.get(&member.group).is_some_and(|pool| pool.knows(name));
        if is_new && self.len >= SERVICES_MAX {
            return known;
        }
        self.len += usize::from(is_new);
        self.pools.entry(member.group).or_default().report(now, member.shape.kind, name, known)
    }

    pub(crate) fn note(&mut self, connection: ConnectionId, note: WorkerNote) {
        let process = self.processes.entry(connection).or_default();
        match note {
            WorkerNote::Calls { request, depth } => process.noted = Some((request, depth)),
            WorkerNote::Ended { request } => {
                for (_, (member, request)) in process.calls.extract_if(.., |_, (_, of)| of.1 == request) {
                    self.pools.entry(member.group).and_modify(|pool| pool.requests.update(request, Vec::clear));
                }
            }
        }
    }

    /// Sets the workers that a process holds with calls that it has allowed by itself. The line protocol has no such
    /// calls, so only a process that sends notes can have them.
    pub(crate) fn set_local(&mut self, now: MonoTime, member: Member, name: &str, held: u32) {
        let Some(process) = self.processes.get_mut(&member.connection).filter(|of| of.noted.is_some()) else { return };
        let mut requests = process.local.remove(name).unwrap_or_default();
        let held = (held as usize).min(LOCAL_MAX - process.local.values().map(VecDeque::len).sum::<usize>());
        for (group, request) in requests.drain(..requests.len().saturating_sub(held)) {
            self.pools.entry(group).and_modify(|pool| pool.requests.update(request, Vec::clear));
        }
        if let Some(pool) = self.pools.get_mut(&member.group) {
            while requests.len() < held {
                // A process numbers its own requests upwards.
                let request = (member.connection, u64::MAX - process.local_begun);
                process.local_begun += 1;
                pool.begin(request, HeldCall { permit: None, name: name.to_owned(), depth: 0, began: now });
                requests.push_back((member.group, request));
            }
        }
        if !requests.is_empty() {
            process.local.insert(name.to_owned(), requests);
        }
    }

    /// Whether the next call of a process is one that holds no worker.
    pub(super) fn is_background(&self, connection: ConnectionId) -> bool {
        self.next_call(connection).0.1 == 0
    }

    /// Returns `None` if the call is not counted.
    pub(crate) fn admit(&mut self, now: MonoTime, member: Member, name: &str, waiting: Waiting) -> Option<Admission> {
        let (request, _) = self.next_call(member.connection);
        self.pools.get_mut(&member.group).filter(|_| request.1 != 0)?.admit(now, member.shape, request, name, waiting)
    }

    pub(crate) fn settle(&mut self, now: MonoTime, member: Member, name: &str, fate: Fate) {
        let (request, depth) = self.next_call(member.connection);
        let Some(pool) = self.pools.get_mut(&member.group) else { return };
        let call = |permit| HeldCall { permit, name: name.to_owned(), depth, began: now };
        pool.end_wait(request, name);
        match fate {
            Fate::Permit(permit) => {
                pool.begin(request, call(Some(permit)));
                let process = self.processes.entry(member.connection).or_default();
                process.calls.insert(permit, (member, request));
                process.sent += 1;
            }
            Fate::Wait(pause) => pool.begin_wait(request, call(None), pause),
            Fate::Rejected => {}
        }
    }

    /// Frees the worker of a permit, even if its lease has expired.
    pub(crate) fn end(&mut self, now: MonoTime, connection: ConnectionId, permit: u64, outcome: Outcome) {
        if let Some((member, request)) = self.processes.get_mut(&connection).and_then(|of| of.calls.remove(&permit))
            && let Some(pool) = self.pools.get_mut(&member.group)
        {
            pool.end(now, member.shape.workers, request, permit, outcome);
        }
    }

    pub(super) fn held(&self, group: Group, name: &str) -> u32 {
        self.pools.get(&group).map_or(0, |pool| pool.requests.held(name))
    }

    /// A server kills a worker whose request takes too long.
    pub(super) fn disconnect(&mut self, now: MonoTime, connection: ConnectionId) {
        while let Some(&permit) = self.processes.get(&connection).and_then(|of| of.calls.keys().next()) {
            self.end(now, connection, permit, Outcome::Abandoned);
        }
        for (group, request) in self.processes.remove(&connection).unwrap_or_default().local.into_values().flatten() {
            self.pools.entry(group).and_modify(|pool| pool.requests.update(request, Vec::clear));
        }
    }

    pub(super) fn sweep(&mut self, now: MonoTime) {
        self.len = 0;
        self.pools.retain(|_, pool| {
            let names = pool.sweep(now);
            self.len += names;
            names > 0
        });
    }

    fn next_call(&self, connection: ConnectionId) -> (RequestId, u32) {
        let (request, depth) =
            self.processes.get(&connection).map_or((1, 0), |of| of.noted.unwrap_or((of.sent + 1, 0)));
        ((connection, request), depth)
    }
}

/// The most workers that are counted for one process's calls without a permit.
const LOCAL_MAX: usize = 1_024;
