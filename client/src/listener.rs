//! The application's listener, and its events.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, PoisonError, RwLock};

use crate::error::Rejected;
use crate::wire::State;

/// An event for the listener that [`crate::Client::set_listener`] has set.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum BreakerEvent<'e> {
    /// The state of a service has changed. These events arrive in order, on a thread of their own.
    StateChanged {
        /// The service's path.
        service: &'e str,
        /// The last state that this process saw.
        from: State,
        /// The new state.
        to: State,
    },
    /// A call was rejected. This event arrives in the caller's task or thread, before the caller gets the error.
    Rejected {
        /// The path that was called.
        service: &'e str,
        /// The caller's error.
        rejected: &'e Rejected,
    },
}

/// Holds a client's listener, if it has one.
#[derive(Debug, Default)]
pub(crate) struct ListenerSlot {
    /// Spares a client without a listener the lock.
    is_set: AtomicBool,
    listener: RwLock<Option<Arc<Listener>>>,
}

pub(crate) struct Listener {
    pub(crate) callback: Box<dyn Fn(BreakerEvent<'_>) + Send + Sync>,
    /// Leads to the thread that delivers them.
    pub(crate) changes: SyncSender<StateChange>,
}

pub(crate) struct StateChange {
    pub(crate) service: Box<str>,
    pub(crate) from: State,
    pub(crate) to: State,
}

/// What the listener knows about a service's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SeenState {
    #[default]
    Unknown,
    /// The agent has allowed a call without restrictions. It may trip before its state is first read.
    Unrestricted,
    Known(State),
}

thread_local! {
    /// Whether this thread is inside a listener, whose own rejected calls would recurse without end.
    static IS_DELIVERING: Cell<bool> = const { Cell::new(false) };
}

impl ListenerSlot {
    #[inline(always)]
    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    pub(crate) fn current(&self) -> Option<Arc<Listener>> {
        self.is_set().then(|| self.listener.read().unwrap_or_else(PoisonError::into_inner).clone()).flatten()
    }

    /// Returns the earlier listener, so that it is dropped outside the lock.
    pub(crate) fn replace(&self, listener: Option<Arc<Listener>>) -> Option<Arc<Listener>> {
        let mut current = self.listener.write().unwrap_or_else(PoisonError::into_inner);
        self.is_set.store(listener.is_some(), Ordering::Relaxed);
        std::mem::replace(&mut current, listener)
    }
}

impl Listener {
    pub(crate) fn deliver(&self, event: BreakerEvent<'_>) {
        if !IS_DELIVERING.replace(true) {
            // The panic hook has already reported it.
            catch_unwind(AssertUnwindSafe(|| (self.callback)(event))).ok();
            IS_DELIVERING.set(false);
        }
    }

    /// Queues an event if the state is a new one. If the queue is full, a later observation finds the change again.
    pub(crate) fn observe(&self, service: &str, seen: &mut SeenState, to: State) {
        let from = match *seen {
            SeenState::Known(from) => from,
            SeenState::Unrestricted if matches!(to, State::Open | State::HalfOpen | State::ForcedOpen) => State::Closed,
            SeenState::Unrestricted | SeenState::Unknown => to,
        };
        if from == to || self.changes.try_send(StateChange { service: service.into(), from, to }).is_ok() {
            *seen = SeenState::Known(to);
        }
    }
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}
