//! A call to an instance, from its pick to its report.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::time::Instant;

use super::Balancer;
use super::table::{Offer, Picked, Table};
use crate::cancel::is_cancelling;
use crate::wire::{CallReport, Outcome, split_retry_after};

/// A call that is in flight to an instance until it ends or is dropped.
#[derive(Debug)]
pub struct ChosenCall(Arc<Flight>);

/// The part of it that inner guards share.
#[derive(Debug)]
pub(crate) struct Flight {
    balancer: Arc<Balancer>,
    picked: Picked,
    has_ended: AtomicBool,
    is_throttled: AtomicBool,
}

impl ChosenCall {
    pub(crate) fn new(balancer: &Arc<Balancer>, picked: Picked) -> Self {
        Self(Arc::new(Flight {
            balancer: Arc::clone(balancer),
            picked,
            has_ended: false.into(),
            is_throttled: false.into(),
        }))
    }

    /// Returns the instance's index in the list.
    #[must_use]
    pub fn index(&self) -> usize {
        self.0.picked.index
    }

    /// Reports the outcome, unless an inner guard has reported a failure. It must precede the permit's report.
    pub fn end(&self, call: &CallReport) {
        if !self.0.has_ended.load(Ordering::Relaxed) {
            self.0.record(call);
        }
    }

    /// Keeps it from becoming overdue, because it now waits for its caller.
    #[cfg(feature = "balance")]
    pub(crate) fn stop_timing(&self) {
        self.0.balancer.update(|table| table.stop_timing(&self.0.picked));
    }

    pub(crate) fn picked(&self) -> &Picked {
        &self.0.picked
    }

    /// Returns the name of the instance's own breaker, if the call needs its permit.
    pub(crate) fn guarded_path(&self, service: &str) -> Option<String> {
        let path = self.picked().is_guarded.then(|| format!("{service}/{}", self.picked().name));
        path.filter(|path| crate::name::fault(path).is_none())
    }

    pub(crate) fn share(&self) -> Arc<Flight> {
        Arc::clone(&self.0)
    }

    /// Returns whether the weights behind its pick still hold.
    pub(crate) fn is_current(&self) -> bool {
        self.0.balancer.update(|table| table.is_current(Instant::now(), &self.0.picked))
    }

    pub(crate) fn started(mut self) -> Self {
        let Flight { balancer, picked, .. } =
            Arc::get_mut(&mut self.0).expect("invariant: only a running call is shared");
        balancer.update(|table| table.start(Instant::now(), picked));
        self
    }
}

impl Drop for ChosenCall {
    fn drop(&mut self) {
        match self.0.has_ended.load(Ordering::Relaxed) {
            true => {}
            false if is_cancelling() => self.0.end_with(Table::record_loser),
            false => self.0.record(&CallReport::of(Outcome::Abandoned)),
        }
    }
}

impl Flight {
    /// Each failure of an inner guard counts, as it does for the service.
    pub(crate) fn record(&self, call: &CallReport) {
        let call = if call.is_uncounted() { &CallReport::of(Outcome::Cancelled) } else { call };
        let (now, is_first) = (Instant::now(), !self.has_ended.swap(true, Ordering::Relaxed));
        self.balancer.update(|table| table.record(now, &self.picked, call, is_first));
        let has_retry_after = call.kind.as_deref().is_some_and(|kind| split_retry_after(kind).1.is_some());
        if call.outcome == Outcome::Throttled || has_retry_after {
            self.is_throttled.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether it or an inner guard got a 429 or a `Retry-After`.
    pub(crate) fn is_throttled(&self) -> bool {
        self.is_throttled.load(Ordering::Relaxed)
    }

    /// Picks the instance for its second attempt.
    pub(crate) fn choose_other<S: AsRef<str>>(&self, offer: &Offer<'_, S>) -> Option<ChosenCall> {
        let picked = self.balancer.update(|table| table.choose_other(Instant::now(), offer, &self.picked))?;
        Some(ChosenCall::new(&self.balancer, picked))
    }

    /// Ends it, because its second attempt has succeeded.
    pub(crate) fn record_overtaken(&self) {
        self.end_with(Table::record_overtaken);
    }

    fn end_with(&self, record: fn(&mut Table, Instant, &Picked)) {
        if !self.has_ended.swap(true, Ordering::Relaxed) {
            self.balancer.update(|table| record(table, Instant::now(), &self.picked));
        }
    }
}
