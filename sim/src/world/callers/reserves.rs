//! Applies the libraries' rule to the calls of one worker pool, whether they are batched or have a permit.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use breaker_client::reserve::{Admission, Ending, Endpoint, Reserve, Usage, service_of};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::CallResult;
use super::batches::Batches;

pub(super) struct Reserves<'a> {
    workers: u32,
    link: &'a Batches,
    start: Instant,
    services: Mutex<BTreeMap<String, ServiceUse>>,
    changed: Notify,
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

impl<'a> Reserves<'a> {
    pub(super) fn new(workers: u32, link: &'a Batches) -> Self {
        Self { workers, link, start: Instant::now(), services: Mutex::default(), changed: Notify::new() }
    }

    /// Takes a worker for a call. Returns whether there was room.
    pub(super) async fn take(&self, service: &str) -> bool {
        // An arrival may show the waiting calls that they are a fan-out.
        self.changed.notify_waiters();
        loop {
            let is_enforced = self.link.is_reserve_enforced(service);
            let admission = self.update(service, |reserve, of, usage| {
                let admission = reserve.admit(&mut of.endpoint, self.start.elapsed(), usage);
                let admission = if is_enforced { admission } else { Admission::Allow };
                of.held += u32::from(admission == Admission::Allow);
                self.link.record_pool(service, self.workers, of.held, admission == Admission::Reject);
                admission
            });
            let Admission::WaitUntil(until) = admission else { return admission == Admission::Allow };
            self.update(service, |_, of, _| of.waiting += 1);
            timeout_at(self.start + until, self.changed.notified()).await.ok();
            self.update(service, |_, of, _| of.waiting -= 1);
        }
    }

    pub(super) fn record_sent(&self, service: &str) {
        self.update(service, |reserve, of, _| reserve.record_sent(&mut of.endpoint, self.start.elapsed()));
    }

    pub(super) fn release(&self, service: &str, result: CallResult, began: Instant) {
        let ending = match result {
            CallResult::Refused | CallResult::Quiet { .. } => None,
            CallResult::Well | CallResult::NotFound => Some(Ending::Answer),
            _ => Some(Ending::Error),
        };
        self.update(service, |_, of, _| of.held -= 1);
        self.update(service, |reserve, of, usage| {
            if let Some(ending) = ending {
                reserve.record_end(&mut of.endpoint, self.start.elapsed(), usage, ending, began.elapsed());
            }
            self.link.record_pool(service, self.workers, of.held, false);
        });
        self.changed.notify_waiters();
    }

    fn update<T>(&self, name: &str, change: impl FnOnce(&mut Reserve, &mut NameUse, Usage) -> T) -> T {
        let mut services: MutexGuard<'_, _> = self.services.lock().unwrap_or_else(PoisonError::into_inner);
        let add = |(held, waiting), of: &NameUse| (held + of.held, waiting + of.waiting);
        let (total, waiting) = services.values().flat_map(|of| of.names.values()).fold((0, 0), add);
        let ServiceUse { reserve, names } = services.entry(service_of(name).to_owned()).or_default();
        let (own, own_waiting) = names.values().fold((0, 0), add);
        let of = names.entry(name.to_owned()).or_default();
        let (workers, endpoint) = (self.workers, of.held);
        change(reserve, of, Usage { workers, total, own, endpoint, waiting, own_waiting, ..Usage::default() })
    }
}
