//! The slot of `max_concurrent` that a guard keeps for its inner calls, even after its permit has been reported.
//!
//! One inner call at a time borrows it. It is released once the guard and that call have both ended.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use crate::client::Client;
use crate::connection::queue::{Priority, QueuedRequest, Ticket, WaitNote};
use crate::fast_path::entry::ServiceEntry;
use crate::pool::{Worker, WorkerId};
use crate::wire::waiting::WaitMessage;

/// Where a permit has its slot from.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlotSource {
    pub(crate) ticket: Option<Ticket>,
    pub(crate) loan: Weak<SlotLoan>,
}

#[derive(Debug)]
pub(crate) struct HeldSlot {
    client: Client,
    entry: Arc<ServiceEntry>,
    /// The permit whose slot the agent holds for this guard.
    ticket: Option<Ticket>,
    /// Whether the process's own copy of the limit counts it.
    is_counted: bool,
    /// The slot that this guard has borrowed in turn.
    outer: Option<Arc<SlotLoan>>,
    is_lent: AtomicBool,
}

/// One call's use of a held slot. Dropping it returns the slot.
#[derive(Debug)]
pub(crate) struct SlotLoan(Arc<HeldSlot>);

impl HeldSlot {
    /// Holds the slot of a permit that has not been reported yet.
    pub(crate) fn new(
        client: &Client,
        entry: &Arc<ServiceEntry>,
        source: &SlotSource,
        worker: Option<WorkerId>,
    ) -> Arc<Self> {
        let outer = source.loan.upgrade();
        let ticket =
            source.ticket.filter(|own| outer.as_ref().and_then(|outer| outer.0.nearest_ticket()) != Some(*own));
        let is_counted = !outer.as_ref().is_some_and(|outer| outer.0.is_counted_for(entry))
            && worker.is_some_and(|worker| client.pool().ledger().hold_slot(worker));
        let slot =
            Self { client: client.clone(), entry: Arc::clone(entry), ticket, is_counted, outer, is_lent: false.into() };
        slot.send(|permit| WaitMessage::Hold { permit });
        Arc::new(slot)
    }

    /// Returns `None` while another call uses it.
    pub(crate) fn lend(self: Arc<Self>) -> Option<Arc<SlotLoan>> {
        (!self.is_lent.swap(true, Ordering::Acquire)).then(|| Arc::new(SlotLoan(self)))
    }

    /// Returns whether the agent or this process may count it against a limit.
    pub(crate) fn is_taken(&self) -> bool {
        self.outwards().any(|slot| slot.ticket.is_some() || slot.is_counted)
    }

    fn nearest_ticket(&self) -> Option<Ticket> {
        self.outwards().take_while(|slot| slot.is_of_client(&self.entry)).find_map(|slot| slot.ticket)
    }

    fn is_counted_for(&self, entry: &Arc<ServiceEntry>) -> bool {
        self.outwards().any(|slot| slot.is_counted && Arc::ptr_eq(&slot.entry, entry))
    }

    fn is_of_client(&self, entry: &ServiceEntry) -> bool {
        self.entry.owner().is_same(entry.owner())
    }

    fn outwards(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |slot| slot.outer.as_ref().map(|loan| &*loan.0))
    }

    fn release_at_agent(&self) {
        self.send(|permit| WaitMessage::Release { permit });
    }

    fn send(&self, message: fn(u64) -> WaitMessage) {
        let Some(Ticket { id, connection }) = self.ticket else { return };
        let wait = Some(WaitNote::Slot(Box::new(message(id))));
        let empty = QueuedRequest::one_way(QueuedRequest::flushing(), Some(connection), 0);
        self.client.enqueue(QueuedRequest { wait, ..empty }, Priority::Always);
    }
}

impl Drop for HeldSlot {
    fn drop(&mut self) {
        self.release_at_agent();
        if self.is_counted {
            self.client.pool().ledger().release_slot(&self.entry);
        }
    }
}

impl SlotLoan {
    /// Places a call in this slot, and returns the ticket that its request must carry.
    pub(crate) fn occupy(&self, entry: &Arc<ServiceEntry>, worker: Option<&Worker>) -> Option<Ticket> {
        if !self.0.is_of_client(entry) {
            // Another connection cannot borrow the slot, and must not be rejected because of it.
            self.0.outwards().for_each(HeldSlot::release_at_agent);
            return None;
        }
        if let Some(worker) = worker.filter(|_| self.0.is_counted_for(entry)) {
            self.0.client.pool().ledger().borrow_slot(worker.id());
        }
        self.0.nearest_ticket()
    }
}

impl Drop for SlotLoan {
    fn drop(&mut self) {
        self.0.is_lent.store(false, Ordering::Release);
    }
}
