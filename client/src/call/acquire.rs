//! The future that acquires a permit. It is usually ready on the first poll.
//!
//! It is written by hand because it is on the hot path: when the page decides, it compiles to a few loads and two
//! stores in the caller's code. The agent's answer is boxed so that the page's answer can stay in registers.

mod agent;
mod scoped;
pub(super) mod spare;
mod waiting;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::holder;
use super::nesting::{self, InnerCall, SharedPermit, Step};
use super::permit::Permit;
use crate::client::Client;
use crate::error::{AskError, Rejected};
use crate::fast_path::entry::{PageDecision, ServiceEntry};
use crate::options::AcquireOptions;
use crate::pool::Worker;
use crate::request;
use crate::wire::{Pick, Purpose, Retry, State, Word};

/// A future that resolves to a permit. It requests the permit when it is first polled.
///
/// # Errors
/// [`Rejected`] if the call is rejected. If no agent answers, the call goes ahead by default, and the permit is
/// [`crate::Standing::Unguarded`].
#[must_use = "it does nothing unless awaited"]
pub struct Acquire<'s> {
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    /// Which side samples the call. Set if the page was already read and deferred to the agent.
    decided: Option<Pick>,
    asking: Option<AgentExchange<'s>>,
    user: User,
    /// Whether a rejection from the agent goes to the listener.
    notifies: bool,
    /// Whether the request scope has already counted this call.
    is_counted: bool,
}

/// Who gets the permit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum User {
    /// The application, which reports with it.
    Holder,
    /// A guard, which runs the call.
    Guard,
}

type AcquireResult<'s> = Result<Permit<'s>, Rejected>;
type AgentExchange<'s> = Pin<Box<dyn Future<Output = AcquireResult<'s>> + Send + 's>>;

impl<'s> Acquire<'s> {
    #[inline(always)]
    pub(crate) fn new(client: &'s Client, entry: &'s Arc<ServiceEntry>, options: AcquireOptions) -> Self {
        Self {
            client,
            entry,
            options,
            decided: None,
            asking: None,
            user: User::Holder,
            notifies: true,
            is_counted: false,
        }
    }

    /// Acquires for a guard, which may run on a permit that its task already holds.
    #[inline(always)]
    pub(crate) fn for_guard(self) -> Self {
        Self { user: User::Guard, ..self }
    }

    /// Acquires for a choice, which is one call however many permits it asks for.
    #[inline(always)]
    pub(crate) fn for_choice(self) -> Self {
        Self { is_counted: true, ..self.for_guard() }
    }

    /// Leaves it to the caller to tell the listener of a rejection, after [`Self::at_once`] has failed.
    pub(crate) fn without_event(self) -> Self {
        Self { notifies: false, ..self }
    }

    #[inline(always)]
    fn of_holder(&self) -> Option<Permit<'s>> {
        let is_possible = self.user == User::Guard && holder::is_any_registered();
        if is_possible { Permit::of_holder(self.client, self.entry) } else { None }
    }

    /// Returns an unguarded permit without asking the agent.
    pub(crate) fn unguarded(self, why: &str) -> Permit<'s> {
        self.client.tally().unguarded.one();
        Permit::unguarded(self.client, self.entry, AskError::NoAgent(why.into()), None)
    }

    /// Records that the page was already read, so that the call is not sampled twice.
    pub(crate) fn decided(self, pick: Pick) -> Self {
        Self { decided: Some(pick), ..self }
    }

    /// Returns the answer if the page can give it. It does not tell the listener.
    ///
    /// # Errors
    /// Returns `self` if the agent must be asked.
    #[inline(always)]
    pub(crate) fn at_once(mut self) -> Result<AcquireResult<'s>, Self> {
        if request::is_inside() {
            match self.join_request() {
                Some(answer) => return Ok(*answer),
                None if self.asking.is_some() => return Err(self),
                None => {}
            }
        }
        if nesting::is_inside() && nesting::enclosing(self.client, self.entry.path()).is_some() {
            return Err(self);
        }
        holder::acquiring();
        if let Some(permit) = self.of_holder() {
            return Ok(Ok(permit));
        }
        match self.client.decide_at_once(self.entry, self.options.measured_by) {
            PageDecision::Go(pass) => Ok(Ok(Permit::passed(self.entry, pass))),
            PageDecision::Reject { word, until } => Ok(Err(Rejected::by_page(word, until))),
            PageDecision::Ask(pick) => Err(self.decided(pick)),
        }
    }

    #[cold]
    fn ask(&mut self, pick: Pick, context: &mut Context<'_>) -> Poll<Box<AcquireResult<'s>>> {
        self.asking = Some(Box::pin(ask(self.client, self.entry, self.options, Some(pick), None)));
        self.poll_asking(context)
    }

    /// Starts sharing the permit of an enclosing guard, if there is a related one.
    #[cold]
    fn join_enclosing(&mut self) {
        if let Some(outer) = nesting::enclosing(self.client, self.entry.path()) {
            self.asking = Some(inside(outer, self.client, self.entry, self.options));
        }
    }

    #[cold]
    fn poll_asking(&mut self, context: &mut Context<'_>) -> Poll<Box<AcquireResult<'s>>> {
        let asking = self.asking.as_mut().expect("invariant: called only while the agent is asked");
        let mut answer = ready!(asking.as_mut().poll(context));
        holder::acquiring();
        if let (Ok(permit), User::Holder) = (&mut answer, self.user) {
            permit.register();
        }
        if let (Err(rejected), true) = (&answer, self.notifies) {
            self.client.notify_rejected(self.entry, rejected);
        }
        Poll::Ready(Box::new(answer))
    }
}

impl<'s> Future for Acquire<'s> {
    type Output = AcquireResult<'s>;

    #[inline(always)]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<AcquireResult<'s>> {
        if request::is_inside()
            && self.asking.is_none()
            && self.decided.is_none()
            && let Some(answer) = self.join_request()
        {
            return Poll::Ready((*answer).inspect_err(|rejected| self.client.notify_rejected(self.entry, rejected)));
        }
        if nesting::is_inside() && self.asking.is_none() {
            self.join_enclosing();
        }
        if self.asking.is_some() {
            return self.poll_asking(context).map(|answer| *answer);
        }
        if let Some(pick) = self.decided {
            return self.ask(pick, context).map(|answer| *answer);
        }
        holder::acquiring();
        if let Some(permit) = self.of_holder() {
            return Poll::Ready(Ok(permit));
        }
        match self.client.decide_at_once(self.entry, self.options.measured_by) {
            PageDecision::Go(pass) => Poll::Ready(Ok(Permit::passed(self.entry, pass))),
            PageDecision::Reject { word, until } => {
                Poll::Ready(Err(self.client.reject_by_page(self.entry, word, until)))
            }
            PageDecision::Ask(pick) => self.ask(pick, context).map(|answer| *answer),
        }
    }
}

/// Acquires a permit that the page could not decide at once.
async fn ask<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Option<Pick>,
    inner: Option<&InnerCall>,
) -> AcquireResult<'s> {
    if !client.wait().is_zero() {
        return Box::pin(waiting::ask(client, entry, options, inner)).await;
    }
    // The page has not been read for a call that needs a worker.
    let pick = pick.filter(|pick| *pick == Pick::Client || !entry.needs_worker());
    let pick = pick.or_else(|| entry.must_ask().then_some(Pick::Agent));
    let worker = client.take_worker(entry).await?;
    Ok(ask_breaker(client, entry, options, pick, inner, worker.as_ref()).await?.holding(worker))
}

async fn ask_breaker<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Option<Pick>,
    inner: Option<&InnerCall>,
    worker: Option<&Worker>,
) -> AcquireResult<'s> {
    let resumes = || client.liveness().is_live() && entry.resume();
    let has_held_slot = inner.is_some_and(|inner| inner.occupy(entry, worker).is_some());
    let continues = scoped::continues(client, entry);
    // The page counts a held slot as taken.
    let decide = || match continues || has_held_slot && !entry.is_open() {
        true => entry.pass_or_ask(options.measured_by),
        false => entry.decide(options.measured_by),
    };
    let mut decision = pick.map_or_else(decide, PageDecision::Ask);
    if matches!(decision, PageDecision::Ask(Pick::Agent)) && !entry.has_slot() {
        if resumes() {
            client.locate(entry, None);
        }
        // Another call may have restored the slot at the same time.
        decision = decide();
    }
    let pick = match decision {
        PageDecision::Go(pass) => return Ok(Permit::passed(entry, pass)),
        PageDecision::Reject { word, until } => return Err(Rejected::by_page(word, until)),
        PageDecision::Ask(pick) => pick,
    };
    let _turn = match entry.purpose() {
        Some((word, Purpose::Probe)) if !continues => {
            Some(entry.take_probe_turn().ok_or_else(|| entry.reject_without_permit(word))?)
        }
        _ => None,
    };
    // Boxed, so that a call that only needs a worker has a small future.
    Box::pin(agent::ask(client, entry, options, pick, inner, worker)).await
}

/// Acquires a permit inside a related guard.
pub(crate) fn inside<'s>(
    outer: Arc<SharedPermit>,
    client: &Client,
    entry: &Arc<ServiceEntry>,
    options: AcquireOptions,
) -> AgentExchange<'s> {
    let service = (client.clone(), Arc::clone(entry));
    Box::pin(async move {
        let inner = InnerCall::begin(Arc::clone(&outer));
        let permit = ask_inside(&inner, Some(outer), service, options, None, false).await?;
        Ok(permit.into_owned().in_slot(inner.take_loan()))
    })
}

/// Acquires a permit inside related guards, of which `outer` is the nearest. `parent` is the service of a guard that
/// has returned its permit for this call to take over.
fn ask_inside(
    inner: &InnerCall,
    outer: Option<Arc<SharedPermit>>,
    (client, entry): (Client, Arc<ServiceEntry>),
    options: AcquireOptions,
    parent: Option<Arc<ServiceEntry>>,
    is_honoured: bool,
) -> AgentExchange<'_> {
    Box::pin(async move {
        let Some(outer) = outer else {
            let permit = match parent.filter(|_| client.wait().is_zero()) {
                _ if is_honoured => return honour(client, &entry, options, inner).await,
                Some(parent) => {
                    let worker = client.take_worker(&entry).await?;
                    let pick = pick_after(&parent, &entry);
                    agent::ask(&client, &entry, options, pick, Some(inner), worker.as_ref()).await?.holding(worker)
                }
                None => ask(&client, &entry, options, None, Some(inner)).await?,
            };
            return Ok(permit.into_owned());
        };
        // An outcome counts for a service and its parents, so the deeper one takes it.
        let is_outer_deeper = outer.entry.path().len() >= entry.path().len();
        let own = (client, entry);
        let target = if is_outer_deeper {
            (outer.client.clone().with_wait(own.0.wait()), Arc::clone(&outer.entry))
        } else {
            own.clone()
        };
        match outer.lend(&target.1, inner.is_parallel()) {
            Step::Borrowed(permit) => Ok(permit),
            Step::Acquire { loan, is_handover, honours } => {
                let parent = is_handover.then(|| Arc::clone(&outer.entry));
                // The agent does not lend an endpoint's slot to a call of its parent.
                let may_borrow_slot = || {
                    (!inner.is_parallel() || !own.0.wait().max(options.wait).is_zero())
                        && outer.client.pool().ledger().has_max_concurrent(&outer.entry)
                };
                let service = if loan.is_borrower() || may_borrow_slot() { target } else { own };
                let permit =
                    ask_inside(inner, outer.outer.clone(), service, options, parent, is_honoured || honours).await?;
                Ok(loan.complete(permit.into_owned()))
            }
        }
    })
}

/// Allows a further call inside a guard of the same service, unless an operator forbids it.
async fn honour(
    client: Client,
    entry: &Arc<ServiceEntry>,
    options: AcquireOptions,
    inner: &InnerCall,
) -> AcquireResult<'static> {
    let client = client.with_wait(Duration::ZERO);
    let restriction = entry.word().filter(|word| !word.lets_all_go()).and_then(Word::decision);
    // The agent would count its rejection.
    if restriction.is_none_or(|decision| decision.retry == Retry::Yes) {
        match ask(&client, entry, AcquireOptions { wait: Duration::ZERO, ..options }, None, Some(inner)).await {
            Err(rejected) if rejected.state() != State::ForcedOpen => {}
            answer => return answer.map(Permit::into_owned),
        }
    }
    Ok(Permit::honoured(&client, entry))
}

/// Returns which side samples a call that its parent's share has already admitted. The agent does only if the instance
/// has a smaller share of its own.
fn pick_after(parent: &ServiceEntry, instance: &ServiceEntry) -> Pick {
    match (parent.word(), instance.word()) {
        (Some(parent), Some(instance)) if instance.share_ppm() >= parent.share_ppm() => Pick::Client,
        _ => Pick::Agent,
    }
}
