//! The permit for a call, and the methods that report its outcome.
//!
//! Reporting consumes the permit and returns at once. A page-admitted success is counted in place; any other outcome is
//! queued, or dropped and counted. A permit dropped without a report is returned, so a call that panics or is cancelled
//! never blocks a half-open breaker's probe. If the caller had waited a while, the agent is told how long, because that
//! is how an outer timeout ends a call to a hanging service (see `hedging`).
//!
//! Most permits come from the page. They take three machine words and their cleanup is one counter update, which is
//! half of why they are cheap. All others are boxed.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::client::Client;
use crate::cold_box::ColdBox;
use crate::entry::ServiceEntry;
use crate::error::AskError;
use crate::page_call::PageCall;
use crate::pass::Pass;
use crate::queue::{ConnectionNumber, QueuedRequest};
use crate::wire::{self, CallReport, Outcome, Receipt, Request, Response, Retry};

/// Permission to make one call. Use it to report the outcome.
///
/// It borrows the handle that issued it, because reference counting would cost more than the rest of the call.
/// [`Permit::into_owned`] removes the borrow.
#[must_use = "a permit dropped without a word says that the caller has given up"]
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

/// The terms of a call for which the agent was asked.
#[derive(Debug)]
struct AgentGrant {
    /// Identifies the permit, if the agent tracks the call.
    ticket: Option<Ticket>,
    standing: Standing,
    call_timeout: Option<Duration>,
    lease: Option<Duration>,
    slow_after: Option<Duration>,
    retry: Retry,
    granted_at: Instant,
    /// The delay that a drill injected, which counts as part of the call.
    waited: Duration,
}

/// How a call was let through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// By the breaker.
    Allowed,
    /// The breaker would have refused, but its policy is enforced for part of the traffic only.
    WouldRefuse,
    /// The agent is at one of its limits and does not track this call.
    Untracked,
    /// The agent did not answer, for this reason. Reports are discarded.
    Unguarded(AskError),
}

#[derive(Clone, Copy, Debug)]
struct Ticket {
    id: u64,
    connection: ConnectionNumber,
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
            ticket: permit.id.map(|id| Ticket { id, connection }),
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
        };
        Self::boxed(client, entry, GrantSource::Asked(asked))
    }

    /// Returns the delay that a drill injected.
    pub(crate) fn waited(&self) -> Duration {
        match self.parts() {
            (_, Err(asked)) => asked.waited,
            (_, Ok(_)) => Duration::ZERO,
        }
    }

    pub(crate) fn unguarded(client: &Client, entry: &Arc<ServiceEntry>, why: AskError) -> Self {
        let asked = AgentGrant {
            ticket: None,
            standing: Standing::Unguarded(why),
            // Use the last known timeout, so that calls do not hang while the agent is away.
            call_timeout: entry.timeout(),
            lease: None,
            slow_after: None,
            retry: Retry::Yes,
            granted_at: Instant::now(),
            waited: Duration::ZERO,
        };
        Self::boxed(client, entry, GrantSource::Asked(asked))
    }

    fn boxed(client: &Client, entry: &Arc<ServiceEntry>, grant: GrantSource) -> Self {
        Self(PermitKind::Boxed(ColdBox::new(BoxedPermit { client: client.clone(), entry: Arc::clone(entry), grant })))
    }

    /// Converts to a permit that holds its own client handle, and so can move into another task or a struct.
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

    /// How the call was let through.
    #[must_use]
    pub fn standing(&self) -> &Standing {
        match self.parts() {
            (_, Ok(pass)) if pass.would_be_refused() => &WOULD_REFUSE,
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

    /// Returns how long after the grant the agent accepts a report; `None` if there is no limit.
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
        match self.0 {
            PermitKind::Passed(passage) => passage.succeeded(None),
            PermitKind::Boxed(boxed) => report_boxed(boxed, CallReport::success()),
        }
    }

    /// Reports a success with its latency.
    #[inline(always)]
    pub fn success_after(self, took: Duration) {
        match self.0 {
            PermitKind::Passed(passage) => passage.succeeded(Some(nanos(took))),
            PermitKind::Boxed(boxed) => report_boxed(boxed, CallReport::success().took(took)),
        }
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

    /// Reports any outcome. A missing duration is measured from the grant, if needed. A cancelled call returns the
    /// permit.
    pub fn report(self, call: CallReport) {
        match self.0 {
            PermitKind::Passed(passage) => passage.report(call),
            PermitKind::Boxed(boxed) => report_boxed(boxed, call),
        }
    }

    /// Reports and waits for the agent's receipt under the client's deadline. Returns `None` if nothing was sent.
    ///
    /// # Errors
    /// [`AskError`]; [`AskError::NoAgent`] also if the connection that held the permit has ended.
    pub async fn report_and_wait(self, call: CallReport) -> Result<Option<Receipt>, AskError> {
        let Permit(PermitKind::Boxed(boxed)) = self.into_owned() else { return Ok(None) };
        let Some(mut boxed) = boxed.take() else { return Ok(None) };
        let (request, connection) = match std::mem::replace(&mut boxed.grant, GrantSource::Ended) {
            GrantSource::Passed(pass) => {
                boxed.entry.ended();
                (pass.reportable(&boxed.entry, call).map(|call| boxed.entry.report(call)), None)
            }
            GrantSource::Asked(asked) => match asked.ticket {
                Some(Ticket { id, connection }) => (Some(asked.ending(&boxed.entry, id, call)), Some(connection)),
                None => (None, None),
            },
            GrantSource::Ended => (None, None),
        };
        let Some(request) = request else { return Ok(None) };
        match boxed.client.exchange(request, connection, boxed.client.deadline()).await?.response {
            Response::Reported(receipt) => Ok(Some(receipt)),
            _ => Err(AskError::protocol("a report was not answered by a receipt")),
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

/// A permit for `'static` futures. It costs more than a borrowed permit and less than an owned one.
#[cfg(any(feature = "reqwest", feature = "tower"))]
#[derive(Debug)]
pub(crate) enum HeldPermit {
    /// Granted by the page.
    Passed(PageCall<Arc<ServiceEntry>>),
    /// Any other.
    Boxed(Permit<'static>),
}

#[cfg(any(feature = "reqwest", feature = "tower"))]
impl HeldPermit {
    #[inline]
    pub(crate) fn report(self, call: CallReport) {
        match self {
            Self::Passed(passage) => passage.report(call),
            Self::Boxed(permit) => permit.report(call),
        }
    }

    /// Ends a call whose response body was dropped. `hung_for` is how long the reader had been waiting for more.
    pub(crate) fn stop(self, hung_for: Option<Duration>) {
        let entry = match &self {
            Self::Passed(passage) => passage.entry(),
            Self::Boxed(permit) => permit.parts().0,
        };
        let given_up = hung_for.filter(|time| entry.was_abandoned(*time));
        self.report(given_up.map_or_else(CallReport::success, |time| CallReport::of(Outcome::Abandoned).took(time)));
    }

    pub(crate) fn slow_after(&self) -> Option<Duration> {
        match self {
            Self::Passed(passage) => passage.entry().slow_after(),
            Self::Boxed(permit) => permit.slow_after(),
        }
    }

    #[inline]
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Passed(passage) => passage.entry().timeout(),
            Self::Boxed(permit) => permit.call_timeout(),
        }
    }
}

#[cfg(any(feature = "reqwest", feature = "tower"))]
impl From<Permit<'static>> for HeldPermit {
    fn from(permit: Permit<'static>) -> Self {
        Self::Boxed(permit)
    }
}

impl AgentGrant {
    /// Builds the request that ends the call.
    fn ending(&self, entry: &ServiceEntry, permit: u64, call: CallReport) -> Request {
        let took = self.granted_at.elapsed();
        match call.outcome {
            Outcome::Cancelled => return Request::Cancel { permit },
            Outcome::Success => entry.answered(took),
            _ => {}
        }
        let call = if call.duration_us.is_some() { call } else { call.took(took) };
        Request::Report { permit, call: call.fitting() }
    }

    /// Returns the outcome of a call that was dropped without a report.
    fn left(&self, entry: &ServiceEntry) -> CallReport {
        let is_abandoned = entry.was_abandoned(self.granted_at.elapsed());
        CallReport::of(if is_abandoned { Outcome::Abandoned } else { Outcome::Cancelled })
    }
}

impl BoxedPermit {
    /// Ends the call. `reported` is `None` if the permit was dropped.
    fn end(&mut self, reported: Option<CallReport>) {
        match std::mem::replace(&mut self.grant, GrantSource::Ended) {
            GrantSource::Passed(pass) => match reported {
                Some(call) => pass.report(&self.entry, call),
                None => pass.leave(&self.entry),
            },
            GrantSource::Asked(asked) => {
                if let Some(Ticket { id, connection }) = asked.ticket {
                    let call = reported.unwrap_or_else(|| asked.left(&self.entry));
                    let request = asked.ending(&self.entry, id, call);
                    self.client.tell(QueuedRequest::one_way(request, Some(connection), 1));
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
static WOULD_REFUSE: Standing = Standing::WouldRefuse;
