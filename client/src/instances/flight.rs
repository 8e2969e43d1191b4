//! A call to an instance, from its pick to its report.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::time::Instant;

use super::Balancer;
use super::table::Picked;
use crate::wire::{CallReport, Outcome};

/// A call that is in flight to an instance until it ends or is dropped.
#[derive(Debug)]
pub struct ChosenCall(Arc<Flight>);

/// The part of it that inner guards share.
#[derive(Debug)]
pub(crate) struct Flight {
    balancer: Arc<Balancer>,
    picked: Picked,
    has_ended: AtomicBool,
}

impl ChosenCall {
    pub(crate) fn new(balancer: &Arc<Balancer>, picked: Picked) -> Self {
        Self(Arc::new(Flight { balancer: Arc::clone(balancer), picked, has_ended: AtomicBool::new(false) }))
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

    pub(crate) fn picked(&self) -> &Picked {
        &self.0.picked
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
        self.end(&CallReport::of(Outcome::Abandoned));
    }
}

impl Flight {
    /// Each failure of an inner guard counts, as it does for the service.
    pub(crate) fn record(&self, call: &CallReport) {
        let (now, is_first) = (Instant::now(), !self.has_ended.swap(true, Ordering::Relaxed));
        self.balancer.update(|table| table.record(now, &self.picked, call, is_first));
    }
}
