//! Counts the calls that wait for a permit. They hold workers, but must not keep each other from getting one.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Ledger, Root, Stage, WorkerId};
use crate::fast_path::entry::ServiceEntry;
use crate::request::RequestId;
use crate::reserve::{Admission, Usage};
use crate::wire::Reason;
use crate::wire::waiting::WAITING_MAX;
use crate::wire::workers::SizeSource;

/// A call that does its own waiting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub(crate) is_job: bool,
    pub(crate) is_queued: bool,
}

#[derive(Debug)]
pub(crate) struct NoRoom {
    pub(crate) reason: Reason,
    /// Whether an ordinary call would be rejected, instead of waiting.
    pub(crate) is_hang: bool,
}

impl Ledger {
    /// Adds a call if there is room now. Returns `None` if the pool does not track the service.
    pub(in crate::pool) fn try_enter(
        &mut self,
        now: Instant,
        entry: &Arc<ServiceEntry>,
        outer: Option<WorkerId>,
        request: Option<RequestId>,
        Attempt { is_job, is_queued }: Attempt,
    ) -> Result<Option<WorkerId>, NoRoom> {
        let Some((id, service)) = self.add_call(now, entry, outer, request) else { return Ok(None) };
        let mut usage = self.usage(service, request, false);
        usage.waiting += self.queued_calls - u32::from(is_queued);
        usage.own_waiting += self.roots[self.shares[service].root].queued_calls - u32::from(is_queued);
        let admission = self.admit(now, service, usage, is_job);
        if admission != Admission::Allow {
            self.leave(now, id, None);
            return Err(NoRoom { reason: self.full_reason(service), is_hang: admission == Admission::Reject });
        }
        self.update(id, |call| call.stage = Stage::Admitted);
        Ok(Some(id))
    }

    /// Returns whether the service's calls wait for a worker, or hold all connections of its own pool.
    pub(crate) fn is_congested(&mut self, entry: &ServiceEntry) -> bool {
        self.root_of(entry)
            .is_some_and(|root| root.waiting > 0 || root.connections().is_some_and(|size| root.held >= size))
    }

    /// Returns whether another call may wait.
    pub(crate) fn add_queued(&mut self, entry: &ServiceEntry) -> bool {
        if self.queued_calls >= WAITING_MAX {
            return false;
        }
        self.queued_calls += 1;
        if let Some(root) = self.root_of(entry) {
            root.queued_calls += 1;
        }
        let (workers, is_stated) = (self.size.workers, self.size.source == SizeSource::Option);
        if is_stated
            && self.held_workers() + self.queued_calls > workers * 3 / 4
            && !std::mem::replace(&mut self.has_warned, true)
        {
            tracing::warn!(
                workers,
                "waiting calls hold reserved workers; if this process serves requests, shorten `wait`"
            );
        }
        true
    }

    pub(crate) fn remove_queued(&mut self, entry: &ServiceEntry) {
        self.queued_calls -= 1;
        if let Some(root) = self.root_of(entry) {
            root.queued_calls -= 1;
        }
    }

    /// Counts a call whose wait has ended without a worker.
    pub(crate) fn count_rejection(&mut self, entry: &ServiceEntry) {
        if let Some(&service) = self.by_name.get(entry.path()) {
            self.reports.record_rejection(service, |of| &mut of.rejected);
        }
    }

    /// The time within which the service usually answers.
    pub(crate) fn slow(&mut self, entry: &ServiceEntry) -> Duration {
        self.root_of(entry).map_or(Duration::ZERO, |root| root.reserve.slow())
    }

    pub(super) fn usage_beside_queued(&self, service: usize, request: Option<RequestId>, is_waiting: bool) -> Usage {
        let usage = self.usage(service, request, is_waiting);
        Usage { total: usage.total + self.queued_calls, ..usage }
    }

    fn root_of(&mut self, entry: &ServiceEntry) -> Option<&mut Root> {
        self.by_name.get(entry.path()).map(|service| &mut self.roots[self.shares[*service].root])
    }
}
