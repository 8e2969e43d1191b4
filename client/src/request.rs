//! Request scopes, which let an incoming request finish once it has begun to call a service.
//!
//! Once a call in a scope has succeeded, a recovering or overloaded service accepts the scope's next 50 calls for 30 s,
//! and rejects the calls of new requests instead. An open breaker, `max_concurrent`, `rate_limit` and the worker pool
//! still apply. In that pool, all calls of a scope hold one worker.
//!
//! ```no_run
//! # async fn render_page() {}
//! # async fn example() {
//! breaker_client::request::scope(render_page()).await;
//! # }
//! ```
//!
//! Servers use `layer::RequestScopeLayer`. Other tasks and threads join a scope through [`crate::EnclosingGuards`].

mod successes;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

pub(crate) use self::successes::Progress;
use self::successes::Successes;
use crate::deadline;
use crate::fast_path::entry::ServiceEntry;
use crate::wire::{CallReport, Outcome};

/// Runs a future as one request. Inside another scope, it is part of that request.
pub async fn scope<F: Future>(future: F) -> F::Output {
    let (scope, mut future) = (OpenScope::joining(RequestScope::current()), pin!(future));
    poll_fn(|context| scope.enclose(|| future.as_mut().poll(context))).await
}

/// Like [`scope`], for the blocking client.
pub fn sync_scope<T>(function: impl FnOnce() -> T) -> T {
    OpenScope::joining(RequestScope::current()).enclose(function)
}

thread_local! {
    static CURRENT: RefCell<Option<RequestScope>> = const { RefCell::new(None) };
    /// Whether that is set. It has no destructor, so reading it costs one load.
    static IS_INSIDE: Cell<bool> = const { Cell::new(false) };
}

tokio::task_local! {
    /// Set while a call that continues this request acquires its permit.
    static CONTINUED: RequestScope;
}

/// A request's successes, or `None` once it has ended.
#[derive(Clone, Debug)]
pub(crate) struct RequestScope(Arc<Mutex<Option<Successes>>>);

/// Identifies a scope for as long as it exists.
pub(crate) type RequestId = usize;

impl RequestScope {
    pub(crate) fn id(&self) -> RequestId {
        Arc::as_ptr(&self.0).addr()
    }

    /// Returns the scope around the running code, unless it has ended.
    pub(crate) fn current() -> Option<Self> {
        is_inside().then(|| CURRENT.with_borrow(Clone::clone))?.filter(Self::is_live)
    }

    pub(crate) fn enclose<T>(&self, run: impl FnOnce() -> T) -> T {
        // The variable is gone while the thread exits.
        let Ok(outer) = CURRENT.try_with(|current| current.replace(Some(self.clone()))) else { return run() };
        IS_INSIDE.set(true);
        let _leave = Leave { outer };
        run()
    }

    pub(crate) fn count_call(&self, entry: &ServiceEntry) {
        if let Some(successes) = &mut *self.lock() {
            successes.count_call(entry.owner(), entry.path());
        }
    }

    /// Returns whether a call that has just been counted continues the request.
    pub(crate) fn is_continued_by(&self, entry: &ServiceEntry) -> bool {
        self.lock().as_mut().is_some_and(|of| of.is_within_bounds(Instant::now(), entry.owner(), entry.path()))
    }

    /// Runs the acquire of such a call.
    pub(crate) fn continuing<F: Future>(self, acquire: F) -> impl Future<Output = F::Output> {
        CONTINUED.scope(self, acquire)
    }

    pub(crate) fn record(&self, entry: &ServiceEntry, call: &CallReport) {
        let is_answer =
            call.outcome == Outcome::Success || call.outcome == Outcome::Ignored && !deadline::is_cut_off(call);
        if is_answer && let Some(successes) = &mut *self.lock() {
            successes.record(Instant::now(), entry.owner(), entry.path());
        }
    }

    fn is_live(&self) -> bool {
        self.lock().is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Successes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Ends its scope when it is dropped, unless it has only joined it.
#[derive(Debug)]
pub(crate) struct OpenScope {
    pub(crate) scope: RequestScope,
    is_owner: bool,
}

impl OpenScope {
    pub(crate) fn joining(outer: Option<RequestScope>) -> Self {
        match outer.filter(RequestScope::is_live) {
            Some(scope) => Self { scope, is_owner: false },
            None => Self { scope: RequestScope(Arc::new(Mutex::new(Some(Successes::default())))), is_owner: true },
        }
    }

    pub(crate) fn enclose<T>(&self, run: impl FnOnce() -> T) -> T {
        self.scope.enclose(run)
    }
}

impl Drop for OpenScope {
    fn drop(&mut self) {
        if self.is_owner {
            *self.scope.lock() = None;
        }
    }
}

/// Restores the thread's scope, also during a panic.
struct Leave {
    outer: Option<RequestScope>,
}

impl Drop for Leave {
    fn drop(&mut self) {
        IS_INSIDE.set(self.outer.is_some());
        CURRENT.set(self.outer.take());
    }
}

/// Returns whether a scope encloses the running code. It may have ended.
#[inline(always)]
pub(crate) fn is_inside() -> bool {
    IS_INSIDE.get()
}

/// Returns the progress of the running acquire, if its call continues a request.
pub(crate) fn progress(entry: &ServiceEntry) -> Option<Progress> {
    CONTINUED.try_with(|scope| scope.lock().as_mut()?.progress(Instant::now(), entry.owner(), entry.path())).ok()?
}
