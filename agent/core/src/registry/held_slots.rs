//! Keeps an outer guard's slot of `max_concurrent` between its inner calls.
//!
//! Each inner call has its own permit and outcome. If the slot were free between two of them, another caller would take
//! it, and the next inner call would have to be rejected or exceed the limit.
//!
//! **Invariant:** a held slot counts once: through its borrower while it has one, and otherwise by itself. A borrower
//! is a permit, or the hold that has continued that permit.

use std::collections::BTreeMap;

use super::Registry;
use crate::admission::concurrency::{free_slot, take_slot};
use crate::calls::wait::WaitClass;
use crate::services::permits::{Holder, PermitId};
use crate::services::{Path, SlotId};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HeldSlots {
    holds: BTreeMap<HoldId, HeldSlot>,
    lenders: BTreeMap<Borrower, HoldId>,
}

pub(super) type HoldId = (Holder, PermitId);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HeldSlot {
    service: SlotId,
    class: WaitClass,
    borrower: Option<Borrower>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Borrower {
    Permit(PermitId),
    Hold(PermitId),
}

impl HeldSlots {
    fn lend(&mut self, lender: HoldId, borrower: Borrower) {
        if let Some(hold) = self.holds.get_mut(&lender) {
            hold.borrower = Some(borrower);
            self.lenders.insert(borrower, lender);
        }
    }

    fn pass_on(&mut self, from: Borrower, to: Borrower) {
        if let Some(lender) = self.lenders.remove(&from) {
            self.lend(lender, to);
        }
    }
}

impl Registry {
    /// Keeps a permit's slot taken after its report. Does nothing unless the permit belongs to `holder`, and a limit
    /// applies.
    pub fn hold_slot(&mut self, holder: Holder, id: PermitId) {
        let Some(permit) = self.permits.peek(id).filter(|of| of.holder == holder && of.is_in_flight) else { return };
        let has_limit = |slot: &SlotId| self.services.at(*slot).breaker.policy().max_concurrent.is_some();
        let held = &mut self.held_slots;
        if self.services.path(permit.service).slots().iter().any(has_limit)
            && held.holds.len() < self.permits_max
            && !held.holds.contains_key(&(holder, id))
        {
            held.holds.insert((holder, id), HeldSlot { service: permit.service, class: permit.class, borrower: None });
            held.pass_on(Borrower::Permit(id), Borrower::Hold(id));
            held.lend((holder, id), Borrower::Permit(id));
        }
    }

    /// Ends a hold. An inner call that is still running keeps the slot.
    pub fn release_slot(&mut self, holder: Holder, id: PermitId) {
        let Some(hold) = self.held_slots.holds.remove(&(holder, id)) else { return };
        if let Some(borrower) = hold.borrower {
            self.held_slots.lenders.remove(&borrower);
            self.held_slots.pass_on(Borrower::Hold(id), borrower);
        } else {
            free_slot(&mut self.services, hold.service, hold.class);
            self.return_slot(Borrower::Hold(id));
            self.services.touch(hold.service);
        }
    }

    /// Ends all holds of a holder that has left.
    pub fn release_slots(&mut self, holder: Holder) {
        let all = (holder, PermitId::from_u64(0))..=(holder, PermitId::from_u64(u64::MAX));
        while let Some((&(_, id), _)) = self.held_slots.holds.range(all.clone()).next() {
            self.release_slot(holder, id);
        }
    }

    /// Returns the lowest level of a path on which a call can borrow this slot.
    pub(super) fn level_of_hold(&self, path: Path, lender: HoldId) -> Option<usize> {
        let hold = self.held_slots.holds.get(&lender).filter(|hold| hold.borrower.is_none())?;
        path.slots().iter().position(|slot| *slot == hold.service)
    }

    pub(super) fn lend_slot(&mut self, lender: HoldId, permit: PermitId) {
        let hold = self.held_slots.holds[&lender];
        free_slot(&mut self.services, hold.service, hold.class);
        self.held_slots.lend(lender, Borrower::Permit(permit));
    }

    /// Gives a slot back to its hold, if it was borrowed.
    #[inline]
    pub(super) fn return_slot(&mut self, borrower: Borrower) {
        let HeldSlots { holds, lenders } = &mut self.held_slots;
        if let Some(hold) = lenders.remove(&borrower).and_then(|lender| holds.get_mut(&lender)) {
            hold.borrower = None;
            take_slot(&mut self.services, hold.service, hold.class);
        }
    }
}
