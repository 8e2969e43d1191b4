//! Acquires permits from the agent, the oracle or a rival rule, depending on the run's mode, and reports their
//! outcomes.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use breaker_client::instances::ChosenCall;
use breaker_client::wire::{CallReport, Outcome};
use breaker_client::{AcquireOptions, Permit, Rejected};
use rand::rngs::StdRng;

use super::batches::BatchedCall;
use super::{Applications, CallResult, Destination, Request, Wait};
use crate::plan::Mode;
use crate::world::kinds::{NOT_FOUND, SERVER_ERROR};
use crate::world::ledger::Reported;
use crate::world::rivals::{Ending, Rival, Ticket};
use crate::world::roster::PathId;

/// The permission for one call, by who gave it.
pub(super) enum Pass<'c> {
    Agent(Permit<'c>, Option<ChosenCall>),
    /// The permit reports to the request's scope.
    Batched(BatchedCall<'c>, Option<Permit<'c>>),
    Rival(Ticket),
    Oracle,
}

impl Pass<'_> {
    pub(super) fn may_retry(&self) -> bool {
        if let Self::Batched(call, _) = self {
            call.terms.may_retry
        } else {
            self.permit().is_none_or(Permit::may_retry)
        }
    }

    pub(super) fn permit(&self) -> Option<&Permit<'_>> {
        if let Self::Agent(permit, _) = self { Some(permit) } else { None }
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
        let (callers, service) = (request.callers, &to.service);
        let batches = self.batches.as_ref().filter(|_| callers.pattern.wait.is_zero());
        if let Some(call) = batches.and_then(|batches| batches.allow(to.name)) {
            return Some(Pass::Batched(call, self.client.as_ref().and_then(|client| client.add_to_request(to.name))));
        }
        if let Some(client) = &self.client {
            let client = client.clone().with_wait(callers.pattern.wait);
            let acquired = client.acquire_with(to.name, self.options(request, to)).await.map(Permit::into_owned);
            return acquired
                .inspect_err(|rejected| self.record_limit(request, to, rejected))
                .ok()
                .map(|permit| Pass::Agent(permit, None));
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

    pub(super) fn options(&self, Request { callers, wait, .. }: &Request<'_>, to: Destination<'_>) -> AcquireOptions {
        // A declared timeout would replace a shorter one of the policy.
        let is_shortest = self.world.policy_timeout(to.service).is_none_or(|policy| callers.timeout <= policy);
        let timeout =
            (callers.declares_timeout && is_shortest && *wait != Wait::QuietStream).then_some(callers.timeout);
        AcquireOptions { timeout, ..AcquireOptions::default() }
    }

    pub(super) fn record_limit(&self, request: &Request<'_>, to: Destination<'_>, rejected: &Rejected) {
        let Some(rejection) = rejected.rejection() else { return };
        match rejection.reason.code.as_str() {
            "calls_overdue" => self.world.limited(self.host, to.service, &rejection.reason.text),
            "rate_limited" => self.world.rate_limited(self.host, to.service, &rejection.service, request.callers),
            _ => {}
        }
    }

    pub(super) fn report(&self, service: PathId, pass: Pass<'_>, came: CallResult, rng: &mut StdRng) {
        let lies = came == CallResult::Well && self.world.lies(self.host, service);
        let came = if lies { CallResult::Failed(SERVER_ERROR) } else { came };
        let (reported, ending) = match came {
            CallResult::Well | CallResult::NotFound => (Reported::Good, Some(Ending::Success)),
            CallResult::Failed(_) | CallResult::Made(_) => (Reported::Failed, Some(Ending::Failure)),
            CallResult::Throttled(_) => (Reported::Failed, Some(Ending::Throttled)),
            CallResult::Late => (Reported::Failed, Some(Ending::Timeout)),
            CallResult::Left { is_overdue: true } => (Reported::Abandoned, Some(Ending::Timeout)),
            CallResult::Rejected | CallResult::Left { .. } | CallResult::Quiet { .. } => (Reported::Cancelled, None),
        };
        self.world.reported(self.host, service, reported);
        if let CallResult::Throttled(Some(wait)) = came {
            self.world.asked_to_wait(self.host, service, wait);
        }
        match pass {
            Pass::Oracle => {}
            Pass::Batched(call, scoped) => {
                call.report(came, |usual| self.world.failure_kind(service, usual));
                if let Some(permit) = scoped.filter(|_| came == CallResult::Well) {
                    permit.success();
                }
            }
            Pass::Rival(ticket) => {
                let now = self.world.now();
                self.rivals().entry(service).and_modify(|rival| match ending {
                    Some(ending) => rival.report(now, ticket, ending, rng),
                    None => rival.cancel(ticket),
                });
            }
            Pass::Agent(permit, chosen) => {
                if let Some(report) = report_of(came, |usual| self.world.failure_kind(service, usual)) {
                    chosen.inspect(|chosen| chosen.end(&report));
                    permit.report(report);
                }
            }
        }
    }

    fn rivals(&self) -> MutexGuard<'_, BTreeMap<PathId, Rival>> {
        self.rivals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn report_of(came: CallResult, kind: impl FnOnce(&str) -> String) -> Option<CallReport> {
    Some(match came {
        CallResult::Well => CallReport::success(),
        CallResult::Failed(usual) | CallResult::Made(usual) => CallReport::failure(kind(usual)),
        CallResult::Throttled(wait) => {
            wait.into_iter().fold(CallReport::of(Outcome::Throttled), CallReport::retry_after)
        }
        CallResult::NotFound => CallReport { kind: Some(NOT_FOUND.to_owned()), ..CallReport::of(Outcome::Ignored) },
        CallResult::Late => CallReport::of(Outcome::Timeout),
        CallResult::Rejected | CallResult::Quiet { .. } => CallReport::of(Outcome::Cancelled),
        // The library decides whether a dropped permit is cancelled or abandoned.
        CallResult::Left { .. } => return None,
    })
}
