//! An inner call's claim to the slot of its enclosing guard, while it asks for a permit.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::shared::SharedPermit;
use crate::call::slot::{HeldSlot, SlotLoan};
use crate::connection::queue::Ticket;
use crate::fast_path::entry::ServiceEntry;
use crate::pool::Worker;

#[derive(Debug)]
pub(crate) struct InnerCall {
    pub(crate) outer: Arc<SharedPermit>,
    loan: Mutex<Option<Arc<SlotLoan>>>,
}

impl InnerCall {
    /// Borrows the slot if it is free.
    pub(crate) fn begin(outer: Arc<SharedPermit>) -> Self {
        Self { loan: Mutex::new(slot_of(&outer).and_then(HeldSlot::lend)), outer }
    }

    /// Returns whether another call used the slot when this one tried to borrow it.
    pub(crate) fn is_parallel(&self) -> bool {
        self.loan().is_none()
    }

    /// Returns whether other calls may be waiting for the enclosing guard's slot.
    pub(crate) fn is_slot_taken(&self) -> bool {
        slot_of(&self.outer).is_some_and(|slot| slot.is_taken())
    }

    /// Borrows the slot for a further attempt, if it is free by now.
    pub(crate) fn borrow_again(&self) {
        if let Some(loan) = slot_of(&self.outer).and_then(HeldSlot::lend) {
            // The agent lends it only after the previous borrower's report.
            self.outer.give_up();
            *self.loan() = Some(loan);
        }
    }

    /// See [`SlotLoan::occupy`].
    pub(crate) fn occupy(&self, entry: &Arc<ServiceEntry>, worker: Option<&Worker>) -> Option<Ticket> {
        self.loan().as_ref()?.occupy(entry, worker)
    }

    pub(crate) fn take_loan(&self) -> Option<Arc<SlotLoan>> {
        self.loan().take()
    }

    fn loan(&self) -> MutexGuard<'_, Option<Arc<SlotLoan>>> {
        self.loan.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the slot of the nearest guard that still has one.
fn slot_of(guard: &SharedPermit) -> Option<Arc<HeldSlot>> {
    Weak::upgrade(&guard.slot).or_else(|| slot_of(guard.outer.as_ref()?))
}
