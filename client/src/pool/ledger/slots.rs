//! The process's own copy of `max_concurrent`, for the calls that no agent decides.

use super::{Call, Decision, Ledger, Share, Stage, WorkerId};
use crate::fast_path::entry::ServiceEntry;
use crate::wire::Reason;

impl Share {
    /// It is 0 without a limit.
    fn max_concurrent(&self) -> u32 {
        self.limits.as_ref().map_or(0, |limits| limits.max_concurrent)
    }
}

impl Ledger {
    /// Counts a call against the last `max_concurrent`, unless it is counted already.
    pub(in crate::pool) fn claim_slot(&mut self, id: WorkerId) -> Decision {
        let Call { service, stage, is_in_held_slot, .. } = self.calls[&id];
        self.recount(service);
        let share = &self.shares[service];
        let most = share.max_concurrent();
        if stage < Stage::Sent && !is_in_held_slot && most > 0 && share.counts.sent + share.striped >= most {
            let text = format!("{most} call{} in flight (max_concurrent)", if most == 1 { "" } else { "s" });
            return Err(Reason { code: "max_concurrent".to_owned(), text });
        }
        self.update(id, |call| call.stage = Stage::Sent);
        Ok(())
    }

    pub(crate) fn has_max_concurrent(&self, entry: &ServiceEntry) -> bool {
        self.by_name.get(entry.path()).is_some_and(|service| self.shares[*service].max_concurrent() > 0)
    }

    /// Keeps a call's slot until [`Self::release_slot`]. Returns whether it has one.
    pub(crate) fn hold_slot(&mut self, id: WorkerId) -> bool {
        let call = self.calls.get(&id).filter(|call| self.shares[call.service].max_concurrent() > 0);
        let Some(&Call { service, .. }) = call else { return false };
        self.shares[service].counts.sent += 1;
        self.borrow_slot(id);
        true
    }

    pub(crate) fn borrow_slot(&mut self, id: WorkerId) {
        self.update(id, |call| call.is_in_held_slot = true);
    }

    pub(crate) fn release_slot(&mut self, entry: &ServiceEntry) {
        self.shares[self.by_name[entry.path()]].counts.sent -= 1;
    }
}
