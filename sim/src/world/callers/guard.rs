//! Acquires permits from whoever decides in the run's mode, and reports their outcomes.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use breaker_client::wire::{CallReport, Outcome};
use breaker_client::{AcquireOptions, Permit, Rejected};
use rand::rngs::StdRng;

use super::batches::BatchedCall;
use super::{Applications, CallResult, Destination, Request, Wait};
use crate::plan::Mode;
use crate::world::kinds::SERVER_ERROR;
use crate::world::ledger::Reported;
use crate::world::rivals::{Ending, Rival, Ticket};
use crate::world::roster::PathId;

/// The permission for one call, by who gave it.
pub(super) enum Pass<'c> {
    Agent(Permit<'c>),
    Batched(BatchedCall<'c>),
    Rival(Ticket),
    Oracle,
}

impl Pass<'_> {
    pub(super) fn may_retry(&self) -> bool {
        if let Self::Batched(call) = self { call.terms.may_retry } else { self.permit().is_none_or(Permit::may_retry) }
    }

    pub(super) fn permit(&self) -> Option<&Permit<'_>> {
        if let Self::Agent(permit) = self { Some(permit) } else { None }
    }
}

impl Applications {
    /// Returns `None` if the call is rejected.
    pub(super) async fn acquire(
        &self,
        request: &Request<'_>,
        to: Destination<'_>,
        rng: &mut StdRng,
    ) -> Option<Pass<'_>> {
        let (Request { callers, wait, .. }, service) = (request, &to.service);
        let batches = self.batches.as_ref().filter(|_| callers.pattern.wait.is_zero());
        if let Some(call) = batches.and_then(|batches| batches.allow(to.name)) {
            return Some(Pass::Batched(call));
        }
        if let Some(client) = &self.client {
            // A declared timeout would replace a shorter one of the policy.
            let is_shortest = self.world.policy_timeout(to.service).is_none_or(|policy| callers.timeout <= policy);
            let timeout =
                (callers.declares_timeout && is_shortest && *wait != Wait::QuietStream).then_some(callers.timeout);
            let options = AcquireOptions { timeout, ..AcquireOptions::default() };
            let client = client.clone().with_wait(callers.pattern.wait);
            let acquired = client.acquire_with(to.name, options).await.map(Permit::into_owned);
            if let Some(rejection) = acquired.as_ref().err().and_then(Rejected::rejection)
                && rejection.reason.code == "calls_overdue"
            {
                self.world.limited(self.host, *service, &rejection.reason.text);
            }
            return acquired.ok().map(Pass::Agent);
        }
        match self.world.mode() {
            Mode::Oracle => self.world.oracle_admits(self.host, *service).then_some(Pass::Oracle),
            mode => {
                let (now, mut rivals) = (self.world.now(), self.rivals());
                let rival = rivals.entry(*service).or_insert_with(|| Rival::of(mode));
                rival.acquire(now, callers.timeout, rng).map(Pass::Rival)
            }
        }
    }

    pub(super) fn report(&self, service: PathId, pass: Pass<'_>, came: CallResult, rng: &mut StdRng) {
        let lies = came == CallResult::Well && self.world.lies(self.host, service);
        let came = if lies { CallResult::Failed(SERVER_ERROR) } else { came };
        let (reported, ending) = match came {
            CallResult::Well => (Reported::Good, Some(Ending::Success)),
            CallResult::Failed(_) | CallResult::Made(_) => (Reported::Failed, Some(Ending::Failure)),
            CallResult::Throttled(_) => (Reported::Failed, Some(Ending::Throttled)),
            CallResult::Late => (Reported::Failed, Some(Ending::Timeout)),
            CallResult::Left { is_overdue: true } => (Reported::Abandoned, Some(Ending::Timeout)),
            CallResult::Refused | CallResult::Left { .. } | CallResult::Quiet { .. } => (Reported::Cancelled, None),
        };
        self.world.reported(self.host, service, reported);
        if let CallResult::Throttled(Some(wait)) = came {
            self.world.asked_to_wait(self.host, service, wait);
        }
        match pass {
            Pass::Oracle => {}
            Pass::Batched(call) => call.report(came, |usual| self.world.failure_kind(service, usual)),
            Pass::Rival(ticket) => {
                let now = self.world.now();
                self.rivals().entry(service).and_modify(|rival| match ending {
                    Some(ending) => rival.report(now, ticket, ending, rng),
                    None => rival.cancel(ticket),
                });
            }
            Pass::Agent(permit) => report_to_agent(permit, came, |usual| self.world.failure_kind(service, usual)),
        }
    }

    fn rivals(&self) -> MutexGuard<'_, BTreeMap<PathId, Rival>> {
        self.rivals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn report_to_agent(permit: Permit<'_>, came: CallResult, kind: impl FnOnce(&str) -> String) {
    match came {
        CallResult::Well => permit.success(),
        CallResult::Failed(usual) | CallResult::Made(usual) => permit.failure(&kind(usual)),
        CallResult::Throttled(wait) => {
            permit.report(wait.into_iter().fold(CallReport::of(Outcome::Throttled), CallReport::retry_after));
        }
        CallResult::Late => permit.timeout(),
        CallResult::Refused | CallResult::Quiet { .. } => permit.cancel(),
        // The library decides whether it is cancelled or abandoned.
        CallResult::Left { .. } => drop(permit),
    }
}
