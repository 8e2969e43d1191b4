//! Applies the libraries' rule to one pool that spans several processes.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::reserve::{Admission, Ending, Endpoint, Reserve, Role, service_of};
use breaker_client::wire::workers::{Learned, PoolKind, SCOPE_BIT};

use super::last_thread::{self, OtherCall};
use super::memory::KEPT_FOR;
use super::requests::{HeldCall, RequestId, Requests};
use crate::core::outcome::Outcome;
use crate::core::time::MonoTime;

#[derive(Debug, Default)]
pub(super) struct SharedPool {
    pub(super) requests: Requests,
    services: BTreeMap<String, Reserve>,
    names: BTreeMap<String, Name>,
    /// The calls that wait, by request and name, with the time by which each must have asked again.
    without_room: BTreeMap<(RequestId, String), MonoTime>,
    unsent: BTreeMap<(RequestId, String), MonoTime>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) workers: u32,
    /// The most workers of one process.
    pub(super) threads: u32,
    pub(super) kind: PoolKind,
    /// Whether the size or the kind comes from the application's server.
    pub(super) is_detected: bool,
}

/// What matters of the calls that wait for a permit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Waiting {
    /// The workers that they hold.
    pub(crate) queued: u32,
    /// Whether the call that asks has the wait of a job.
    pub(crate) is_job: bool,
}

#[derive(Debug, Default)]
struct Name {
    endpoint: Endpoint,
    reported_at: MonoTime,
    answered_at: MonoTime,
}

impl SharedPool {
    pub(super) fn knows(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    /// Adds a name if it is new. Returns what the pool knows of its service.
    pub(super) fn report(&mut self, now: MonoTime, kind: PoolKind, name: &str, known: Learned) -> Learned {
        self.names.entry(name.to_owned()).or_default().reported_at = now;
        let reserve = self.services.entry(service_of(name).to_owned()).or_default();
        reserve.is_task_queue = kind == PoolKind::Tasks;
        reserve.adopt(known);
        reserve.learned()
    }

    /// Returns `None` if the call is not counted, because its process or request has too many.
    pub(super) fn admit(
        &mut self,
        now: MonoTime,
        shape: Shape,
        request: RequestId,
        name: &str,
        Waiting { queued, is_job }: Waiting,
    ) -> Option<Admission> {
        self.expire_waits(now);
        let in_process = self.requests.of_process(request.0).filter(|other| *other != request).count() as u32;
        if in_process >= shape.threads || self.requests.of(request).len() >= CALLS_MAX {
            return None;
        }
        if self.requests.awaits(request, name) {
            return Some(Admission::Allow);
        }
        let (key, service) = ((request, name.to_owned()), service_of(name));
        self.without_room.remove(&key);
        let mut usage = self.requests.usage(shape.workers, request, name);
        usage.total += queued.min(shape.workers.saturating_sub(usage.total + 1));
        for (_, name) in self.without_room.keys() {
            usage.waiting += 1;
            usage.own_waiting += u32::from(service_of(name) == service);
        }
        let (reserve, endpoint) = self.rule(name)?;
        let role = match shape.is_detected || request.1 & SCOPE_BIT != 0 {
            _ if is_job => Role::Job,
            true => Role::Server,
            false => Role::Unknown,
        };
        let admission = reserve.admit(endpoint, clock(now), usage, role);
        let is_last_thread = shape.kind == PoolKind::RequestsByProcess && in_process + 1 == shape.threads;
        if admission == Admission::Allow && is_last_thread && !reserve.may_fill(endpoint, clock(now), role) {
            return self.admit_last_thread(now, request, name);
        }
        let may_show_fan_out = shape.kind == PoolKind::Unknown && self.requests.of(request).is_empty();
        if matches!(admission, Admission::WaitUntil(_)) && may_show_fan_out && self.without_room.len() < WAITING_MAX {
            self.without_room.insert(key, now + ASKS_WITHIN);
        }
        Some(admission)
    }

    fn admit_last_thread(&mut self, now: MonoTime, request: RequestId, name: &str) -> Option<Admission> {
        let others = self.requests.calls_to(service_of(name)).filter(|(other, _)| *other != request);
        let others: Vec<_> = others
            .map(|(other, call)| OtherCall {
                call,
                is_in_process: other.0 == request.0,
                is_unanswered: self.names.get(&call.name).is_some_and(|of| call.began >= of.answered_at),
            })
            .collect();
        let reserve = self.services.get_mut(service_of(name))?;
        if !others.iter().any(|of| of.is_in_process) {
            return Some(Admission::Allow);
        }
        if reserve.is_rejecting(&self.names.get(name)?.endpoint, clock(now)) {
            return Some(Admission::Reject);
        }
        let since = last_thread::waits_since(now, name, &others, reserve.late()).map(clock);
        Some(match since.map(|since| since + reserve.wait(clock(now))) {
            None => Admission::Allow,
            Some(until) if clock(now) < until => Admission::WaitUntil(until),
            Some(_) => reserve.reject(clock(now)),
        })
    }

    /// Counts a call that is sent.
    pub(super) fn begin(&mut self, request: RequestId, call: HeldCall) {
        if let Some((reserve, endpoint)) = self.rule(&call.name) {
            reserve.record_sent(endpoint, clock(call.began));
        }
        self.requests.update(request, |calls| calls.push(call));
    }

    /// Counts a call that the limit on overdue calls makes wait for this long.
    pub(super) fn begin_wait(&mut self, request: RequestId, call: HeldCall, pause: Duration) {
        self.unsent.insert((request, call.name.clone()), call.began + pause + ASKS_WITHIN);
        self.requests.update(request, |calls| calls.push(call));
    }

    pub(super) fn end_wait(&mut self, request: RequestId, name: &str) {
        if !self.unsent.is_empty() && self.unsent.remove(&(request, name.to_owned())).is_some() {
            self.requests.update(request, |calls| calls.retain(|call| call.permit.is_some() || call.name != name));
        }
    }

    pub(super) fn end(&mut self, now: MonoTime, workers: u32, request: RequestId, permit: u64, outcome: Outcome) {
        let call =
            self.requests.update(request, |calls| calls.extract_if(.., |call| call.permit == Some(permit)).next());
        let Some(HeldCall { name, began, .. }) = call else { return };
        let ending = match outcome {
            Outcome::Cancelled => return,
            Outcome::Success | Outcome::Ignored => Ending::Answer,
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled | Outcome::Abandoned => Ending::Error,
        };
        let (usage, took) = (self.requests.usage(workers, request, &name), now.since(began));
        let Some((reserve, of)) = self.services.get_mut(service_of(&name)).zip(self.names.get_mut(&name)) else {
            return;
        };
        reserve.record_end(&mut of.endpoint, clock(now), usage, ending, took);
        if ending == Ending::Answer || took < reserve.late() {
            of.answered_at = now;
        }
    }

    /// Forgets the names that are no longer called. Returns how many remain.
    pub(super) fn sweep(&mut self, now: MonoTime) -> usize {
        self.expire_waits(now);
        self.names.retain(|_, of| now.since(of.reported_at) <= KEPT_FOR);
        let mut unused = std::mem::take(&mut self.services);
        self.services.extend(self.names.keys().filter_map(|name| unused.remove_entry(service_of(name))));
        self.names.len()
    }

    fn expire_waits(&mut self, now: MonoTime) {
        self.without_room.retain(|_, until| now < *until);
        let expired: Vec<_> =
            self.unsent.iter().filter(|(_, until)| **until <= now).map(|(key, _)| key.clone()).collect();
        for (request, name) in expired {
            self.end_wait(request, &name);
        }
    }

    fn rule(&mut self, name: &str) -> Option<(&mut Reserve, &mut Endpoint)> {
        self.services.get_mut(service_of(name)).zip(self.names.get_mut(name).map(|of| &mut of.endpoint))
    }
}

fn clock(now: MonoTime) -> Duration {
    now.since(MonoTime::START)
}

/// The counted calls of one request, and the waiting ones of a pool. Each call reads them all.
const CALLS_MAX: usize = 256;
const WAITING_MAX: usize = 1_024;

/// A waiting call that has not asked again this long after it should has been cancelled.
const ASKS_WITHIN: Duration = Duration::from_millis(250);
