//! Finds the guard that encloses a call.
//!
//! While a guard runs its call, its permit is on a stack of the current thread; for a future, during each poll. An inner
//! guard of the same service, or of a parent or an instance, shares that permit (see `shared`). Another task
//! gets the stack through [`EnclosingGuards`]. A permit from `acquire` has no extent, and is not on it (see `holder`).

mod inherited;
mod inner_call;
mod shared;

use std::cell::{Cell, RefCell};
use std::sync::Arc;

pub use self::inherited::EnclosingGuards;
pub(crate) use self::inner_call::InnerCall;
pub(crate) use self::shared::{SharedPermit, Step};
use super::permit::HeldPermit;
use crate::client::Client;
use crate::fast_path::entry::ServiceEntry;
use crate::instances::{ChosenCall, Flight};
use crate::pool::WorkerId;

/// The permit of a guard whose call may contain other guards.
#[derive(Debug)]
pub(crate) struct Scope {
    /// `None` while it is on the stack.
    frame: Option<Frame>,
}

#[derive(Debug)]
struct Frame {
    permit: HeldPermit,
    /// Set once an inner guard has appeared. `permit` then reports to it.
    shared: Option<Arc<SharedPermit>>,
    /// The call to the instance that the guard has chosen, until `shared` takes it.
    flight: Option<Arc<Flight>>,
}

thread_local! {
    static STACK: RefCell<Vec<Frame>> = const { RefCell::new(Vec::new()) };
    /// Whether the stack has frames. It has no destructor, so reading it costs one load.
    static IS_INSIDE: Cell<bool> = const { Cell::new(false) };
}

impl Scope {
    #[cfg(feature = "tower")]
    #[inline]
    pub(crate) fn new(permit: HeldPermit) -> Self {
        Self::of_choice(permit, None)
    }

    /// The failures of inner guards also count for the chosen instance.
    #[inline]
    pub(crate) fn of_choice(permit: HeldPermit, chosen: Option<&ChosenCall>) -> Self {
        Self { frame: Some(Frame { permit, shared: None, flight: chosen.map(ChosenCall::share) }) }
    }

    /// Runs a part of the guarded call.
    #[inline]
    pub(crate) fn enclose<T>(&mut self, run: impl FnOnce() -> T) -> T {
        // The stack is gone while the thread exits.
        if STACK.try_with(|stack| stack.borrow_mut().extend(self.frame.take())).is_err() {
            return run();
        }
        let _leave = Leave { scope: self, was_inside: IS_INSIDE.replace(true) };
        run()
    }

    /// Returns the permit to report the guard's outcome with.
    #[inline]
    pub(crate) fn into_permit(self) -> HeldPermit {
        self.frame.expect("invariant: the frame returns from the stack").permit
    }

    /// Joins an enclosing guard, if this permit was granted before that guard began. A tower service acquires when its
    /// future is created, and the future may then be passed to another guard.
    #[cfg(feature = "tower")]
    #[cold]
    pub(crate) fn join_enclosing(&mut self) {
        let is_alone = |frame: &&Frame| frame.permit.is_only_from_page();
        let entry = self.frame.as_ref().filter(is_alone).map(|frame| frame.permit.entry());
        if let Some(entry) = entry
            && let Some(client) = entry.client()
            && let Some(outer) = enclosing(&client, entry.path())
            && let Some(Frame { permit, .. }) = self.frame.take()
        {
            *self = Self::new(outer.adopt(permit.into_permit(&client)).into());
        }
    }
}

/// Takes a frame back from the stack, also during a panic.
struct Leave<'s> {
    scope: &'s mut Scope,
    was_inside: bool,
}

impl Drop for Leave<'_> {
    #[inline]
    fn drop(&mut self) {
        IS_INSIDE.set(self.was_inside);
        self.scope.frame = STACK.with_borrow_mut(Vec::pop);
    }
}

/// Returns whether any guard encloses the running code.
#[inline(always)]
pub(crate) fn is_inside() -> bool {
    IS_INSIDE.get()
}

/// Returns the permit of the nearest enclosing guard of this service, of a parent or of an instance.
#[cold]
pub(crate) fn enclosing(client: &Client, path: &str) -> Option<Arc<SharedPermit>> {
    STACK.with_borrow_mut(|stack| share(stack, client, path))
}

/// Returns the worker of the nearest enclosing guard of another service of the same client.
pub(crate) fn enclosing_worker(inner: &ServiceEntry) -> Option<WorkerId> {
    let is_other =
        |outer: &ServiceEntry| outer.owner().is_same(inner.owner()) && !is_related(outer.path(), inner.path());
    let worker = |frame: &Frame| match &frame.permit {
        HeldPermit::Boxed(permit) if is_other(permit.entry()) => permit.worker_id(),
        _ => None,
    };
    is_inside().then(|| STACK.with_borrow(|stack| stack.iter().rev().find_map(worker)))?
}

fn share(stack: &mut Vec<Frame>, client: &Client, path: &str) -> Option<Arc<SharedPermit>> {
    let index = stack.iter().rposition(|frame| is_related(frame.permit.entry().path(), path))?;
    share_at(stack, client, index)
}

fn share_at(stack: &mut Vec<Frame>, client: &Client, index: usize) -> Option<Arc<SharedPermit>> {
    if let Some(shared) = &stack[index].shared {
        return Some(Arc::clone(shared));
    }
    let inner_frames = stack.split_off(index + 1);
    let Frame { permit, flight, .. } = stack.pop()?;
    let client = &permit.entry().client().unwrap_or_else(|| client.clone());
    let outer = share(stack, client, permit.entry().path());
    let (shared, permit) = SharedPermit::new(client, permit.into_permit(client), outer, flight);
    stack.push(Frame { permit: permit.into(), shared: Some(Arc::clone(&shared)), flight: None });
    stack.extend(inner_frames);
    Some(shared)
}

/// Returns whether two paths are equal, or one is below the other.
fn is_related(one: &str, other: &str) -> bool {
    let (short, long) = if one.len() <= other.len() { (one, other) } else { (other, one) };
    long.strip_prefix(short).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_related_to_its_parents_and_instances() {
        let paths = ["pay", "pay/a", "pay/a/b", "pay/b", "pay/ab", "payments"];
        assert_eq!(paths.map(|path| is_related(path, "pay/a")), [true, true, true, false, false, false]);
    }
}
