//! Decides whether a call gets its second attempt, and records what came of it. `agent/docs/repeating.md` has the rule,
//! and `fast_path/lateness.rs` its numbers.
//!
//! A late call can spend from the retry budget, but not from the earned retries. It also needs credit, which successful
//! calls and winning second attempts earn. If its second attempt is denied, it asks again whenever its age has doubled.
//!
//! While the instances are full, the agent lets a share of the calls ignore the weights. The same share of the second
//! attempts is denied.
//!
//! The trickle of calls to a failing primary is never late. Otherwise, a primary that is slower than its backup could
//! never show that it has recovered.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use crate::call::acquire::spare;
use crate::call::permit::Permit;
use crate::call::service::Service;
use crate::call::{nesting, retry};
use crate::connection::queue::{Priority, QueuedRequest, WaitNote};
use crate::deadline;
use crate::instances::{ChosenCall, Flight, Offer};
use crate::options::AcquireOptions;
use crate::wire::instances::SecondAttempt;
use crate::wire::{CallReport, Outcome, State};

/// One repeatable call. It reports its second attempt when it is dropped. The simulator uses it too.
#[derive(Debug)]
pub struct RepeatableCall<'c, S> {
    service: &'c Service,
    offer: &'c Offer<'c, S>,
    options: AcquireOptions,
    first: Arc<Flight>,
    pub(super) began: Instant,
    /// When the task's deadline ends the first attempt.
    until: Option<Instant>,
    may_retry: bool,
    is_probe: bool,
    is_trial: bool,
    is_blocking: bool,
    /// Why and when the second attempt started.
    second: OnceLock<(Cause, Instant)>,
    is_saved: AtomicBool,
}

/// What happened to the first attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Late,
    Failure,
    /// A failure without a sign of overload, which may spend an earned retry.
    QuickFailure,
}

impl<'c, S: AsRef<str>> RepeatableCall<'c, S> {
    /// Starts the clock, once the first attempt has its permit.
    pub fn begin(
        service: &'c Service,
        offer: &'c Offer<'c, S>,
        options: AcquireOptions,
        permit: &Permit<'_>,
        chosen: &ChosenCall,
    ) -> Self {
        retry::earn_once(service.entry());
        let (began, may_retry) = (Instant::now(), permit.may_retry());
        let is_recovering = || service.client().page_state(permit.entry()).is_some_and(|state| state != State::Closed);
        Self {
            service,
            offer,
            options,
            first: chosen.share(),
            began,
            until: deadline::limit(None).map(|limit| began + limit),
            may_retry,
            is_probe: permit.is_local_probe() || !may_retry && is_recovering(),
            is_trial: chosen.picked().is_trial,
            is_blocking: false,
            second: OnceLock::new(),
            is_saved: false.into(),
        }
    }

    /// Repeats neither a late call nor a timeout.
    #[must_use]
    pub fn blocking(mut self) -> Self {
        self.is_blocking = true;
        self
    }

    pub(super) fn late_after(&self) -> Option<Duration> {
        let can_be_late = !self.is_blocking && !self.is_trial && self.offer.instances.len() > 1;
        self.service.entry().lateness().late_after().filter(|_| can_be_late)
    }

    pub(super) fn has_second(&self) -> bool {
        self.second.get().is_some()
    }

    /// Records the first attempt's outcome. Returns `None` if that is final.
    pub(crate) fn end_first(&self, report: &CallReport) -> Option<Cause> {
        let entry = self.service.entry();
        if report.outcome == Outcome::Success {
            entry.lateness().record_success(self.began.elapsed());
        }
        if !report.is_unserved() || self.is_final() || self.is_blocking && report.outcome == Outcome::Timeout {
            return None;
        }
        Some(if retry::is_quick_failure(entry, report, self.began) { Cause::QuickFailure } else { Cause::Failure })
    }

    /// Starts the second attempt, if it is allowed. It spends from the budgets only then.
    pub(crate) async fn admit_second<P>(
        &self,
        cause: Cause,
        prepare: impl FnOnce() -> Option<P>,
    ) -> Option<(P, Permit<'static>, ChosenCall)> {
        let (client, entry) = (self.service.client(), self.service.entry());
        if self.is_probe || self.is_final() || !self.has_budget(cause) || spare::is_congested(client, entry) {
            return None;
        }
        let chosen = self.first.choose_other(self.offer)?;
        if self.service.state().await.is_some_and(|state| state != State::Closed) {
            return None;
        }
        let prepared = prepare()?;
        let endpoint = chosen.guarded_path(self.service.path()).map(|path| client.service(path));
        let permit = spare::ask(client, endpoint.as_ref().unwrap_or(self.service).entry(), self.options).await?;
        if self.is_final() || !self.spend(cause, &permit) {
            permit.deliver(CallReport::of(Outcome::Cancelled));
            return None;
        }
        self.second.set((cause, Instant::now())).expect("invariant: a call has one second attempt");
        Some((prepared, permit, chosen.started()))
    }

    /// Records the second attempt's outcome. Returns whether the caller gets its result.
    pub(crate) fn end_second(&self, report: &CallReport) -> bool {
        let (entry, &(cause, began)) = (self.service.entry(), self.second.get().expect("invariant: it has started"));
        if cause == Cause::QuickFailure {
            retry::score(entry, report.outcome);
        }
        if report.outcome != Outcome::Success {
            return false;
        }
        entry.lateness().record_success(began.elapsed());
        if cause == Cause::Late {
            entry.lateness().record_win();
            self.first.record_overtaken();
        }
        if let Some(outer) = nesting::enclosing(self.service.client(), entry.path()) {
            outer.record_saved();
        }
        self.is_saved.store(true, Ordering::Relaxed);
        true
    }

    fn is_final(&self) -> bool {
        self.first.is_throttled() || self.until.is_some_and(|until| Instant::now() >= until)
    }

    fn has_budget(&self, cause: Cause) -> bool {
        let entry = self.service.entry();
        let has_retry = self.may_retry && entry.budget().has_retry();
        match cause {
            Cause::Late => has_retry && entry.lateness().has_credit(),
            Cause::Failure => has_retry,
            Cause::QuickFailure => has_retry || entry.retry_account().earned.has_retry(self.may_retry),
        }
    }

    fn spend(&self, cause: Cause, second: &Permit<'_>) -> bool {
        let entry = self.service.entry();
        let spend_budget = || self.may_retry && entry.budget().spend();
        match cause {
            // The agent may have noticed an overload since the first permit.
            Cause::Late => second.may_retry() && entry.lateness().spend(spend_budget),
            Cause::Failure => spend_budget(),
            Cause::QuickFailure => {
                spend_budget() || !second.is_unguarded() && entry.retry_account().earned.spend(self.may_retry)
            }
        }
    }
}

impl<S> Drop for RepeatableCall<'_, S> {
    fn drop(&mut self) {
        let path = self.service.path();
        let Some(&(cause, _)) = self.second.get().filter(|_| crate::name::fault(path).is_none()) else { return };
        let (is_late, has_saved) = (cause == Cause::Late, *self.is_saved.get_mut());
        let wait = Some(WaitNote::SecondAttempt(Box::new(SecondAttempt { service: path.into(), is_late, has_saved })));
        let empty = QueuedRequest::one_way(QueuedRequest::flushing(), None, 0);
        self.service.client().enqueue(QueuedRequest { wait, ..empty }, Priority::Normal);
    }
}
