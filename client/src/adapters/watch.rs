//! Keeps an open stream or an unread body from holding the permit of a recovering service.
//!
//! After a second, the outcome so far is reported: a success if the service has responded, and otherwise nothing. A task
//! does that, because the application may never poll the body. Once a caller has waited in vain for a stream or a body,
//! the service's next calls keep their permits, so that a hanging service does not look healthy.
//!
//! All libraries follow this rule. A success has the time to its response as its latency. A known stream without a
//! response is reported as cancelled, and any other call without one keeps its permit. A wait is in vain if it times
//! out or is abandoned after a second or more. Nothing is then reported early for 25 s, or until a call with a permit
//! succeeds or any call fails in another way.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use crate::call::permit::{Delegate, HeldPermit, Permit};
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::streams::StreamKey;
use crate::wire::{CallReport, Outcome};

/// The timer of an early report. Dropping it stops the timer.
#[derive(Debug)]
pub(crate) struct Watch(AbortHandle);

/// A request for a stream that has no response yet. Dropping it abandons the request.
#[derive(Debug)]
pub(crate) struct ExpectedStream {
    entry: Arc<ServiceEntry>,
    key: StreamKey,
    since: Instant,
    outcome: Outcome,
    _watch: Option<Watch>,
}

/// A permit that either its call or the timer reports.
#[derive(Clone, Debug, Default)]
struct WatchedPermit(Arc<Mutex<Option<Permit<'static>>>>);

/// Starts the timer if the service is recovering. Returns the permit for the rest of the call.
pub(crate) fn watch(held: HeldPermit, so_far: Outcome) -> (HeldPermit, Option<Watch>) {
    if !held.is_recovering() {
        return (held, None);
    }
    let (Some(client), Ok(runtime)) = (held.entry().client(), Handle::try_current()) else { return (held, None) };
    let (entry, call, watched) = (Arc::clone(held.entry()), held.so_far(so_far), WatchedPermit::default());
    let permit = held.into_permit(&client).wrapped(&client, |permit| {
        watched.replace(Some(permit));
        Box::new(watched.clone())
    });
    let timer = runtime.spawn(async move {
        sleep(STREAM_WAIT).await;
        if !entry.streams_hang() {
            Box::new(watched).release(call);
        }
    });
    (permit.into(), Some(Watch(timer.abort_handle())))
}

/// Remembers if a wait for a stream or a body has ended as it would with a hanging service.
pub(crate) fn note_hang(entry: &ServiceEntry, outcome: Outcome, waited: Duration) {
    if matches!(outcome, Outcome::Timeout | Outcome::Abandoned)
        && waited >= STREAM_WAIT
        && !crate::cancel::is_cancelling()
    {
        entry.set_streams_hang(true);
    }
}

impl ExpectedStream {
    /// Watches a request if it is for a stream. It counts as in flight only if such streams respond promptly.
    #[inline]
    pub(crate) fn begin(held: HeldPermit, stream: Option<StreamKey>) -> (HeldPermit, Option<Box<Self>>) {
        let Some(key) = stream else { return (held, None) };
        let Some(client) = held.entry().client() else { return (held, None) };
        let mut permit = held.into_permit(&client);
        permit.set_resting(!permit.entry().streams().is_prompt(key));
        let (held, timer) = watch(permit.into(), Outcome::Cancelled);
        let entry = Arc::clone(held.entry());
        (held, Some(Box::new(Self { entry, key, since: Instant::now(), outcome: Outcome::Abandoned, _watch: timer })))
    }

    /// Ends the wait with a response or an error.
    pub(crate) fn end(mut self, outcome: Outcome) {
        if outcome == Outcome::Success {
            self.entry.streams().note_response(self.key, self.since.elapsed());
        }
        self.outcome = outcome;
    }
}

impl Drop for ExpectedStream {
    fn drop(&mut self) {
        note_hang(&self.entry, self.outcome, self.since.elapsed());
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl WatchedPermit {
    fn replace(&self, permit: Option<Permit<'static>>) -> Option<Permit<'static>> {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), permit)
    }
}

impl Delegate for WatchedPermit {
    fn report(self: Box<Self>, call: CallReport) {
        if let Some(permit) = self.replace(None) {
            permit.deliver(call);
        }
    }

    fn release(self: Box<Self>, call: CallReport) {
        if let Some(permit) = self.replace(None) {
            permit.release(call);
        }
    }

    fn set_resting(&mut self, is_resting: bool) {
        self.with_permit(&mut |permit| permit.set_resting(is_resting));
    }

    fn with_permit(&mut self, visit: &mut dyn FnMut(&mut Permit<'static>)) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter_mut().for_each(visit);
    }
}

/// How long an open stream or body may hold the permit of a recovering service.
const STREAM_WAIT: Duration = Duration::from_secs(1);
