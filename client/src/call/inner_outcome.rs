//! Tells a fallback whether the last guard inside its call has succeeded, and whether any got a negative answer.
//!
//! A function may parse a response without checking its status. Only the adapter inside it then knows that the result is
//! an error page, which must not replace a good one in the cache.
//!
//! It also tells whether a failure is attributed to the service. A report cannot say so, because its fields are frozen,
//! and programs compare them. So [`CallReport::of_error`] records here which kind it has given to an unknown error.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::wire::{CLASS_SEPARATOR, CallReport, Outcome};

tokio::task_local! {
    static INNERMOST: Arc<InnerOutcome>;
}

pub(crate) struct InnerOutcome {
    pub(crate) began: Instant,
    outer: Option<Arc<Self>>,
    is_unsuccessful: AtomicBool,
    has_negative_answer: AtomicBool,
    /// Whether the last guard was rejected, or has seen a failure that is attributed to its service.
    has_seen_outage: AtomicBool,
    last_error: Mutex<Option<UnknownError>>,
}

/// An error that is not attributed to the service.
struct UnknownError {
    kind: String,
    is_denial: bool,
}

impl InnerOutcome {
    pub(crate) fn begin() -> Arc<Self> {
        Arc::new(Self {
            began: Instant::now(),
            outer: INNERMOST.try_with(Arc::clone).ok(),
            is_unsuccessful: AtomicBool::new(false),
            has_negative_answer: AtomicBool::new(false),
            has_seen_outage: AtomicBool::new(false),
            last_error: Mutex::default(),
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

    /// Whether the failure with this report is the service's, by itself or by what an inner guard has seen.
    pub(crate) fn is_attributed(&self, call: &CallReport) -> bool {
        let unknown = self.last_error();
        let unknown = unknown.as_ref().filter(|error| error.is_reported_as(call));
        unknown.is_none_or(|error| !error.is_denial && self.has_seen_outage.load(Ordering::Relaxed))
    }

    fn note(&self, call: &CallReport) {
        let is_unknown = self.last_error().as_ref().is_some_and(|error| error.is_reported_as(call));
        let is_late = call.outcome == Outcome::Ignored && !call.is_negative();
        self.has_seen_outage.store(call.is_unserved() && !is_unknown || is_late, Ordering::Relaxed);
        self.is_unsuccessful.store(call.outcome != Outcome::Success, Ordering::Relaxed);
        self.has_negative_answer.fetch_or(call.is_negative(), Ordering::Relaxed);
        if let Some(outer) = &self.outer {
            outer.note(call);
        }
    }

    fn with_outer(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |inner| inner.outer.as_deref())
    }

    fn last_error(&self) -> MutexGuard<'_, Option<UnknownError>> {
        self.last_error.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl UnknownError {
    fn is_reported_as(&self, call: &CallReport) -> bool {
        let kind = call.kind.as_deref().and_then(|kind| kind.split(CLASS_SEPARATOR).next());
        call.outcome == Outcome::Failure && kind == Some(&self.kind)
    }
}

/// Records a guard's rejection for the fallbacks around it.
#[inline]
pub(crate) fn record_rejection() {
    let record = |inner: &InnerOutcome| inner.has_seen_outage.store(true, Ordering::Relaxed);
    INNERMOST.try_with(|innermost| innermost.with_outer().for_each(record)).ok();
}

/// Records the attribution of an error that gets this kind, for the fallbacks around it. It is `None` if unknown.
pub(crate) fn record_error(kind: &str, attribution: impl FnOnce() -> Option<bool>) {
    let record = |innermost: &Arc<InnerOutcome>| {
        let attribution = attribution();
        for inner in innermost.with_outer() {
            let unknown = || UnknownError { kind: kind.to_owned(), is_denial: attribution.is_some() };
            *inner.last_error() = (attribution != Some(true)).then(unknown);
        }
    };
    INNERMOST.try_with(record).ok();
}

/// Records a guard's outcome for the fallbacks around it. A dropped call has no part in the result.
#[inline]
pub(crate) fn record(call: &CallReport) {
    if !matches!(call.outcome, Outcome::Cancelled | Outcome::Abandoned) {
        INNERMOST.try_with(|inner| inner.note(call)).ok();
    }
}
