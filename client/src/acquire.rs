//! The future that acquires a permit. It is usually ready on the first poll.
//!
//! It is written by hand because it is on the hot path: when the page decides, it compiles to a few loads and two
//! stores in the caller's code. The agent's answer is boxed so that the page's answer can stay in registers.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::agent_loss::is_loss;
use crate::client::Client;
use crate::deadline;
use crate::entry::{PageDecision, ServiceEntry};
use crate::error::{AskError, Rejected};
use crate::options::AcquireOptions;
use crate::permit::Permit;
use crate::queue::{QueuedRequest, ReplyTo};
use crate::wire::micros;
use crate::wire::{Delayed, Hold, Pick, Request, Response};

/// Waits for a permit. It asks when it is first polled.
///
/// # Errors
/// [`Rejected`] if the call is refused. If no agent answers, the call goes ahead by default, and the permit is
/// [`crate::Standing::Unguarded`].
#[must_use = "nothing is asked before it is awaited"]
pub struct Acquire<'s> {
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    /// Which side samples the call. Set if the page was already read and deferred to the agent.
    decided: Option<Pick>,
    asking: Option<AgentExchange<'s>>,
}

type AcquireResult<'s> = Result<Permit<'s>, Rejected>;
type AgentExchange<'s> = Pin<Box<dyn Future<Output = AcquireResult<'s>> + Send + 's>>;

impl<'s> Acquire<'s> {
    #[inline(always)]
    pub(crate) fn new(client: &'s Client, entry: &'s Arc<ServiceEntry>, options: AcquireOptions) -> Self {
        Self { client, entry, options, decided: None, asking: None }
    }

    /// Returns an unguarded permit without asking the agent.
    pub(crate) fn unguarded(self, why: &str) -> Permit<'s> {
        self.client.tally().unguarded.one();
        Permit::unguarded(self.client, self.entry, AskError::NoAgent(why.into()))
    }

    /// Records that the page was already read, so that the call is not sampled twice.
    pub(crate) fn decided(self, pick: Pick) -> Self {
        Self { decided: Some(pick), ..self }
    }

    /// Returns the answer if the page can give it.
    ///
    /// # Errors
    /// Returns `self` if the agent must be asked.
    #[inline(always)]
    pub(crate) fn at_once(self) -> Result<AcquireResult<'s>, Self> {
        match self.entry.decide(self.options.measured_by) {
            PageDecision::Go(pass) => Ok(Ok(Permit::passed(self.entry, pass))),
            PageDecision::Refuse { word, until } => Ok(Err(Rejected::by_page(word, until))),
            PageDecision::Ask(pick) => Err(self.decided(pick)),
        }
    }

    #[cold]
    fn ask(&mut self, pick: Pick, context: &mut Context<'_>) -> Poll<Box<AcquireResult<'s>>> {
        let mut asking: AgentExchange<'s> = Box::pin(ask(self.client, self.entry, self.options, pick));
        let first = asking.as_mut().poll(context);
        self.asking = Some(asking);
        first.map(Box::new)
    }

    #[cold]
    fn poll_asking(&mut self, context: &mut Context<'_>) -> Poll<Box<AcquireResult<'s>>> {
        let asking = self.asking.as_mut().expect("invariant: called only while the agent is asked");
        asking.as_mut().poll(context).map(Box::new)
    }
}

impl<'s> Future for Acquire<'s> {
    type Output = AcquireResult<'s>;

    #[inline(always)]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<AcquireResult<'s>> {
        if self.asking.is_some() {
            return self.poll_asking(context).map(|answer| *answer);
        }
        if let Some(pick) = self.decided {
            return self.ask(pick, context).map(|answer| *answer);
        }
        match self.entry.decide(self.options.measured_by) {
            PageDecision::Go(pass) => Poll::Ready(Ok(Permit::passed(self.entry, pass))),
            PageDecision::Refuse { word, until } => Poll::Ready(Err(Rejected::by_page(word, until))),
            PageDecision::Ask(pick) => self.ask(pick, context).map(|answer| *answer),
        }
    }
}

async fn ask<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Pick,
) -> AcquireResult<'s> {
    let tally = client.tally();
    match exchange_until_free(client, entry, options, pick).await {
        Ok(Ok(permit)) => {
            tally.granted.one();
            entry.last_rejection().granted();
            Ok(permit)
        }
        Ok(Err(rejected)) => {
            tally.rejected.one();
            entry.last_rejection().refused(Instant::now(), rejected.clone());
            Err(rejected)
        }
        Err(why) => without_answer(client, entry, why),
    }
}

/// Applies the agent-loss policy to a call that the agent did not answer.
fn without_answer<'s>(client: &'s Client, entry: &'s Arc<ServiceEntry>, why: AskError) -> AcquireResult<'s> {
    let (tally, now) = (client.tally(), Instant::now());
    if let AskError::Late(_) = why {
        tally.late.one();
    }
    if is_loss(&why) {
        client.alarm().ring(now, &why);
    }
    match client.on_agent_loss().refuses(now, &why, entry.last_rejection()) {
        Some(rejected) => {
            tally.rejected.one();
            Err(rejected)
        }
        None => {
            tally.unguarded.one();
            Ok(Permit::unguarded(client, entry, why))
        }
    }
}

/// Retries while the host is at `max_concurrent` and the caller is willing to wait. The agent does not signal free
/// capacity, so this polls with backoff and jitter.
async fn exchange_until_free<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Pick,
) -> Result<AcquireResult<'s>, AskError> {
    let began = Instant::now();
    let mut pause = PAUSE_MIN;
    loop {
        let answer = exchange(client, entry, options, pick).await?;
        let left = options.wait.saturating_sub(began.elapsed());
        let left = deadline::remaining().map_or(left, |remaining| left.min(remaining));
        match &answer {
            Err(refused) if refused.is_saturated() && !left.is_zero() => {}
            _ => return Ok(answer),
        }
        sleep(pause.mul_f64(0.5 + 0.5 * f64::from(client.random()) / f64::from(u32::MAX)).min(left)).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

async fn exchange<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Pick,
) -> Result<AcquireResult<'s>, AskError> {
    let request = Request::Acquire {
        service: entry.path().to_owned(),
        timeout_us: options.timeout.map(micros),
        hold: Hold::Connection,
        pick,
    };
    let answer = client.exchange(request, None, options.deadline.unwrap_or(client.deadline())).await?;
    if pick == Pick::Agent && entry.wants_slot(answer.connection.0) {
        let request = Request::Locate { service: entry.path().to_owned() };
        client.tell(QueuedRequest {
            request,
            bound: Some(answer.connection),
            reply: ReplyTo::Locating(Arc::clone(entry)),
        });
    }
    match answer.response {
        Response::Granted(permit) => Ok(Ok(Permit::granted(client, entry, answer.connection, &permit, Duration::ZERO))),
        Response::Rejected(rejection) => Ok(Err(Rejected::by_agent(rejection))),
        Response::Delayed(Delayed { wait_us, answer: told }) => {
            let wait = Duration::from_micros(wait_us);
            // Built before the sleep, so that dropping the future cancels or abandons the permit as usual.
            let told = told.map(|permit| Permit::granted(client, entry, answer.connection, &permit, wait));
            sleep(wait).await;
            Ok(told.map_err(Rejected::by_agent))
        }
        _ => Err(AskError::protocol("an acquire was answered by neither a grant nor a rejection")),
    }
}

/// Bounds of the pause between polls for free capacity. Some calls end within a millisecond, and the agent can answer a
/// thousand waiting callers fifty times a second each.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(20);
