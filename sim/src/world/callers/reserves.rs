//! Applies the libraries' rule to the calls of one worker pool, whether they are batched or have a permit.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use breaker_client::reserve::{Admission, Ending, Reserve, Usage};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::CallResult;
use super::batches::Batches;

pub(super) struct Reserves<'a> {
    workers: u32,
    link: &'a Batches,
    start: Instant,
    services: Mutex<BTreeMap<String, ServiceUse>>,
    freed: Notify,
}

#[derive(Default)]
struct ServiceUse {
    reserve: Reserve,
    held: u32,
    waiting: u32,
    /// How often all waiting calls were released as a fan-out.
    releases: u64,
}

impl<'a> Reserves<'a> {
    pub(super) fn new(workers: u32, link: &'a Batches) -> Self {
        Self { workers, link, start: Instant::now(), services: Mutex::default(), freed: Notify::new() }
    }

    /// Takes a worker for a call. Returns whether there was room.
    pub(super) async fn take(&self, service: &str) -> bool {
        let releases = self.update(service, |of, _| of.releases);
        loop {
            let is_enforced = self.link.is_reserve_enforced(service);
            let admission = self.update(service, |of, usage| {
                let admission = of.reserve.admit(self.start.elapsed(), usage);
                let admission = if is_enforced && of.releases == releases { admission } else { Admission::Allow };
                of.held += u32::from(admission == Admission::Allow);
                self.link.record_pool(service, self.workers, of.held, admission == Admission::Reject);
                admission
            });
            let Admission::WaitUntil(until) = admission else { return admission == Admission::Allow };
            self.update(service, |of, _| of.waiting += 1);
            timeout_at(self.start + until, self.freed.notified()).await.ok();
            self.update(service, |of, _| of.waiting -= 1);
        }
    }

    pub(super) fn record_sent(&self, service: &str) {
        self.update(service, |of, _| of.reserve.record_sent(self.start.elapsed()));
    }

    pub(super) fn release(&self, service: &str, result: CallResult, began: Instant) {
        let ending = match result {
            CallResult::Refused | CallResult::Quiet { .. } => None,
            CallResult::Well => Some(Ending::Answer),
            _ => Some(Ending::Error),
        };
        self.update(service, |of, _| of.held -= 1);
        self.update(service, |of, usage| {
            let is_in_time = ending
                .is_some_and(|ending| of.reserve.record_end(self.start.elapsed(), usage, ending, began.elapsed()));
            of.releases += u64::from(is_in_time && usage.total + of.waiting >= self.workers);
            self.link.record_pool(service, self.workers, of.held, false);
        });
        self.freed.notify_waiters();
    }

    fn update<T>(&self, service: &str, change: impl FnOnce(&mut ServiceUse, Usage) -> T) -> T {
        let mut services: MutexGuard<'_, _> = self.services.lock().unwrap_or_else(PoisonError::into_inner);
        let total = services.values().map(|of| of.held).sum();
        let of = services.entry(service.to_owned()).or_default();
        change(of, Usage { workers: self.workers, total, own: of.held })
    }
}
