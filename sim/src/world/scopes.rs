//! Request scopes. The client decides by its own records, and the invariants judge by those here.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::Either;

use super::roster::PathId;

tokio::task_local! {
    /// The running request's latest success on each path.
    static SUCCESSES: RefCell<BTreeMap<PathId, Duration>>;
    /// Tells it from other requests. No decision depends on the value.
    static NUMBER: usize;
}

/// Runs a request, in a scope if it has one.
pub(super) fn run<F: Future>(has_scope: bool, request: F) -> impl Future<Output = F::Output> {
    if has_scope && SUCCESSES.try_with(|_| ()).is_err() {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let request = SUCCESSES.scope(RefCell::default(), breaker_client::request::scope(Box::pin(request)));
        Either::Left(NUMBER.scope(NEXT.fetch_add(1, Ordering::Relaxed), request))
    } else {
        Either::Right(request)
    }
}

/// Returns the number of the running request, if it has a scope.
pub(super) fn current() -> Option<usize> {
    NUMBER.try_with(|number| *number).ok()
}

pub(super) fn record_success(at: Duration, levels: &[PathId]) {
    SUCCESSES.try_with(|successes| successes.borrow_mut().extend(levels.iter().map(|path| (*path, at)))).ok();
}

/// Returns when the running request last had a success on this path, if it has a scope.
pub(super) fn succeeded_at(path: PathId) -> Option<Duration> {
    SUCCESSES.try_with(|successes| successes.borrow().get(&path).copied()).ok()?
}
