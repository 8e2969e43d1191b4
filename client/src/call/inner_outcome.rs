//! Tells a fallback whether the last guard inside its call has succeeded.
//!
//! A function may parse a response without checking its status. Only the adapter inside it then knows that the result is
//! an error page, which must not replace a good one in the cache.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::wire::Outcome;

tokio::task_local! {
    static IS_UNSUCCESSFUL: Cell<bool>;
}

#[derive(Default)]
pub(crate) struct InnerOutcome {
    is_unsuccessful: AtomicBool,
}

impl InnerOutcome {
    pub(crate) async fn observe<T>(&self, call: impl Future<Output = T>) -> T {
        IS_UNSUCCESSFUL.scope(Cell::new(false), async { self.end(call.await) }).await
    }

    pub(crate) fn observe_blocking<T>(&self, call: impl FnOnce() -> T) -> T {
        IS_UNSUCCESSFUL.sync_scope(Cell::new(false), || self.end(call()))
    }

    pub(crate) fn allows_caching(&self) -> bool {
        !self.is_unsuccessful.load(Ordering::Relaxed)
    }

    fn end<T>(&self, result: T) -> T {
        self.is_unsuccessful.store(IS_UNSUCCESSFUL.with(Cell::get), Ordering::Relaxed);
        result
    }
}

/// Records a guard's outcome for the fallback around it, if there is one. A dropped call has no part in the result.
#[inline]
pub(crate) fn record(outcome: Outcome) {
    if !matches!(outcome, Outcome::Cancelled | Outcome::Abandoned) {
        IS_UNSUCCESSFUL.try_with(|last| last.set(outcome != Outcome::Success)).ok();
    }
}
