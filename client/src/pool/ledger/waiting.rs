//! Decides the calls that wait for room.

use std::collections::BTreeMap;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Decision, Ledger, Stage, WorkerId};
use crate::reserve::Admission;
use crate::reserve::scopes::State;

impl Ledger {
    /// Decides them in the order of their arrival.
    pub(super) fn decide_waiting(&mut self, now: Instant) {
        let first = |ledger: &Self, service: usize| Some((*ledger.shares[service].waiting.keys().next()?, service));
        let mut next: BTreeMap<_, _> =
            std::mem::take(&mut self.queued).into_iter().filter_map(|service| first(self, service)).collect();
        while let Some((id, service)) = next.pop_first() {
            match self.decide(now, service, id) {
                Admission::Allow => self.decide_rest_of_request(now, service, id),
                Admission::Reject => {}
                Admission::WaitUntil(until) => {
                    self.shares[service].wait_until = until;
                    self.queued.insert(service);
                    continue;
                }
            }
            next.extend(first(self, service));
        }
    }

    /// A request that has got a worker does not wait behind others.
    pub(super) fn decide_rest_of_request(&mut self, now: Instant, service: usize, allowed: WorkerId) {
        let request = self.calls[&allowed].request;
        let waiting = self.scopes.calls(request, self.place(service), State::Waiting) as usize;
        let rest = self.shares[service].waiting.keys().copied().filter(|id| self.calls[id].request == request);
        for id in rest.take(waiting).collect::<Vec<_>>() {
            if self.decide(now, service, id) != Admission::Allow {
                break;
            }
        }
    }

    pub(super) fn dequeue(&mut self, service: usize, id: WorkerId) -> Option<oneshot::Sender<Decision>> {
        let caller = self.shares[service].waiting.remove(&id)?;
        self.scopes.count(self.calls[&id].request, self.place(service), State::Waiting, -1);
        self.roots[self.shares[service].root].waiting -= 1;
        self.waiting -= 1;
        Some(caller)
    }

    pub(super) fn reject_waiting(&mut self, service: usize, id: WorkerId) {
        let Some(caller) = self.dequeue(service, id) else { return };
        self.reports.record_rejection(service, |of| &mut of.rejected);
        caller.send(Err(self.full_reason(service))).ok();
    }

    fn decide(&mut self, now: Instant, service: usize, id: WorkerId) -> Admission {
        let usage = self.usage_beside_queued(service, self.calls[&id].request, true);
        let admission = self.admit(now, service, usage, false);
        match admission {
            Admission::Allow => self.allow_waiting(service, id),
            Admission::Reject => self.reject_waiting(service, id),
            Admission::WaitUntil(_) => {}
        }
        admission
    }

    fn allow_waiting(&mut self, service: usize, id: WorkerId) {
        let Some(caller) = self.dequeue(service, id) else { return };
        self.update(id, |call| call.stage = Stage::Admitted);
        caller.send(Ok(())).ok();
    }
}
