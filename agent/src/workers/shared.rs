//! Counts the calls of pools that span several processes, and applies the libraries' rule to them.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::reserve::{Admission, Ending, Reserve, Usage};

use crate::core::outcome::Outcome;
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

#[derive(Debug, Default)]
pub(crate) struct SharedPools {
    pools: BTreeMap<Group, SharedPool>,
    /// The calls that hold a worker, by their permits.
    calls: BTreeMap<ConnectionId, BTreeMap<u64, HeldCall>>,
    /// The number of services in all pools.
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
    pub(crate) connection: ConnectionId,
    pub(crate) workers: u32,
    pub(crate) threads: u32,
}

#[derive(Debug, Default)]
struct SharedPool {
    total: u32,
    services: BTreeMap<String, ServiceUse>,
}

#[derive(Debug, Default)]
struct ServiceUse {
    held: u32,
    reserve: Reserve,
    last_used: MonoTime,
}

#[derive(Debug)]
struct HeldCall {
    member: Member,
    service: String,
    began: MonoTime,
}

impl SharedPools {
    /// Returns `None` if the call is not counted: the workers of its process are all taken already, or the table is full.
    pub(crate) fn admit(&mut self, now: MonoTime, member: Member, service: &str) -> Option<Admission> {
        if self.calls.get(&member.connection).is_some_and(|calls| calls.len() >= member.threads as usize) {
            return None;
        }
        if self.len < SERVICES_MAX && self.get_mut(member.group, service).is_none() {
            self.pools.entry(member.group).or_default().services.insert(service.to_owned(), ServiceUse::default());
            self.len += 1;
        }
        let (total, of) = self.get_mut(member.group, service)?;
        of.last_used = now;
        Some(of.reserve.admit(clock(now), Usage { workers: member.workers, total: *total, own: of.held }))
    }

    pub(crate) fn begin(&mut self, now: MonoTime, member: Member, service: &str, permit: u64) {
        let Some((total, of)) = self.get_mut(member.group, service) else { return };
        (*total, of.held) = (*total + 1, of.held + 1);
        of.reserve.record_sent(clock(now));
        let call = HeldCall { member, service: service.to_owned(), began: now };
        self.calls.entry(member.connection).or_default().insert(permit, call);
    }

    /// Frees the worker of a permit, even if its lease has expired.
    pub(crate) fn end(&mut self, now: MonoTime, connection: ConnectionId, permit: u64, outcome: Outcome) {
        if let Some(call) = self.calls.get_mut(&connection).and_then(|calls| calls.remove(&permit)) {
            self.release(now, &call, outcome);
        }
    }

    pub(super) fn held(&self, group: Group, service: &str) -> u32 {
        self.pools.get(&group).and_then(|pool| pool.services.get(service)).map_or(0, |of| of.held)
    }

    /// A server kills a worker whose request takes too long.
    pub(super) fn disconnect(&mut self, now: MonoTime, connection: ConnectionId) {
        for call in self.calls.remove(&connection).unwrap_or_default().values() {
            self.release(now, call, Outcome::Abandoned);
        }
    }

    pub(super) fn sweep(&mut self, now: MonoTime) {
        self.pools.retain(|_, pool| {
            self.len -=
                pool.services.extract_if(.., |_, of| of.held == 0 && now.since(of.last_used) > KEPT_FOR).count();
            !pool.services.is_empty()
        });
    }

    fn release(&mut self, now: MonoTime, call: &HeldCall, outcome: Outcome) {
        let Some((total, of)) = self.get_mut(call.member.group, &call.service) else { return };
        (*total, of.held) = (*total - 1, of.held - 1);
        let ending = match outcome {
            Outcome::Cancelled => return,
            Outcome::Success | Outcome::Ignored => Ending::Answer,
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled | Outcome::Abandoned => Ending::Error,
        };
        let usage = Usage { workers: call.member.workers, total: *total, own: of.held };
        of.reserve.record_end(clock(now), usage, ending, now.since(call.began));
    }

    fn get_mut(&mut self, group: Group, service: &str) -> Option<(&mut u32, &mut ServiceUse)> {
        let SharedPool { total, services } = self.pools.get_mut(&group)?;
        Some((total, services.get_mut(service)?))
    }
}

fn clock(now: MonoTime) -> Duration {
    now.since(MonoTime::START)
}

const SERVICES_MAX: usize = 50_000;

/// What a pool has learned outlasts its processes, and a quiet night.
const KEPT_FOR: Duration = Duration::from_secs(86_400);
