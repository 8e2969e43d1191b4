//! A host's applications. Demands arrive as a Poisson process; each acquires, calls, reports and perhaps retries.
//!
//! They ask the agent through the real client, call over the network, give up after the timeout, and report. A sick
//! host's calls fail before they leave it, and its clients blame the service because they cannot tell the difference. A
//! liar's clients report successes as failures. In modes without an agent, the oracle or a rival rule decides.
//!
//! A host's calls are futures of one parent rather than tasks, so pausing or dropping the parent stops them all.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use breaker_agent::datagram::Datagrams;
use breaker_client::wire::{CallReport, Outcome};
use breaker_client::{AcquireOptions, Client, Permit};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::fabric::Ended;
use crate::plan::{Callers, Mode};

use super::World;
use super::calls::{Attempt, AttemptOutcome, Close};
use super::ledger::Reported;
use super::rivals::{Ending, Rival, Ticket};
use super::roster::PathId;
use super::service::{ANSWER_BYTES, Answer, Verdict, question};

/// The applications of one host.
pub(super) struct Applications {
    pub(super) world: World,
    pub(super) host: usize,
    /// Its way to the agent, if the mode has agents.
    pub(super) client: Option<Client>,
    /// The rule of each service, in the modes of rivals.
    pub(super) rivals: Mutex<BTreeMap<PathId, Rival>>,
    /// Where calls leave.
    pub(super) socket: Arc<dyn Datagrams>,
    /// Where services are.
    pub(super) services: Arc<BTreeMap<String, SocketAddr>>,
    /// Calls that wait for their answer.
    pub(super) open: Mutex<CallsInFlight>,
}

/// Calls that wait for their answer.
pub(super) struct CallsInFlight {
    /// The next call's number. It starts at random, so that a response to a call from before a restart matches nothing.
    pub(super) next: u64,
    /// The waiting calls, by number.
    pub(super) waiting: BTreeMap<u64, oneshot::Sender<Verdict>>,
}

/// The permission for one call, by who gave it.
enum Pass<'c> {
    Agent(Permit<'c>),
    Rival(Ticket),
    Oracle,
}

/// A stream of calls of one host.
struct CallStream {
    service: PathId,
    callers: Callers,
    rng: StdRng,
    next: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallResult {
    Well,
    /// The service or the network failed it.
    Failed,
    /// The scenario injected the failure.
    Made,
    /// A rate limit refused it.
    Throttled,
    /// It took too long.
    Late,
    /// It was not allowed.
    Refused,
}

impl Applications {
    /// Runs them for as long as the host lives.
    pub(super) async fn run(self, seed: u64) -> Ended {
        let mut lines = self.lines(&mut StdRng::seed_from_u64(seed));
        let mut calls = FuturesUnordered::new();
        let mut buffer = [0; ANSWER_BYTES + 1];
        loop {
            let due = lines.iter().map(|line| line.next).min();
            tokio::select! {
                biased;
                received = self.socket.recv_from(&mut buffer) => {
                    let (length, _) = received?;
                    self.answered(buffer.get(..length).unwrap_or_default());
                }
                Some(ended) = calls.next(), if !calls.is_empty() => { let ended: io::Result<()> = ended; ended?; }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    for line in &mut lines {
                        for seed in line.due(Instant::now()) {
                            calls.push(self.demand(line.service, line.callers.clone(), StdRng::seed_from_u64(seed)));
                        }
                    }
                }
            }
        }
    }

    fn lines(&self, rng: &mut StdRng) -> Vec<CallStream> {
        let now = Instant::now();
        let lines = self.world.lines(self.host).into_iter().filter(|(_, callers)| callers.rate > 0.0);
        let line = |(service, callers): (PathId, Callers)| {
            let mut rng = StdRng::seed_from_u64(rng.random());
            let next = now + gap(&mut rng, callers.rate);
            CallStream { service, callers, rng, next }
        };
        lines.map(line).collect()
    }

    /// Serves one demand, with retries.
    async fn demand(&self, service: PathId, callers: Callers, mut rng: StdRng) -> io::Result<()> {
        let demand = self.world.demand(self.host, service);
        let (mut came, mut may_retry) = self.attempt(service, &callers, &mut rng).await?;
        for _ in 0..callers.retries {
            match came {
                CallResult::Well | CallResult::Refused => break,
                _ if !may_retry => break,
                CallResult::Failed | CallResult::Made | CallResult::Throttled | CallResult::Late => {}
            }
            sleep(RETRY_JITTER_MAX.mul_f64(rng.random())).await;
            (came, may_retry) = self.attempt(service, &callers, &mut rng).await?;
        }
        self.world.close(
            demand,
            match came {
                CallResult::Well => Close::Served,
                CallResult::Made => Close::Excused,
                _ if self.world.is_outlier(self.host) => Close::Excused,
                CallResult::Failed | CallResult::Throttled | CallResult::Late | CallResult::Refused => Close::Lost,
            },
        );
        Ok(())
    }

    /// Makes one attempt. Returns its result and whether the agent allows a retry.
    async fn attempt(&self, service: PathId, callers: &Callers, rng: &mut StdRng) -> io::Result<(CallResult, bool)> {
        let asked = self.world.ask(self.host, service);
        let Some(pass) = self.acquire(service, callers, rng).await else { return Ok((self.refused(&asked), true)) };
        let permit = if let Pass::Agent(permit) = &pass { Some(permit) } else { None };
        let may_retry = permit.is_none_or(Permit::may_retry);
        let attempt = self.world.grant(&asked, permit.map(Permit::standing));
        let came = if self.world.fails_on_host(self.host, rng) { CallResult::Made } else { self.call(callers).await? };
        self.report(attempt, pass, came, rng);
        Ok((came, may_retry))
    }

    /// Asks whoever decides in this mode. Returns `None` if the call is refused.
    async fn acquire(&self, service: PathId, callers: &Callers, rng: &mut StdRng) -> Option<Pass<'_>> {
        if let Some(client) = &self.client {
            let timeout = callers.declares_timeout.then_some(callers.timeout);
            let options = AcquireOptions { timeout, ..AcquireOptions::default() };
            return client.acquire_with(&callers.service, options).await.ok().map(Pass::Agent);
        }
        match self.world.mode() {
            Mode::Oracle => self.world.oracle_admits(self.host, service).then_some(Pass::Oracle),
            mode => {
                let (now, mut rivals) = (self.world.now(), self.rivals());
                rivals
                    .entry(service)
                    .or_insert_with(|| Rival::of(mode))
                    .acquire(now, callers.timeout, rng)
                    .map(Pass::Rival)
            }
        }
    }

    fn refused(&self, asked: &super::calls::Asked) -> CallResult {
        self.world.refused(asked);
        CallResult::Refused
    }

    /// One call over the network.
    async fn call(&self, callers: &Callers) -> io::Result<CallResult> {
        let Some(address) = self.services.get(&callers.service) else { return Ok(CallResult::Failed) };
        let (waiter, answer) = oneshot::channel();
        let id = self.lock().wait(waiter);
        self.socket.send_to(&question(id), *address).await?;
        let answered = timeout(callers.timeout, answer).await;
        self.lock().waiting.remove(&id);
        Ok(match answered {
            Ok(Ok(Verdict::Good)) => CallResult::Well,
            Ok(Ok(Verdict::Error)) => CallResult::Made,
            Ok(Ok(Verdict::Throttled)) => CallResult::Throttled,
            Ok(Ok(Verdict::Refused) | Err(_)) => CallResult::Failed,
            Err(_) => CallResult::Late,
        })
    }

    fn report(&self, attempt: Attempt, pass: Pass<'_>, came: CallResult, rng: &mut StdRng) {
        let service = attempt.service();
        let lies = came == CallResult::Well && self.world.lies(self.host, service);
        let reported = if came == CallResult::Well && !lies { Reported::Good } else { Reported::Failed };
        self.world.settle(
            attempt,
            reported,
            match came {
                CallResult::Well => AttemptOutcome::Good,
                CallResult::Made => AttemptOutcome::Made,
                CallResult::Late => AttemptOutcome::TimedOut,
                CallResult::Failed | CallResult::Throttled | CallResult::Refused => AttemptOutcome::Failed,
            },
        );
        let ending = match came {
            _ if reported == Reported::Good => Ending::Success,
            CallResult::Late => Ending::Timeout,
            CallResult::Throttled => Ending::Throttled,
            CallResult::Well | CallResult::Failed | CallResult::Made | CallResult::Refused => Ending::Failure,
        };
        match (pass, ending) {
            (Pass::Oracle, _) => {}
            (Pass::Rival(ticket), _) => {
                let now = self.world.now();
                self.rivals().entry(service).and_modify(|rival| rival.report(now, ticket, ending, rng));
            }
            (Pass::Agent(permit), Ending::Success) => permit.success(),
            (Pass::Agent(permit), Ending::Timeout) => permit.timeout(),
            (Pass::Agent(permit), Ending::Failure) => permit.failure(FAILURE),
            (Pass::Agent(permit), Ending::Throttled) => {
                let waits = self.world.retry_after(service).into_iter();
                permit.report(waits.fold(CallReport::of(Outcome::Throttled), CallReport::retry_after));
            }
        }
    }

    fn rivals(&self) -> MutexGuard<'_, BTreeMap<PathId, Rival>> {
        self.rivals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answered(&self, datagram: &[u8]) {
        let Some((id, verdict)) = Answer::read(datagram) else { return };
        if let Some(waiter) = self.lock().waiting.remove(&id) {
            // The caller may have just timed out.
            waiter.send(verdict).ok();
        }
    }

    fn lock(&self) -> MutexGuard<'_, CallsInFlight> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CallsInFlight {
    fn wait(&mut self, waiter: oneshot::Sender<Verdict>) -> u64 {
        let id = self.next;
        self.next = id.wrapping_add(1);
        self.waiting.insert(id, waiter);
        id
    }
}

impl CallStream {
    /// Returns a seed for each call that is due. Calls missed during a pause are skipped.
    fn due(&mut self, now: Instant) -> Vec<u64> {
        let mut due = Vec::new();
        if now.saturating_duration_since(self.next) > STOPPED_MIN {
            self.next = now + gap(&mut self.rng, self.callers.rate);
        }
        while self.next <= now {
            due.push(self.rng.random());
            self.next += gap(&mut self.rng, self.callers.rate);
        }
        due
    }
}

/// Until the next arrival of a Poisson stream.
fn gap(rng: &mut StdRng, rate: f64) -> Duration {
    let seconds = -(1.0 - rng.random::<f64>()).ln() / rate;
    Duration::try_from_secs_f64(seconds).unwrap_or(GAP_MAX).min(GAP_MAX)
}

/// Longest time between two calls: longer than any run.
const GAP_MAX: Duration = Duration::from_secs(48 * 3_600);

/// A timer this late means that the host was paused; otherwise it is late by a millisecond.
const STOPPED_MIN: Duration = Duration::from_millis(100);

/// Retries follow at once, but not all in one moment.
const RETRY_JITTER_MAX: Duration = Duration::from_millis(20);

/// The kind of failure that is reported.
const FAILURE: &str = "simulated";

#[cfg(test)]
mod tests;
