//! Relates a permit from `acquire` to the guards that its task runs before it reports.
//!
//! Such a permit has no extent, so the task stands in for it. A guard is `call`, the layer or the middleware; a second
//! `acquire` is always a call of its own.
//!
//! A permit from the page is not registered, because that would cost more than the call. The inner guard reports as
//! usual and leaves a note on the thread, and the holder then skips its own report. The permit of a recovering service
//! is registered, because a second one would be rejected. The inner guard runs on it, and the holder reports.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};

use foldhash::fast::FixedState;
use tokio::task;

use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::lineage::Lineage;
use crate::wire::{CallReport, Outcome};

/// The last guard that ended on this thread.
#[derive(Clone, Copy)]
struct EndedGuard {
    task: Option<task::Id>,
    service: Lineage,
    outcome: Outcome,
    is_uncounted: bool,
}

thread_local! {
    static ENDED: Cell<Option<EndedGuard>> = const { Cell::new(None) };
    /// Whether that guard ended after the last acquire. Every call reads and writes this, so it is a single byte.
    static IS_CURRENT: Cell<bool> = const { Cell::new(false) };
    static INHERITED: RefCell<Vec<Holder>> = const { RefCell::new(Vec::new()) };
}

/// Records that a guard has reported its call.
#[inline]
pub(crate) fn guard_ended(entry: &ServiceEntry, call: &CallReport) {
    let may_count = match call.outcome {
        Outcome::Cancelled => false,
        // A policy may list its kind. It does not replace a guard that has surely counted.
        Outcome::Ignored => call.kind.is_some() && !follows_guard(),
        _ => true,
    };
    if may_count {
        let (outcome, is_uncounted) = (call.outcome, call.is_uncounted());
        ENDED.set(Some(EndedGuard { task: task::try_id(), service: entry.lineage(), outcome, is_uncounted }));
        IS_CURRENT.set(true);
    }
}

/// Records an acquire: no guard that has ended so far is inside the new permit.
#[inline(always)]
pub(crate) fn acquiring() {
    IS_CURRENT.set(false);
}

/// Returns whether a guard has ended on this thread since the last acquire.
#[inline(always)]
pub(crate) fn follows_guard() -> bool {
    IS_CURRENT.get()
}

/// Returns whether an inner guard has already reported this outcome. A failure that only the holder sees is new.
pub(crate) fn is_reported(entry: &ServiceEntry, outcome: Outcome) -> bool {
    ENDED.get().filter(|_| IS_CURRENT.replace(false)).is_some_and(|guard| {
        let is_same_call = guard.task == task::try_id() && entry.lineage().contains(guard.service);
        is_same_call && (outcome == guard.outcome || !matches!(guard.outcome, Outcome::Success | Outcome::Ignored))
    })
}

/// Returns whether the last guard on this thread ended with a failure that does not count.
pub(crate) fn was_uncounted() -> bool {
    ENDED.get().is_some_and(|guard| guard.is_uncounted)
}

/// A task, or a thread outside any task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Holder {
    Task(task::Id),
    Thread(ThreadId),
}

impl Holder {
    pub(crate) fn own() -> Self {
        task::try_id().map_or_else(|| Self::Thread(thread::current().id()), Self::Task)
    }

    /// Returns the running task, and those that it works for.
    pub(crate) fn all() -> Vec<Self> {
        let inherited = INHERITED.try_with(|inherited| inherited.borrow().clone()).unwrap_or_default();
        std::iter::once(Self::own()).chain(inherited).collect()
    }
}

/// Lets the guards in `run` borrow the permits of other tasks.
pub(crate) fn working_for<T>(holders: &mut Vec<Holder>, run: impl FnOnce() -> T) -> T {
    INHERITED.with_borrow_mut(|inherited| std::mem::swap(inherited, holders));
    let _restore = Restore(holders);
    run()
}

struct Restore<'h>(&'h mut Vec<Holder>);

impl Drop for Restore<'_> {
    fn drop(&mut self) {
        INHERITED.with_borrow_mut(|inherited| std::mem::swap(inherited, self.0));
    }
}

#[derive(Debug)]
struct Offer {
    holder: Holder,
    entry: Arc<ServiceEntry>,
    is_lent: AtomicBool,
}

/// Offers the permit of a recovering service to the guards of the current task, until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration(Arc<Offer>);

/// An inner guard's use of a registered permit. Only one guard uses it at a time.
#[derive(Debug)]
pub(crate) struct Borrow(Arc<Offer>);

type Offers = HashMap<Holder, Vec<Arc<Offer>>, FixedState>;

static OFFERS: LazyLock<Mutex<Offers>> = LazyLock::new(Mutex::default);
static REGISTERED: AtomicUsize = AtomicUsize::new(0);

fn offers() -> MutexGuard<'static, Offers> {
    OFFERS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Registration {
    pub(crate) fn new(entry: &Arc<ServiceEntry>) -> Self {
        let offer = Arc::new(Offer { holder: Holder::own(), entry: Arc::clone(entry), is_lent: false.into() });
        offers().entry(offer.holder).or_default().push(Arc::clone(&offer));
        REGISTERED.fetch_add(1, Ordering::Relaxed);
        Self(offer)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        REGISTERED.fetch_sub(1, Ordering::Relaxed);
        let mut offers = offers();
        let Some(held) = offers.get_mut(&self.0.holder) else { return };
        held.retain(|offer| !Arc::ptr_eq(offer, &self.0));
        if held.is_empty() {
            offers.remove(&self.0.holder);
        }
    }
}

impl Drop for Borrow {
    fn drop(&mut self) {
        self.0.is_lent.store(false, Ordering::Relaxed);
    }
}

/// Returns whether any task holds a registered permit.
#[inline(always)]
pub(crate) fn is_any_registered() -> bool {
    REGISTERED.load(Ordering::Relaxed) > 0
}

/// Borrows a permit that the current task holds, if it covers a call to this service.
#[cold]
pub(crate) fn borrow(inner: &ServiceEntry) -> Option<Borrow> {
    let offers = offers();
    let is_taken = |offer: &&Arc<Offer>| covers(&offer.entry, inner) && !offer.is_lent.swap(true, Ordering::Relaxed);
    Holder::all().iter().filter_map(|holder| offers.get(holder)).flatten().find(is_taken).cloned().map(Borrow)
}

/// A permit covers its service and the parents, and an instance that rejects no more calls than the service does.
fn covers(outer: &ServiceEntry, inner: &ServiceEntry) -> bool {
    let decision = |entry: &ServiceEntry| entry.last_word()?.decision().map(|it| (it.state, it.share_ppm));
    let is_alike = || decision(inner).is_some_and(|inner| Some(inner) == decision(outer));
    let is_above = inner.lineage().contains(outer.lineage());
    !inner.is_open() && (is_above || outer.lineage().contains(inner.lineage()) && is_alike())
}
