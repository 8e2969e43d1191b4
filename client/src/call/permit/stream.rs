//! Lets the permit of an event stream outlast its headers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{AgentGrant, BoxedPermit, Delegate, GrantSource, Permit, PermitKind, Recipient, ending};
use crate::connection::queue::{Priority, QueuedRequest, Ticket};
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::pass::{Began, Pass};
use crate::wire::{CallReport, Outcome};

/// A call that has no permit any more, but may still be in flight or have an outcome.
#[derive(Debug)]
pub(crate) struct DetachedCall {
    entry: Arc<ServiceEntry>,
    /// The page's decision at its headers, which tells whether its outcome is late.
    pass: Option<Pass>,
    is_in_flight: bool,
}

/// An outer guard that has lent its permit to a stream.
pub(crate) trait OuterGuard: std::fmt::Debug + Send + Sync {
    /// Records that an inner guard has got an event stream. A failure of this guard then makes its name troubled.
    fn record_stream(&self, entry: &Arc<ServiceEntry>);

    fn has_ended(&self) -> bool;

    /// Reports the stream's outcome without waiting for the guard's.
    fn stop_waiting(&self);
}

impl Permit<'static> {
    /// Returns the guards that share this permit, the outermost first.
    pub(crate) fn guards(&mut self) -> Vec<Arc<dyn OuterGuard>> {
        let mut guards = Vec::new();
        self.visit(&mut |permit| {
            if let GrantSource::Asked(AgentGrant { recipient: Recipient::Guard(delegate), .. }) = &permit.grant {
                guards.extend(delegate.lender());
            }
        });
        guards
    }

    /// Gives the request scope its progress. Unlike `record_progress`, it keeps the scope for the report.
    pub(super) fn record_response(&mut self) {
        self.visit(&mut |permit| {
            if let Some(request) = &permit.request {
                request.record(&permit.entry, &CallReport::success());
            }
        });
    }

    /// Gives the request scope its progress now, instead of with the report.
    pub(super) fn record_progress(&mut self) {
        self.visit(&mut |permit| {
            if let Some(request) = permit.request.take() {
                request.record(&permit.entry, &CallReport::success());
            }
        });
    }

    /// Frees the slot of `max_concurrent`. That takes returning an agent's permit, and later reporting without it.
    pub(crate) fn free_slot(&mut self) {
        self.visit(&mut |permit| {
            if let GrantSource::Asked(asked) = &mut permit.grant
                && let Recipient::Agent(Ticket { id, connection }) = asked.recipient
            {
                let request = ending(&permit.entry, id, asked.granted_at, CallReport::of(Outcome::Cancelled));
                permit.client.enqueue(QueuedRequest::one_way(request, Some(connection), 1), Priority::Always);
                asked.recipient = Recipient::Guard(Box::new(DetachedCall::new(&permit.entry)));
            }
            if let Some(worker) = &permit.worker {
                worker.free_slot();
            }
            permit.loan = None;
        });
    }

    /// Visits the permits that this one stands for, and then this one.
    fn visit(&mut self, visit: &mut dyn FnMut(&mut BoxedPermit)) {
        let PermitKind::Boxed(boxed) = &mut self.0 else { return };
        let Some(boxed) = boxed.get_mut() else { return };
        if let GrantSource::Asked(AgentGrant { recipient: Recipient::Guard(delegate), .. }) = &mut boxed.grant {
            delegate.with_permit(&mut |permit| permit.visit(visit));
        }
        visit(boxed);
    }
}

impl DetachedCall {
    pub(crate) fn new(entry: &Arc<ServiceEntry>) -> Self {
        let pass = entry.word().map(|word| Pass { word, began: Began::UNKNOWN });
        Self { entry: Arc::clone(entry), pass, is_in_flight: false }
    }

    pub(crate) fn send(&self, call: CallReport) {
        // An invalid name would have the whole batch refused.
        if call.outcome == Outcome::Cancelled || crate::name::fault(self.entry.path()).is_some() {
            return;
        }
        self.entry.count_for_retries(&call);
        let call = match self.pass {
            Some(pass) => pass.reportable(&self.entry, call),
            None => Some(call),
        };
        if let Some(call) = call {
            self.entry.enqueue(call);
        }
    }
}

impl Delegate for DetachedCall {
    fn report(mut self: Box<Self>, call: CallReport) {
        self.set_resting(true);
        self.send(call.counted());
    }

    fn set_resting(&mut self, is_resting: bool) {
        match (std::mem::replace(&mut self.is_in_flight, !is_resting), self.is_in_flight) {
            (false, true) => self.entry.detached_in_flight.fetch_add(1, Ordering::Relaxed),
            (true, false) => self.entry.detached_in_flight.fetch_sub(1, Ordering::Relaxed),
            _ => return,
        };
    }
}
