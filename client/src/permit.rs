//! The receipt for a call that may go ahead.
//!
//! Every verb uses the permit up and returns at once: a success by the page is counted where it happens, everything else
//! goes into the client's queue or is dropped and counted. A permit that is dropped without a word is given back, so a call
//! that panics or is cancelled never holds a place in a half-open breaker. Where its caller had waited for a while, the agent is
//! told how long: a time limit outside of the call ends it in this way, and then the service hangs (see `answered`).
//!
//! Most permits are by the page. They are three words, and all there is to clean up is a count; that is half of what makes
//! them cheap. All others are kept on the heap.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::client::Client;
use crate::entry::ServiceEntry;
use crate::error::AskError;
use crate::pass::Pass;
use crate::passage::PageCall;
use crate::queue::{ConnectionNumber, QueuedRequest};
use crate::rare::ColdBox;
use crate::wire::{self, CallReport, Outcome, Receipt, Request, Response, Retry};

/// Says that a call may go ahead; wants to know how it went.
///
/// It borrows the handle it was asked of, because counting who else has it costs more than the whole call;
/// [`Permit::into_owned`] makes one that can go anywhere.
#[must_use = "a permit dropped without a word says that the caller has given up"]
#[derive(Debug)]
pub struct Permit<'s>(PermitKind<'s>);

#[derive(Debug)]
enum PermitKind<'s> {
    /// By the page.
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
    /// By the page.
    Passed(Pass),
    /// By the agent, or for want of it.
    Asked(AgentGrant),
    /// It is over, and was told.
    Ended,
}

/// What is known of a call that was asked for.
#[derive(Debug)]
struct AgentGrant {
    /// What is needed to speak about it, if the agent keeps track of it.
    ticket: Option<Ticket>,
    standing: Standing,
    call_timeout: Option<Duration>,
    lease: Option<Duration>,
    slow_after: Option<Duration>,
    retry: Retry,
    granted_at: Instant,
    /// How long a drill had the caller wait: that is part of the call.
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
    /// Without the agent's word, for this reason; reports go nowhere.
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

    /// How much of the call's time has passed already.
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
            // As the agent said last: without it a call must not wait for ever.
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

    /// The same permit, for another task or a struct: it keeps the client itself.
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

    /// How long the policy lets the call take at most from here on, where it says so.
    #[must_use]
    pub fn call_timeout(&self) -> Option<Duration> {
        match self.parts() {
            (entry, Ok(_)) => entry.timeout(),
            (_, Err(asked)) => asked.call_timeout.map(|timeout| timeout.saturating_sub(asked.waited)),
        }
    }

    /// How long after the grant a report is still taken; `None` if nothing ends it.
    #[must_use]
    pub fn lease(&self) -> Option<Duration> {
        self.parts().1.err().and_then(|asked| asked.lease)
    }

    /// After how long the call counts as slow; `None` where nobody judges by that.
    #[must_use]
    pub fn slow_after(&self) -> Option<Duration> {
        match self.parts() {
            (entry, Ok(_)) => entry.slow_after(),
            (_, Err(asked)) => asked.slow_after,
        }
    }

    /// Whether the call may be tried again if it fails. Not while the service comes back: it has no room for the same call
    /// twice, and whoever tries again all the same keeps it down for all.
    #[must_use]
    pub fn may_retry(&self) -> bool {
        match self.parts().1 {
            Ok(pass) => pass.may_retry(),
            Err(asked) => asked.retry == Retry::Yes,
        }
    }

    /// The call went well.
    #[inline(always)]
    pub fn success(self) {
        match self.0 {
            PermitKind::Passed(passage) => passage.succeeded(None),
            PermitKind::Boxed(boxed) => report_boxed(boxed, CallReport::success()),
        }
    }

    /// The call went well, and took so long.
    #[inline(always)]
    pub fn success_after(self, took: Duration) {
        match self.0 {
            PermitKind::Passed(passage) => passage.succeeded(Some(nanos(took))),
            PermitKind::Boxed(boxed) => report_boxed(boxed, CallReport::success().took(took)),
        }
    }

    /// The call failed, with the kind of failure in a word such as `connect` or `http_503`.
    pub fn failure(self, kind: &str) {
        self.report(CallReport::failure(kind));
    }

    /// The call took too long.
    pub fn timeout(self) {
        self.report(CallReport::of(Outcome::Timeout));
    }

    /// The service refused the call for load (429).
    pub fn throttled(self) {
        self.report(CallReport::of(Outcome::Throttled));
    }

    /// How the call went says nothing about the service.
    pub fn ignored(self) {
        self.report(CallReport::of(Outcome::Ignored));
    }

    /// The call did not happen. A permit that is dropped says the same within moments; later, that the caller has given up.
    pub fn cancel(self) {
        self.report(CallReport::of(Outcome::Cancelled));
    }

    /// Everything that can be said about a call. A duration that is left out is measured from the grant, if anybody wants
    /// to know it; a call that is said to be cancelled gives the permit back.
    pub fn report(self, call: CallReport) {
        match self.0 {
            PermitKind::Passed(passage) => passage.report(call),
            PermitKind::Boxed(boxed) => report_boxed(boxed, call),
        }
    }

    /// The same, and waits for the agent's receipt under the client's deadline; `None` where there is nothing to report
    /// to.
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

/// A permit without a borrow, for futures that go anywhere: dearer than one with it, cheaper than one of its own.
#[cfg(any(feature = "reqwest", feature = "tower"))]
#[derive(Debug)]
pub(crate) enum HeldPermit {
    /// By the page.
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

    /// The caller stops here, of an answer that began well: he has had enough, or has waited so long for more.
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
    /// What tells of the call's end.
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

    /// What the end of a call says that nobody has said anything about.
    fn left(&self, entry: &ServiceEntry) -> CallReport {
        let is_abandoned = entry.was_abandoned(self.granted_at.elapsed());
        CallReport::of(if is_abandoned { Outcome::Abandoned } else { Outcome::Cancelled })
    }
}

impl BoxedPermit {
    /// The call is over. What it came to is said, or the permit was dropped.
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
