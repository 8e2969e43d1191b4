//! What is known of one open stream, and what its events teach its name.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

use super::EARLY;
use super::deferred::DeferredCall;
use super::read::Read;
use crate::call::holder;
use crate::call::permit::{DetachedCall, HeldPermit, OuterGuard};
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::stalls::{Ending, Stage};
use crate::fast_path::strikes::StreamEnd;
use crate::wire::{CallReport, Outcome};

#[derive(Debug)]
pub(super) struct StreamState {
    entry: Arc<ServiceEntry>,
    stage: Stage,
    last_data: Instant,
    /// The read that has found no data yet.
    read: Option<Read>,
    /// `None` once the success is reported.
    deferred: Option<DeferredCall>,
    /// It reports a stall after that.
    detached: DetachedCall,
    /// The guards that share its permit, the outermost first.
    guards: Vec<Arc<dyn OuterGuard>>,
}

impl StreamState {
    pub(super) fn begin(now: Instant, mut held: HeldPermit, report: CallReport) -> Self {
        let (entry, stage) = (Arc::clone(held.entry()), Stage { began: now, first_data: None });
        let guards = if let HeldPermit::Boxed(permit) = &mut held { permit.guards() } else { Vec::new() };
        guards.iter().for_each(|guard| guard.record_stream(&entry));
        let (detached, deferred) = (DetachedCall::new(&entry), DeferredCall::begin(stage, held, report));
        Self { entry, stage, last_data: now, read: None, deferred, detached, guards }
    }

    pub(super) fn wait(&mut self, now: Instant, reader: &Waker) {
        self.read = Some(Read::new(now, reader, self.waited(now)));
        self.review_call(now, false);
    }

    pub(super) fn receive(&mut self, now: Instant) {
        self.entry.streams().stalls().record_data(now, self.stage, self.waited(now));
        self.stage.first_data.get_or_insert(now);
        (self.last_data, self.read) = (now, None);
        self.review_call(now, true);
    }

    pub(super) fn needs_reviews(&self, now: Instant) -> bool {
        self.deferred.as_ref().is_some_and(|call| call.has_time_limit(now, self.stage))
            || self.is_waiting() && self.entry.streams().stalls().can_stall(now, self.stage)
    }

    /// Applies the passing of time. Returns the reader to wake.
    pub(super) fn review(&mut self, now: Instant) -> Option<Waker> {
        let reader = self.read.as_mut().map(Read::review);
        self.review_call(now, false);
        reader
    }

    pub(super) fn end(self, now: Instant, ending: Ending) {
        let end = match ending {
            _ if now - self.stage.began >= EARLY => StreamEnd::Healthy,
            Ending::Complete => StreamEnd::Healthy,
            Ending::Broken if now - self.last_data < IDLE => StreamEnd::BrokeEarly,
            Ending::Broken | Ending::Closed | Ending::GivenUp | Ending::TimedOut => StreamEnd::Closed,
        };
        self.entry.streams().strikes().record(now, self.stage.began, end);
        let ending = match ending {
            Ending::Closed if self.read.is_some() => Ending::GivenUp,
            Ending::TimedOut if !self.is_waiting() => Ending::GivenUp,
            other => other,
        };
        let wait = self.waited(now);
        let is_stall = self.entry.streams().stalls().record_end(now, self.stage, wait, ending);
        if let Some(call) = self.deferred {
            if call.waits_for_guards() {
                limit_wait(self.guards, self.stage.began + EARLY);
            }
            call.end(self.stage, end, is_stall.then_some(wait));
        } else if is_stall && self.guards.iter().all(|guard| guard.has_ended()) {
            let call = CallReport::of(Outcome::Timeout).took(wait);
            holder::guard_ended(&self.entry, &call);
            self.detached.send(call);
        }
    }

    fn review_call(&mut self, now: Instant, has_new_data: bool) {
        if let Some(call) = self.deferred.take_if(|call| call.review(now, self.stage, self.read.as_ref(), has_new_data))
        {
            call.establish(self.stage);
        }
    }

    fn is_waiting(&self) -> bool {
        self.read.as_ref().is_some_and(Read::is_waiting)
    }

    fn waited(&self, now: Instant) -> Duration {
        self.read.as_ref().map_or(Duration::ZERO, |read| read.waited(now))
    }
}

/// Reports a probe that still waits for its guards at that time. They may enclose a long loop.
fn limit_wait(mut guards: Vec<Arc<dyn OuterGuard>>, until: Instant) {
    if let (Some(innermost), Ok(runtime)) = (guards.pop(), Handle::try_current()) {
        runtime.spawn(async move {
            sleep_until(until).await;
            if guards.iter().chain([&innermost]).any(|guard| !guard.has_ended()) {
                innermost.stop_waiting();
            }
        });
    }
}

/// After this silence, an idle timeout may have ended it.
const IDLE: Duration = Duration::from_secs(2);
