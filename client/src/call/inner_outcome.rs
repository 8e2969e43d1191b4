//! Tells a fallback whether the last guard inside its call has succeeded, and whether any got a negative answer.
//!
//! A function may parse a response without checking its status. Only the adapter inside it then knows that the result is
//! an error page, which must not replace a good one in the cache.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use crate::wire::{CallReport, Outcome};

tokio::task_local! {
    static INNERMOST: Arc<InnerOutcome>;
}

pub(crate) struct InnerOutcome {
    pub(crate) began: Instant,
    outer: Option<Arc<Self>>,
    is_unsuccessful: AtomicBool,
    has_negative_answer: AtomicBool,
}

impl InnerOutcome {
    pub(crate) fn begin() -> Arc<Self> {
        Arc::new(Self {
            began: Instant::now(),
            outer: INNERMOST.try_with(Arc::clone).ok(),
            is_unsuccessful: AtomicBool::new(false),
            has_negative_answer: AtomicBool::new(false),
        })
    }

    pub(crate) async fn observe<T>(self: &Arc<Self>, call: impl Future<Output = T>) -> T {
        INNERMOST.scope(Arc::clone(self), call).await
    }

    pub(crate) fn observe_blocking<T>(self: &Arc<Self>, call: impl FnOnce() -> T) -> T {
        INNERMOST.sync_scope(Arc::clone(self), call)
    }

    pub(crate) fn allows_caching(&self) -> bool {
        !self.is_unsuccessful.load(Ordering::Relaxed)
    }

    pub(crate) fn has_negative_answer(&self) -> bool {
        self.has_negative_answer.load(Ordering::Relaxed)
    }

    fn note(&self, call: &CallReport) {
        self.is_unsuccessful.store(call.outcome != Outcome::Success, Ordering::Relaxed);
        self.has_negative_answer.fetch_or(call.is_negative(), Ordering::Relaxed);
        if let Some(outer) = &self.outer {
            outer.note(call);
        }
    }
}

/// Records a guard's outcome for the fallbacks around it. A dropped call has no part in the result.
#[inline]
pub(crate) fn record(call: &CallReport) {
    if !matches!(call.outcome, Outcome::Cancelled | Outcome::Abandoned) {
        INNERMOST.try_with(|inner| inner.note(call)).ok();
    }
}
