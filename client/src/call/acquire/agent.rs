//! Asks the agent for a permit, and decides what happens without an answer.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::AcquireResult;
use crate::agent_loss::is_loss;
use crate::call::nesting::InnerCall;
use crate::call::permit::{Permit, Standing};
use crate::call::workers::record_drill_delay;
use crate::client::Client;
use crate::connection::queue::{Question, Ticket};
use crate::deadline;
use crate::error::{AskError, Rejected};
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::wait_queue::{Refusal, RefusedBy};
use crate::options::AcquireOptions;
use crate::pool::Worker;
use crate::wire::{Delayed, FailureCode, Hold, Pick, Purpose, Reason, Request, Response, Word, micros};

pub(super) async fn ask<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Pick,
    inner: Option<&InnerCall>,
    worker: Option<&Worker>,
) -> AcquireResult<'s> {
    let answer = exchange_until_free(client, entry, options, pick, inner, worker).await;
    if let Some(word) = unconfirmed(client, entry, &answer) {
        return Err(entry.reject_without_permit(word).unconfirmed());
    }
    conclude(client, entry, answer, worker).inspect_err(|_| client.tally().rejected.one())
}

/// Asks once for a call that can wait. A refusal is not counted.
pub(super) async fn attempt<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    held: Option<Ticket>,
    worker: Option<&Worker>,
) -> Result<Permit<'s>, Refusal> {
    let answer = exchange(client, entry, options, Pick::Agent, held).await;
    let by = if answer.is_ok() { RefusedBy::Agent } else { RefusedBy::Client };
    if let Some(word) = unconfirmed(client, entry, &answer) {
        return Err(Refusal { rejected: Rejected::by_page(word, 0).unconfirmed(), by });
    }
    conclude(client, entry, answer, worker).map_err(|rejected| Refusal { rejected, by })
}

/// Counts a late answer. Returns the page's decision if the agent is only slow, and the call needs its permit.
fn unconfirmed(client: &Client, entry: &ServiceEntry, answer: &Result<AcquireResult<'_>, AskError>) -> Option<Word> {
    let why = answer.as_ref().err()?;
    if let AskError::Late(_) = why {
        client.tally().late.one();
    }
    restriction(client, entry).filter(|_| is_delay(why))
}

fn conclude<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    answer: Result<AcquireResult<'s>, AskError>,
    worker: Option<&Worker>,
) -> AcquireResult<'s> {
    match answer {
        Ok(Ok(permit)) => {
            client.tally().granted.one();
            entry.last_rejection().granted();
            if permit.may_retry() && *permit.standing() == Standing::Allowed {
                client.observe_unrestricted(entry);
            }
            client.observe(entry, || None);
            Ok(permit)
        }
        Ok(Err(rejected)) => {
            entry.last_rejection().record_rejection(Instant::now(), rejected.clone());
            Err(rejected)
        }
        Err(why) => without_answer(client, entry, why, worker),
    }
}

/// Decides a call that the agent did not answer: by the agent-loss policy, the last `max_concurrent` and the local breaker.
fn without_answer<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    why: AskError,
    worker: Option<&Worker>,
) -> AcquireResult<'s> {
    let now = Instant::now();
    if is_loss(&why) {
        client.alarm().ring(now, &why);
    }
    let local = match client.on_agent_loss().rejects(now, &why, entry.last_rejection()) {
        Some(rejected) => Err(rejected),
        None if is_loss(&why) => match worker.map_or(Ok(()), Worker::claim_slot) {
            Ok(()) => client.acquire_locally(entry),
            Err(reason) => Err(client.reject_for_limit(entry, reason)),
        },
        None => Ok(None),
    }?;
    client.tally().unguarded.one();
    Ok(Permit::unguarded(client, entry, why, local))
}

/// Returns the decision of a live agent, if it allows no call without a permit.
fn restriction(client: &Client, entry: &ServiceEntry) -> Option<Word> {
    let needs_answer = entry.purpose().is_some_and(|(_, purpose)| purpose != Purpose::Tracking);
    entry.word().filter(|word| (needs_answer || word.lets_none_go()) && client.liveness().is_live())
}

/// Returns whether the request failed for load, not for want of a connection.
fn is_delay(why: &AskError) -> bool {
    match why {
        AskError::Late(_) | AskError::QueueFull => true,
        AskError::Failed(failure) => failure.code == FailureCode::Busy,
        AskError::NoAgent(_) | AskError::AgentFull | AskError::Protocol(_) | AskError::TooLarge(_) => false,
    }
}

/// Retries while the host is at `max_concurrent` and the caller is willing to wait. The agent does not signal free
/// capacity, so this polls with backoff and jitter.
async fn exchange_until_free<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Pick,
    inner: Option<&InnerCall>,
    worker: Option<&Worker>,
) -> Result<AcquireResult<'s>, AskError> {
    let began = Instant::now();
    let mut pause = PAUSE_MIN;
    loop {
        let held = inner.and_then(|inner| inner.occupy(entry, worker));
        let answer = exchange_until_decided(client, entry, options, pick, held).await;
        let left = options.wait.saturating_sub(began.elapsed());
        let left = deadline::remaining().map_or(left, |remaining| left.min(remaining));
        match &answer {
            _ if left.is_zero() => return answer,
            Ok(Err(rejected)) if rejected.is_saturated() => {}
            Err(why) if is_loss(why) && worker.is_some_and(|worker| worker.claim_slot().is_err()) => {}
            _ => return answer,
        }
        sleep(pause.mul_f64(0.5 + 0.5 * f64::from(client.random()) / f64::from(u32::MAX)).min(left)).await;
        pause = (pause * 2).min(PAUSE_MAX);
        inner.inspect(|inner| inner.borrow_again());
    }
}

/// Asks again while the agent cannot tell a pause from a hang, within the task's deadline.
async fn exchange_until_decided<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Pick,
    held: Option<Ticket>,
) -> Result<AcquireResult<'s>, AskError> {
    loop {
        let pause = match exchange(client, entry, options, pick, held).await? {
            Err(rejected) if rejected.code() == "pool_wait" => rejected.retry_after().unwrap_or(PAUSE_MAX),
            answer => return Ok(answer),
        };
        if deadline::remaining().is_some_and(|remaining| remaining <= pause) {
            let text = "calls are overdue, and the deadline leaves no time to wait for them".to_owned();
            return Ok(Err(client.reject_for_limit(entry, Reason { code: "calls_overdue".to_owned(), text })));
        }
        sleep(pause).await;
    }
}

async fn exchange<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    pick: Pick,
    held: Option<Ticket>,
) -> Result<AcquireResult<'s>, AskError> {
    let request = Request::Acquire {
        service: entry.path().to_owned(),
        timeout_us: options.timeout.map(micros),
        hold: Hold::Connection,
        pick,
    };
    let question = Question { request, held, progress: crate::request::progress(entry) };
    let follows_failures = entry.must_ask();
    // A decision that needs no permit has this purpose too.
    let is_only_tracked = !follows_failures
        && entry.purpose().is_some_and(|(word, purpose)| purpose == Purpose::Tracking && !word.lets_none_go());
    if follows_failures {
        // The failures must arrive first.
        client.start_flush();
    }
    entry.asking();
    let answer = match options.deadline {
        deadline if deadline.is_none() && !is_only_tracked || !client.wait().is_zero() => {
            client.exchange_patiently(entry, question).await?
        }
        deadline => client.exchange(question, None, deadline.unwrap_or(client.deadline())).await?,
    };
    if pick == Pick::Agent && !entry.has_slot() && entry.wants_slot(answer.connection.0) {
        client.locate(entry, Some(answer.connection));
    }
    match answer.response {
        Response::Granted(permit) => Ok(Ok(Permit::granted(client, entry, answer.connection, &permit, Duration::ZERO))),
        Response::Rejected(rejection) => Ok(Err(Rejected::with_reason(rejection))),
        Response::Delayed(Delayed { wait_us, answer: granted }) => {
            let wait = Duration::from_micros(wait_us);
            record_drill_delay(entry, wait);
            // Built before the sleep, so that dropping the future cancels or abandons the permit as usual.
            let granted = granted.map(|permit| Permit::granted(client, entry, answer.connection, &permit, wait));
            sleep(wait).await;
            Ok(granted.map_err(Rejected::with_reason))
        }
        _ => Err(AskError::protocol("unexpected response to an acquire request")),
    }
}

/// Bounds of the pause between polls for free capacity. Some calls end within a millisecond, and the agent can answer a
/// thousand waiting callers fifty times a second each.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(20);
