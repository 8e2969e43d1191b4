//! The permit for a call, and the methods that report its outcome.
//!
//! Reporting consumes the permit and returns at once. A page-admitted success is counted in place; any other outcome is
//! queued, or dropped and counted. A permit dropped without a report is returned, so a call that panics or is cancelled
//! never blocks a half-open breaker's probe. If the caller had waited a while, the agent is told how long, because that
//! is how an outer timeout ends a call to a hanging service (see `hedging`).
//!
//! Most permits come from the page. They take three machine words and their cleanup is one counter update, which is
//! half of why they are cheap. All others are boxed.

mod held;
mod scoped;
#[cfg(any(feature = "reqwest", feature = "tower"))]
mod stream;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

pub(crate) use self::held::HeldPermit;
#[cfg(any(feature = "reqwest", feature = "tower"))]
pub(crate) use self::stream::{DetachedCall, OuterGuard};
use super::holder::{self, Borrow, Registration};
use super::slot::{SlotLoan, SlotSource};
use crate::agent_loss::is_loss;
use crate::client::Client;
use crate::connection::queue::{ConnectionNumber, Priority, QueuedRequest, Ticket};
use crate::error::AskError;
use crate::error::cold_box::ColdBox;
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::page_call::PageCall;
use crate::fast_path::pass::Pass;
use crate::local_breaker::LocalCall;
use crate::pool::{Worker, WorkerId};
use crate::request::RequestScope;
use crate::wire::{self, CallReport, Outcome, Receipt, Request, Response, Retry};

/// Permission to make one call. Use it to report the outcome.
///
/// It borrows the handle that issued it, because reference counting would cost more than the rest of the call.
/// [`Permit::into_owned`] removes the borrow.
#[must_use = "a permit that is dropped without a report counts as an abandoned call"]
#[derive(Debug)]
pub struct Permit<'s>(PermitKind<'s>);

#[derive(Debug)]
enum PermitKind<'s> {
    /// Granted by the page.
    Passed(PageCall<&'s Arc<ServiceEntry>>),
    /// Any other, or one that is to outlive its handle.
    Boxed(ColdBox<BoxedPermit>),
}

#[derive(Debug)]
struct BoxedPermit {
    client: Client,
    entry: Arc<ServiceEntry>,
    grant: GrantSource,
    /// Whether the entry counts this call as resting.
    is_resting: bool,
    /// It is released after the report, so that the agent sees that before the next call.
    worker: Option<Worker>,
    /// An enclosing guard's slot, which is also returned after the report.
    loan: Option<Arc<SlotLoan>>,
    request: Option<RequestScope>,
}

#[derive(Debug)]
enum GrantSource {
    /// Granted by the page.
    Passed(Pass),
    /// Granted by the agent, or unguarded.
    Asked(AgentGrant),
    /// Already reported.
    Ended,
}

/// Where the outcome of a call goes.
#[derive(Debug)]
enum Recipient {
    /// To the agent, which tracks the call.
    Agent(Ticket),
    /// To the agent once it answers again, and to the local breaker if that has allowed the call.
    Backlog(Option<LocalCall>),
    /// To another guard of the same call, or another delegate.
    Guard(Box<dyn Delegate>),
    /// Nowhere: the task holds a permit for this call, and reports with that.
    Holder { _borrow: Borrow },
    /// Nowhere: the agent does not track the call.
    Nobody,
}

/// Takes the outcome of a call in place of the agent.
pub(crate) trait Delegate: std::fmt::Debug + Send + Sync {
    fn report(self: Box<Self>, call: CallReport);

    /// See [`Permit::set_resting`].
    fn set_resting(&mut self, _is_resting: bool) {}

    /// Like `report`, but the outcome does not wait for an enclosing guard, which may run for as long as a stream.
    #[cfg(any(feature = "reqwest", feature = "tower"))]
    fn release(self: Box<Self>, call: CallReport) {
        self.report(call);
    }

    /// Visits the permit that the outcome goes to, if there is one.
    #[cfg(any(feature = "reqwest", feature = "tower"))]
    fn with_permit(&mut self, _visit: &mut dyn FnMut(&mut Permit<'static>)) {}

    /// Returns the guard that has lent that permit.
    #[cfg(any(feature = "reqwest", feature = "tower"))]
    fn lender(&self) -> Option<Arc<dyn OuterGuard>> {
        None
    }
}

/// The terms of a call that the page did not decide.
#[derive(Debug)]
struct AgentGrant {
    recipient: Recipient,
    standing: Standing,
    call_timeout: Option<Duration>,
    lease: Option<Duration>,
    slow_after: Option<Duration>,
    retry: Retry,
    granted_at: Instant,
    /// The delay that a drill injected, which counts as part of the call.
    waited: Duration,
    /// Set while guards in the holder's task may run on this permit.
    registration: Option<Registration>,
    /// The worker of the permit that this one stands for.
    delegated_worker: Option<WorkerId>,
    slot: SlotSource,
}

/// Why a call was allowed. See [`Permit::standing`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The breaker allowed the call.
    Allowed,
    /// The breaker would have rejected the call, but its policy is not fully enforced, as in shadow mode.
    WouldRefuse,
    /// The agent is at one of its limits and does not track this call.
    Untracked,
    /// The agent did not answer, for this reason. The call's outcome is still reported if the agent answers again
    /// within a few seconds.
    Unguarded(AskError),
}

impl<'s> Permit<'s> {
    #[inline(always)]
    pub(crate) fn passed(entry: &'s Arc<ServiceEntry>, pass: Pass) -> Self {
        Self(PermitKind::Passed(PageCall::new(entry, pass)))
    }

    pub(crate) fn granted(
        client: &Client,
        entry: &Arc<ServiceEntry>,
        connection: ConnectionNumber,
        permit: &wire::Permit,
        waited: Duration,
    ) -> Self {
        let asked = AgentGrant {
            recipient: permit.id.map_or(Recipient::Nobody, |id| Recipient::Agent(Ticket { id, connection })),
            standing: match permit.standing {
                wire::Standing::Allowed => Standing::Allowed,
                wire::Standing::WouldRefuse => Standing::WouldRefuse,
                wire::Standing::Untracked => Standing::Untracked,
            },
            call_timeout: permit.timeout_us.map(Duration::from_micros),
            lease: Some(Duration::from_millis(permit.lease_ms)),
            slow_after: permit.slow_us.map(Duration::from_micros),
            retry: permit.retry,
            granted_at: Instant::now(),
            waited,
            registration: None,
            delegated_worker: None,
            slot: SlotSource::default(),
        };
        Self::boxed(client, entry, GrantSource::Asked(asked))
    }

    /// Attaches the worker of a call that has just been allowed.
    pub(crate) fn holding(self, worker: Option<Worker>) -> Self {
        let Some(mut worker) = worker else { return self };
        worker.record_sent(self.parts().1.is_ok(), self.waited());
        let mut permit = self.into_owned();
        if let PermitKind::Boxed(boxed) = &mut permit.0
            && let Some(boxed) = boxed.get_mut()
        {
            boxed.worker = Some(worker);
        }
        permit
    }

    /// Attaches the slot that an inner guard has borrowed.
    pub(crate) fn in_slot(mut self, loan: Option<Arc<SlotLoan>>) -> Self {
        if let PermitKind::Boxed(boxed) = &mut self.0
            && let Some(boxed) = boxed.get_mut()
            && let GrantSource::Asked(asked) = &mut boxed.grant
        {
            asked.slot.loan = loan.as_ref().map(Arc::downgrade).unwrap_or_default();
            boxed.loan = loan;
        }
        self
    }

    pub(crate) fn slot_source(&self) -> SlotSource {
        match self.parts().1 {
            Err(&AgentGrant { recipient: Recipient::Agent(ticket), .. }) => {
                SlotSource { ticket: Some(ticket), ..SlotSource::default() }
            }
            Err(asked) => asked.slot.clone(),
            Ok(_) => SlotSource::default(),
        }
    }

    pub(crate) fn worker_id(&self) -> Option<WorkerId> {
        let PermitKind::Boxed(boxed) = &self.0 else { return None };
        boxed.get()?.worker.as_ref().map(Worker::id).or_else(|| self.parts().1.err()?.delegated_worker)
    }

    /// Returns the delay that a drill injected.
    pub(crate) fn waited(&self) -> Duration {
        match self.parts() {
            (_, Err(asked)) => asked.waited,
            (_, Ok(_)) => Duration::ZERO,
        }
    }

    pub(crate) fn unguarded(
        client: &Client,
        entry: &Arc<ServiceEntry>,
        why: AskError,
        local: Option<LocalCall>,
    ) -> Self {
        let asked = AgentGrant {
            // An invalid name would have the whole batch refused.
            recipient: if is_loss(&why) { Recipient::Backlog(local) } else { Recipient::Nobody },
            standing: Standing::Unguarded(why),
            // Use the last known timeout, so that calls do not hang while the agent is away.
            call_timeout: entry.timeout(),
            lease: None,
            slow_after: None,
            retry: if local.is_some_and(LocalCall::is_probe) { Retry::No } else { Retry::Yes },
            granted_at: Instant::now(),
            waited: Duration::ZERO,
            registration: None,
            delegated_worker: None,
            slot: SlotSource::default(),
        };
        Self::boxed(client, entry, GrantSource::Asked(asked))
    }

    /// Returns a permit for a guard, if the current task holds one that covers its call.
    #[cold]
    pub(crate) fn of_holder(client: &Client, entry: &Arc<ServiceEntry>) -> Option<Self> {
        Some(Self::without_grant(client, entry, Recipient::Holder { _borrow: holder::borrow(entry)? }))
    }

    /// Returns a permit for a call that only its outer guard allows.
    pub(crate) fn honoured(client: &Client, entry: &Arc<ServiceEntry>) -> Self {
        Self::without_grant(client, entry, Recipient::Backlog(None))
    }

    /// Returns a permit whose outcome does not go to the agent.
    pub(crate) fn unreported(client: &Client, entry: &Arc<ServiceEntry>) -> Self {
        Self::without_grant(client, entry, Recipient::Nobody)
    }

    fn without_grant(client: &Client, entry: &Arc<ServiceEntry>, recipient: Recipient) -> Self {
        let asked = AgentGrant {
            recipient,
            standing: Standing::Allowed,
            call_timeout: entry.timeout(),
            lease: None,
            slow_after: entry.slow_after(),
            retry: Retry::No,
            granted_at: Instant::now(),
            waited: Duration::ZERO,
            registration: None,
            delegated_worker: None,
            slot: SlotSource::default(),
        };
        Self::boxed(client, entry, GrantSource::Asked(asked))
    }

    /// Lets guards in the current task run on this permit, if it is for a recovering service.
    pub(crate) fn register(&mut self) {
        if let PermitKind::Boxed(boxed) = &mut self.0
            && let Some(BoxedPermit { entry, grant: GrantSource::Asked(asked), .. }) = boxed.get_mut()
            && matches!((&asked.recipient, asked.retry), (Recipient::Agent(_) | Recipient::Backlog(_), Retry::No))
        {
            asked.registration = Some(Registration::new(entry));
        }
    }

    /// Returns a permit with the same terms, whose outcome goes to `delegate`.
    pub(crate) fn delegated(&self, client: &Client, delegate: Box<dyn Delegate>) -> Permit<'static> {
        let asked = AgentGrant { recipient: Recipient::Guard(delegate), ..self.terms() };
        Permit::boxed(client, self.entry(), GrantSource::Asked(asked))
    }

    /// Like [`Self::delegated`], for a delegate that owns this permit.
    pub(crate) fn wrapped(self, client: &Client, wrap: impl FnOnce(Self) -> Box<dyn Delegate>) -> Permit<'static> {
        let (terms, entry) = (self.terms(), Arc::clone(self.entry()));
        let granted_at = self.parts().1.err().map_or(terms.granted_at, |asked| asked.granted_at);
        let asked = AgentGrant { recipient: Recipient::Guard(wrap(self)), granted_at, ..terms };
        Permit::boxed(client, &entry, GrantSource::Asked(asked))
    }

    fn terms(&self) -> AgentGrant {
        AgentGrant {
            recipient: Recipient::Nobody,
            standing: self.standing().clone(),
            call_timeout: self.call_timeout(),
            lease: self.lease(),
            slow_after: self.slow_after(),
            retry: if self.may_retry() { Retry::Yes } else { Retry::No },
            granted_at: Instant::now(),
            waited: Duration::ZERO,
            registration: None,
            delegated_worker: self.worker_id(),
            slot: self.slot_source(),
        }
    }

    pub(crate) fn entry(&self) -> &Arc<ServiceEntry> {
        self.parts().0
    }

    /// Returns whether the agent tracks this permit.
    pub(crate) fn is_from_agent(&self) -> bool {
        self.parts().1.is_err_and(|asked| matches!(asked.recipient, Recipient::Agent(_)))
    }

    pub(crate) fn is_unguarded(&self) -> bool {
        matches!(self.standing(), Standing::Unguarded(_))
    }

    /// Returns whether this is the local breaker's probe, or a loan of it.
    pub(crate) fn is_local_probe(&self) -> bool {
        self.is_unguarded() && !self.may_retry()
    }

    /// Returns whether the agent granted this permit a while ago, and no page would show an override since then.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        const TRUSTED_FOR: Duration = Duration::from_secs(1);
        let (entry, grant) = self.parts();
        entry.last_word().is_none() && grant.is_err_and(|asked| asked.granted_at.elapsed() > TRUSTED_FOR)
    }

    /// Returns whether the page granted this permit, under a decision that has changed since.
    pub(crate) fn is_outdated(&self) -> bool {
        let (entry, pass) = self.parts();
        pass.is_ok_and(|pass| !entry.still_counts(pass))
    }

    /// Sets whether the call of an owned permit is open without waiting for the service. The agent would take it for a
    /// hang.
    pub(crate) fn set_resting(&mut self, is_resting: bool) {
        let PermitKind::Boxed(boxed) = &mut self.0 else { return };
        let Some(boxed) = boxed.get_mut() else { return };
        if let Some(worker) = &mut boxed.worker {
            worker.set_resting(is_resting);
        }
        match &mut boxed.grant {
            GrantSource::Passed(_) => boxed.set_resting(is_resting),
            GrantSource::Asked(AgentGrant { recipient: Recipient::Guard(guard), .. }) => guard.set_resting(is_resting),
            GrantSource::Asked(_) | GrantSource::Ended => {}
        }
    }

    /// Converts to a permit without a borrow.
    #[inline]
    pub(crate) fn into_held(self) -> HeldPermit {
        match self.0 {
            PermitKind::Passed(passage) => {
                let (entry, pass) = passage.hand_over();
                HeldPermit::Passed(PageCall::new(Arc::clone(entry), pass))
            }
            PermitKind::Boxed(boxed) => HeldPermit::Boxed(Permit(PermitKind::Boxed(boxed))),
        }
    }

    fn boxed(client: &Client, entry: &Arc<ServiceEntry>, grant: GrantSource) -> Self {
        Self(PermitKind::Boxed(ColdBox::new(BoxedPermit {
            client: client.clone(),
            entry: Arc::clone(entry),
            grant,
            is_resting: false,
            worker: None,
            loan: None,
            request: None,
        })))
    }

    /// Converts to a permit that holds its own client handle, and so can move into another task or a struct.
    /// Permits borrow by default, because reference counting costs three times as much as the rest of a call.
    pub fn into_owned(self) -> Permit<'static> {
        match self.0 {
            PermitKind::Passed(passage) => {
                let (entry, pass) = passage.hand_over();
                let client = entry.client().expect("invariant: whoever has borrowed a permit has its client");
                Permit::boxed(&client, entry, GrantSource::Passed(pass))
            }
            PermitKind::Boxed(boxed) => Permit(PermitKind::Boxed(boxed)),
        }
    }

    /// Returns why the call was allowed: by the breaker, or for example because no agent answered.
    #[must_use]
    pub fn standing(&self) -> &Standing {
        match self.parts() {
            (_, Ok(pass)) if pass.would_be_rejected() => &WOULD_REJECT,
            (_, Ok(_)) => &ALLOWED,
            (_, Err(asked)) => &asked.standing,
        }
    }

    /// Returns the policy's timeout for the rest of the call, if any.
    #[must_use]
    pub fn call_timeout(&self) -> Option<Duration> {
        match self.parts() {
            (entry, Ok(_)) => entry.timeout(),
            (_, Err(asked)) => asked.call_timeout.map(|timeout| timeout.saturating_sub(asked.waited)),
        }
    }

    /// Returns how long after issuing the permit the agent accepts its report; `None` if there is no limit.
    #[must_use]
    pub fn lease(&self) -> Option<Duration> {
        self.parts().1.err().and_then(|asked| asked.lease)
    }

    /// Returns the slow-call threshold; `None` if the policy does not judge latency.
    #[must_use]
    pub fn slow_after(&self) -> Option<Duration> {
        match self.parts() {
            (entry, Ok(_)) => entry.slow_after(),
            (_, Err(asked)) => asked.slow_after,
        }
    }

    /// Returns whether the call may be retried if it fails. It may not while the service recovers, because retries
    /// would overload it again.
    #[must_use]
    pub fn may_retry(&self) -> bool {
        match self.parts().1 {
            Ok(pass) => pass.may_retry(),
            Err(asked) => asked.retry == Retry::Yes,
        }
    }

    /// Reports a success.
    #[inline(always)]
    pub fn success(self) {
        if holder::follows_guard() {
            return self.succeed_after_guard(None);
        }
        match self.0 {
            PermitKind::Passed(passage) => passage.succeeded(None),
            PermitKind::Boxed(boxed) => report_boxed(boxed, CallReport::success()),
        }
    }

    /// Reports a success with its latency.
    #[inline(always)]
    pub fn success_after(self, took: Duration) {
        if holder::follows_guard() {
            return self.succeed_after_guard(Some(took));
        }
        match self.0 {
            PermitKind::Passed(passage) => passage.succeeded(Some(nanos(took))),
            PermitKind::Boxed(boxed) => report_boxed(boxed, CallReport::success().took(took)),
        }
    }

    #[cold]
    #[inline(never)]
    fn succeed_after_guard(self, took: Option<Duration>) {
        self.report(CallReport { duration_us: took.map(wire::micros), ..CallReport::success() });
    }

    /// Reports a failure of a kind such as `connect` or `http_503`.
    pub fn failure(self, kind: &str) {
        self.report(CallReport::failure(kind));
    }

    /// Reports a timeout.
    pub fn timeout(self) {
        self.report(CallReport::of(Outcome::Timeout));
    }

    /// Reports that the service shed the call (429).
    pub fn throttled(self) {
        self.report(CallReport::of(Outcome::Throttled));
    }

    /// Reports an outcome that says nothing about the service.
    pub fn ignored(self) {
        self.report(CallReport::of(Outcome::Ignored));
    }

    /// Reports that the call was not made. Dropping a permit at once does the same; dropping it later reports the call
    /// as abandoned.
    pub fn cancel(self) {
        self.report(CallReport::of(Outcome::Cancelled));
    }

    /// Reports any outcome. If the report has no duration and the policy needs one, it is measured from when the permit
    /// was issued.
    ///
    /// A cancelled call returns the permit without counting. The same happens if a guard that ran while this permit was
    /// held has just reported the call, so that the call counts only once.
    pub fn report(self, call: CallReport) {
        let is_registered = self.parts().1.is_err_and(|asked| asked.registration.is_some());
        // A guard that runs on a registered permit leaves the report to its holder.
        let is_repeated =
            holder::is_reported(self.entry(), call.outcome) && (!is_registered || holder::was_uncounted());
        self.deliver(if is_repeated { CallReport::of(Outcome::Cancelled) } else { call });
    }

    /// Reports an outcome, whichever guard has ended before.
    pub(crate) fn deliver(self, call: CallReport) {
        match self.0 {
            PermitKind::Passed(passage) => passage.report(call),
            PermitKind::Boxed(boxed) => report_boxed(boxed, call),
        }
    }

    /// Reports an outcome without waiting for the enclosing guards.
    #[cfg(any(feature = "reqwest", feature = "tower"))]
    pub(crate) fn release(mut self, call: CallReport) {
        if let PermitKind::Boxed(boxed) = &mut self.0
            && let Some(BoxedPermit { grant: GrantSource::Asked(asked), .. }) = boxed.get_mut()
        {
            match std::mem::replace(&mut asked.recipient, Recipient::Nobody) {
                Recipient::Guard(delegate) => delegate.release(timed(call.clone(), asked.granted_at)),
                other => asked.recipient = other,
            }
        }
        self.deliver(call);
    }

    /// Reports and waits for the agent's receipt under the client's deadline. Returns `None` if nothing was sent.
    ///
    /// # Errors
    /// [`AskError`]; [`AskError::NoAgent`] also if the connection that held the permit has ended.
    pub async fn report_and_wait(self, call: CallReport) -> Result<Option<Receipt>, AskError> {
        let Permit(PermitKind::Boxed(boxed)) = self.into_owned() else { return Ok(None) };
        let Some(mut boxed) = boxed.take() else { return Ok(None) };
        boxed.set_outcome(&call);
        let (request, connection) = match std::mem::replace(&mut boxed.grant, GrantSource::Ended) {
            GrantSource::Passed(pass) => {
                boxed.entry.ended();
                boxed.entry.count_for_retries(&call);
                (pass.reportable(&boxed.entry, call).map(|call| boxed.entry.report(call)), None)
            }
            GrantSource::Asked(asked) => match asked.recipient {
                Recipient::Agent(Ticket { id, connection }) => {
                    (Some(ending(&boxed.entry, id, asked.granted_at, call)), Some(connection))
                }
                Recipient::Backlog(_) | Recipient::Guard(_) | Recipient::Holder { .. } | Recipient::Nobody => {
                    boxed.grant = GrantSource::Asked(asked);
                    boxed.end(Some(call));
                    (None, None)
                }
            },
            GrantSource::Ended => (None, None),
        };
        boxed.worker = None;
        let Some(request) = request else { return Ok(None) };
        match boxed.client.exchange(request, connection, boxed.client.deadline()).await?.response {
            Response::Reported(receipt) => Ok(Some(receipt)),
            _ => Err(AskError::protocol("unexpected response to a report")),
        }
    }

    fn parts(&self) -> (&Arc<ServiceEntry>, Result<Pass, &AgentGrant>) {
        match &self.0 {
            PermitKind::Passed(passage) => (passage.entry(), Ok(passage.pass())),
            PermitKind::Boxed(boxed) => {
                let boxed = boxed.get().expect("invariant: taken only where the permit is used up");
                match &boxed.grant {
                    GrantSource::Passed(pass) => (&boxed.entry, Ok(*pass)),
                    GrantSource::Asked(asked) => (&boxed.entry, Err(asked)),
                    GrantSource::Ended => unreachable!("invariant: who ends a call has used up its permit"),
                }
            }
        }
    }
}

/// Builds the request that ends a call with the agent's permit.
fn ending(entry: &ServiceEntry, permit: u64, granted_at: Instant, call: CallReport) -> Request {
    entry.permit_ended();
    if matches!(call.outcome, Outcome::Success | Outcome::Failure) {
        entry.set_streams_hang(false);
    }
    let took = granted_at.elapsed();
    match call.outcome {
        Outcome::Cancelled => return Request::Cancel { permit },
        Outcome::Success => entry.answered(took),
        _ => {}
    }
    let call = timed(call, granted_at);
    entry.count_for_retries(&call);
    Request::Report { permit, call: call.fitting() }
}

/// Adds the time since the grant, unless the report has a duration.
fn timed(call: CallReport, granted_at: Instant) -> CallReport {
    if call.duration_us.is_some() { call } else { call.took(granted_at.elapsed()) }
}

impl AgentGrant {
    /// Returns the outcome of a call that was dropped without a report.
    fn left(&self, entry: &ServiceEntry) -> CallReport {
        let is_abandoned = entry.was_abandoned(self.granted_at.elapsed());
        CallReport::of(if is_abandoned { Outcome::Abandoned } else { Outcome::Cancelled })
    }
}

impl BoxedPermit {
    fn set_resting(&mut self, is_resting: bool) {
        if std::mem::replace(&mut self.is_resting, is_resting) != is_resting {
            self.entry.count_resting(is_resting);
        }
    }

    fn set_outcome(&mut self, call: &CallReport) {
        if let Some(worker) = &mut self.worker {
            worker.set_outcome(call);
        }
        if let Some(request) = &self.request {
            request.record(&self.entry, call);
        }
    }

    /// Ends the call. `reported` is `None` if the permit was dropped.
    fn end(&mut self, reported: Option<CallReport>) {
        self.set_resting(false);
        match std::mem::replace(&mut self.grant, GrantSource::Ended) {
            GrantSource::Passed(pass) => match reported.map(CallReport::counted) {
                Some(call) => {
                    self.set_outcome(&call);
                    pass.report(&self.entry, call);
                }
                None => {
                    let by_worker = || Some(self.entry.was_abandoned(self.worker.as_ref()?.took(Instant::now())));
                    if pass.leave(&self.entry).or_else(by_worker) == Some(true) {
                        self.set_outcome(&CallReport::of(Outcome::Abandoned));
                    }
                }
            },
            GrantSource::Asked(asked) => {
                let call = reported.unwrap_or_else(|| asked.left(&self.entry));
                let call = if matches!(asked.recipient, Recipient::Guard(_)) { call } else { call.counted() };
                self.set_outcome(&call);
                match asked.recipient {
                    Recipient::Agent(Ticket { id, connection }) => {
                        let request = ending(&self.entry, id, asked.granted_at, call);
                        self.client.enqueue(QueuedRequest::one_way(request, Some(connection), 1), Priority::Always);
                    }
                    Recipient::Backlog(local) => {
                        let call = timed(call, asked.granted_at);
                        if let Some(local) = local {
                            self.client.report_locally(&self.entry, local, &call);
                        }
                        self.client.report_later(self.entry.path(), call);
                    }
                    Recipient::Guard(delegate) => delegate.report(timed(call, asked.granted_at)),
                    Recipient::Holder { .. } | Recipient::Nobody => {}
                }
            }
            GrantSource::Ended => {}
        }
    }
}

impl Drop for BoxedPermit {
    fn drop(&mut self) {
        self.end(None);
    }
}

#[cold]
fn report_boxed(boxed: ColdBox<BoxedPermit>, call: CallReport) {
    if let Some(mut boxed) = boxed.take() {
        boxed.end(Some(call));
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

static ALLOWED: Standing = Standing::Allowed;
static WOULD_REJECT: Standing = Standing::WouldRefuse;
