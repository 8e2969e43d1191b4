//! Applies the libraries' rule to the calls of one worker pool, whether they are batched or have a permit.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use breaker_client::reserve::scopes::{Place, Scopes, State};
use breaker_client::reserve::{Admission, Ending, Endpoint, Reserve, Role, Usage, service_of};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::CallResult;
use super::batches::Batches;
use crate::world::scopes;

pub(super) struct Reserves<'a> {
    workers: u32,
    link: &'a Batches,
    start: Instant,
    ledger: Mutex<Ledger>,
    changed: Notify,
}

#[derive(Default)]
struct Ledger {
    services: BTreeMap<String, ServiceUse>,
    scopes: Scopes,
    /// The numbers of services and names.
    numbers: BTreeMap<String, usize>,
}

#[derive(Default)]
struct ServiceUse {
    reserve: Reserve,
    names: BTreeMap<String, NameUse>,
}

#[derive(Default)]
struct NameUse {
    endpoint: Endpoint,
    held: u32,
    waiting: u32,
}

impl Ledger {
    fn place(&mut self, name: &str) -> Place {
        let [service, name] = [service_of(name), name].map(|text| {
            let next = self.numbers.len();
            *self.numbers.entry(text.to_owned()).or_insert(next)
        });
        Place { service, name }
    }
}

impl<'a> Reserves<'a> {
    pub(super) fn new(workers: u32, link: &'a Batches) -> Self {
        Self { workers, link, start: Instant::now(), ledger: Mutex::default(), changed: Notify::new() }
    }

    /// Takes a worker for a call. Returns whether there was room.
    pub(super) async fn take(&self, service: &str) -> bool {
        // An arrival may show the waiting calls that they are a crowd.
        self.changed.notify_waiters();
        let mut has_waited = false;
        loop {
            let admission = self.admit(service);
            self.report(service, admission == Admission::Reject);
            if has_waited && admission == Admission::Allow && scopes::current().is_some() {
                // The other calls of its request may follow.
                self.changed.notify_waiters();
            }
            let Admission::WaitUntil(until) = admission else { return admission == Admission::Allow };
            self.count(service, State::Waiting, 1);
            timeout_at(self.start + until, self.changed.notified()).await.ok();
            self.count(service, State::Waiting, -1);
            has_waited = true;
        }
    }

    /// Takes a worker only if that needs no wait. A refusal is not counted.
    pub(super) fn try_take(&self, service: &str) -> bool {
        let admission = self.admit(service);
        self.report(service, false);
        admission == Admission::Allow
    }

    fn admit(&self, service: &str) -> Admission {
        let admission = self.update(service, |reserve, of, usage| {
            reserve.admit(&mut of.endpoint, self.start.elapsed(), usage, Role::Unknown)
        });
        let admission = if self.link.is_reserve_enforced(service) { admission } else { Admission::Allow };
        self.count(service, State::InFlight, (admission == Admission::Allow).into());
        admission
    }

    pub(super) fn record_sent(&self, service: &str) {
        self.update(service, |reserve, of, _| reserve.record_sent(&mut of.endpoint, self.start.elapsed()));
    }

    pub(super) fn release(&self, service: &str, result: CallResult, began: Instant) {
        let ending = match result {
            CallResult::Rejected | CallResult::Quiet { .. } => None,
            CallResult::Well | CallResult::NotFound => Some(Ending::Answer),
            _ => Some(Ending::Error),
        };
        self.count(service, State::InFlight, -1);
        self.update(service, |reserve, of, usage| {
            if let Some(ending) = ending {
                reserve.record_end(&mut of.endpoint, self.start.elapsed(), usage, ending, began.elapsed());
            }
        });
        self.report(service, false);
        self.changed.notify_waiters();
    }

    fn report(&self, name: &str, is_rejected: bool) {
        let held = self.update(name, |_, _, usage| usage.endpoint + u32::from(usage.has_call));
        self.link.record_pool(name, self.workers, held, is_rejected);
    }

    /// Adds or removes a call of the running request.
    fn count(&self, name: &str, state: State, change: i32) {
        let mut ledger = self.lock();
        let place = ledger.place(name);
        ledger.scopes.count(scopes::current(), place, state, change);
        let names = &mut ledger.services.entry(service_of(name).to_owned()).or_default().names;
        let of = names.entry(name.to_owned()).or_default();
        let calls = if state == State::InFlight { &mut of.held } else { &mut of.waiting };
        *calls = calls.saturating_add_signed(change);
    }

    fn update<T>(&self, name: &str, change: impl FnOnce(&mut Reserve, &mut NameUse, Usage) -> T) -> T {
        let ledger = &mut *self.lock();
        let place = ledger.place(name);
        let add = |(held, waiting), of: &NameUse| (held + of.held, waiting + of.waiting);
        let (total, waiting) = ledger.services.values().flat_map(|of| of.names.values()).fold((0, 0), add);
        let ServiceUse { reserve, names } = ledger.services.entry(service_of(name).to_owned()).or_default();
        let (own, own_waiting) = names.values().fold((0, 0), add);
        let of = names.entry(name.to_owned()).or_default();
        let (workers, endpoint) = (self.workers, of.held);
        let calls = Usage { workers, total, own, endpoint, waiting, own_waiting, ..Usage::default() };
        change(reserve, of, ledger.scopes.by_request(calls, scopes::current(), place))
    }

    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
