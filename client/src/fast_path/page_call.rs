//! Tracks a page-admitted call from its start to its report.

use std::borrow::Borrow;
use std::sync::Arc;

use super::entry::ServiceEntry;
use super::pass::{Began, Pass};
use crate::wire::{CallReport, Outcome, micros};

/// A page-admitted call in flight. If dropped without a report, it was cancelled or abandoned.
#[derive(Debug)]
pub(crate) struct PageCall<E: Borrow<Arc<ServiceEntry>>> {
    entry: E,
    pass: Pass,
}

impl<E: Borrow<Arc<ServiceEntry>>> PageCall<E> {
    #[inline(always)]
    pub(crate) fn new(entry: E, pass: Pass) -> Self {
        Self { entry, pass }
    }

    #[inline(always)]
    pub(crate) fn entry(&self) -> &Arc<ServiceEntry> {
        self.entry.borrow()
    }

    #[inline(always)]
    pub(crate) fn pass(&self) -> Pass {
        self.pass
    }

    /// See [`ServiceEntry::succeeded`].
    #[inline(always)]
    pub(crate) fn succeeded(mut self, took: Option<u64>) {
        self.entry().succeeded(self.pass, took);
        self.pass.began = Began::OVER;
    }

    /// Returns the pass without ending the call; the new owner must end it.
    pub(crate) fn into_pass(mut self) -> Pass {
        let pass = self.pass;
        self.pass.began = Began::OVER;
        pass
    }

    /// Ends the call with this outcome.
    pub(crate) fn report(mut self, call: CallReport) {
        self.pass.report(self.entry(), call.counted());
        self.pass.began = Began::OVER;
    }
}

impl<'s> PageCall<&'s Arc<ServiceEntry>> {
    /// Returns the parts without ending the call; the new owner must end it.
    pub(crate) fn hand_over(self) -> (&'s Arc<ServiceEntry>, Pass) {
        let parts = (self.entry, self.pass);
        std::mem::forget(self);
        parts
    }
}

impl<E: Borrow<Arc<ServiceEntry>>> Drop for PageCall<E> {
    #[inline(always)]
    fn drop(&mut self) {
        if self.pass.began != Began::OVER {
            self.pass.leave(self.entry());
        }
    }
}

impl Pass {
    /// Ends the call with this outcome.
    pub(crate) fn report(self, entry: &ServiceEntry, call: CallReport) {
        if call.outcome == Outcome::Success {
            return entry.succeeded(self, call.duration_us.map(|us| us.saturating_mul(1_000)));
        }
        entry.ended();
        entry.count_for_retries(&call);
        if call.outcome == Outcome::Failure {
            entry.set_streams_hang(false);
        }
        let has_failed = matches!(call.outcome, Outcome::Failure | Outcome::Timeout);
        if let Some(call) = self.reportable(entry, call) {
            entry.enqueue(call);
        }
        if has_failed {
            entry.failed();
        }
    }

    /// Returns the report to send, or `None` if the outcome does not count.
    pub(crate) fn reportable(self, entry: &ServiceEntry, call: CallReport) -> Option<CallReport> {
        let duration_us = call.duration_us.or_else(|| self.took().map(micros));
        match call.outcome {
            Outcome::Cancelled => None,
            // Without a duration, ignored calls are added up before they are sent. An `exceptions` list may name the kind.
            Outcome::Ignored if entry.is_reportable(self) => {
                Some(CallReport { kind: call.kind, ..CallReport::of(Outcome::Ignored) })
            }
            _ if entry.is_reportable(self) => Some(CallReport { duration_us, ..call }),
            _ => entry.has_same_tenant(self).then(|| CallReport { duration_us, ..call }.late()),
        }
    }

    /// Ends a call that was dropped without a report. An untimed or very short call counts as cancelled.
    /// Returns whether it was abandoned, if it was timed.
    #[cold]
    #[inline(never)]
    pub(crate) fn leave(self, entry: &ServiceEntry) -> Option<bool> {
        entry.ended();
        let took = self.took()?;
        let is_abandoned = entry.was_abandoned(took);
        if is_abandoned && let Some(call) = self.reportable(entry, CallReport::of(Outcome::Abandoned).took(took)) {
            entry.enqueue(call);
        }
        Some(is_abandoned)
    }
}
