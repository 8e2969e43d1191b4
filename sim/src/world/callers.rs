//! A host's applications. Requests arrive as a Poisson process, and `request` turns each into guarded calls. Those of
//! an application with workers pass through its `pool`.
//!
//! They ask the agent through the real client, call over the network, give up after the timeout, and report. A sick
//! host's calls fail before they leave it, and its clients blame the service because they cannot tell the difference. A
//! liar's clients report successes as failures. In modes without an agent, the oracle or a rival rule decides.
//!
//! A host's calls are futures of one parent rather than tasks, so pausing or dropping the parent stops them all.

mod arrivals;
pub(super) mod batches;
mod choice;
mod connections;
mod earned_retries;
mod guard;
mod pool;
mod repeat;
mod request;
mod reserves;

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use breaker_agent::datagram::Datagrams;
use breaker_client::{Client, RetryAccount};
use futures_util::StreamExt;
use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{Semaphore, SetOnce, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::fabric::Ended;
use crate::plan::demand::DemandCurve;
use crate::plan::pattern::Pattern;
use crate::plan::{Callers, Down, HostEffect};

use super::World;
use super::kinds::{REFUSED, SERVER_ERROR, UNAVAILABLE};
use super::requests::Route;
use super::rivals::Rival;
use super::roster::PathId;
use super::service::{ANSWER_BYTES, Answer, Verdict, asked, question};
use arrivals::Arrivals;
use batches::Batches;
pub(super) use connections::ConnectionPools;
use pool::{Job, WorkerPool};
use reserves::Reserves;

/// The applications of one host.
pub(super) struct Applications {
    pub(super) world: World,
    pub(super) host: usize,
    /// Its way to the agent, if the mode has agents.
    pub(super) client: Option<Client>,
    /// Those of the callers that have processes of their own, by their numbers.
    pub(super) processes: BTreeMap<usize, Client>,
    pub(super) connections: ConnectionPools,
    pub(super) batches: Option<Arc<Batches>>,
    /// The rule of each service, in the modes of rivals.
    pub(super) rivals: Mutex<BTreeMap<PathId, Rival>>,
    pub(super) retry_accounts: Mutex<BTreeMap<PathId, RetryAccount>>,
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

/// Removes a call from those that wait, also if it is cancelled.
struct Waiting<'a> {
    applications: &'a Applications,
    id: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.applications.lock().waiting.remove(&self.id);
    }
}

/// What handles the requests of a stream.
#[derive(Clone, Copy)]
enum Target<'a> {
    /// With their free workers, if they are a job.
    Callers(PathId, &'a Callers, Option<&'a Semaphore>),
    Pool(&'a WorkerPool<'a>),
}

/// The service or instance of one attempt.
#[derive(Clone, Copy)]
struct Destination<'a> {
    service: PathId,
    name: &'a str,
}

/// One request of an application.
struct Request<'a> {
    /// Where its first attempt goes.
    first: Destination<'a>,
    callers: &'a Callers,
    reserves: Option<&'a Reserves<'a>>,
    route: Route,
    wait: Wait,
    /// Set when a call cancels its siblings.
    cancelled: SetOnce<()>,
}

/// How the calls of a request wait for their responses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    /// Until the timeout.
    Patient,
    /// For this long.
    Impatient(Duration),
    /// An error ends the stream, but nothing shows that it works.
    QuietStream,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallResult {
    Well,
    /// The service or the network failed it, with this kind of error.
    Failed(&'static str),
    /// The scenario injected the failure.
    Made(&'static str),
    /// A rate limit rejected it, perhaps with a `Retry-After`.
    Throttled(Option<Duration>),
    /// It got a 404, which is an answer to a breaker and a loss to its user.
    NotFound,
    /// It took too long.
    Late,
    /// It was not allowed.
    Rejected,
    /// Its caller left, before or after a response was due.
    Left {
        is_overdue: bool,
    },
    /// It is a stream without a message or an error, whether or not the service has accepted it.
    Quiet {
        is_accepted: bool,
    },
}

impl Applications {
    /// Runs them for as long as the host lives.
    pub(super) async fn run(self, seed: u64) -> Ended {
        let (lines, pools) = (self.world.lines(self.host), self.pools()?);
        let workers: Vec<_> = lines.iter().map(|(_, callers)| callers.pattern.workers.map(Semaphore::new)).collect();
        let mut streams = self.streams(&lines, &workers, &pools, &mut StdRng::seed_from_u64(seed));
        let (mut calls, mut jobs) = (FuturesUnordered::new(), FuturesUnordered::new());
        let mut buffer = [0; ANSWER_BYTES + 1];
        loop {
            let due = streams.iter().map(|(_, arrivals)| arrivals.next).min();
            tokio::select! {
                biased;
                received = self.socket.recv_from(&mut buffer) => {
                    let (length, from) = received?;
                    let datagram = buffer.get(..length).unwrap_or_default();
                    let pool = pools.iter().find(|pool| self.services.get(&pool.application.name) == Some(&from));
                    match pool.zip(asked(datagram)) {
                        Some((pool, id)) => jobs.push(self.serve(pool, Job::Call { id, balancer: from })),
                        None => self.answered(datagram),
                    }
                }
                Some(ended) = calls.next(), if !calls.is_empty() => { let ended: io::Result<()> = ended; ended?; }
                Some(ended) = jobs.next(), if !jobs.is_empty() => { let ended: io::Result<()> = ended; ended?; }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    for (target, arrivals) in &mut streams {
                        let seeds = arrivals.due(Instant::now()).into_iter();
                        match *target {
                            Target::Callers(service, callers, workers) => {
                                calls.extend(seeds.map(|seed| self.outside_request(service, callers, workers, seed)));
                            }
                            Target::Pool(pool) => jobs.extend(seeds.map(|seed| self.serve(pool, Job::User { seed }))),
                        }
                    }
                }
            }
        }
    }

    fn streams<'a>(
        &self,
        lines: &'a [(PathId, Callers)],
        workers: &'a [Option<Semaphore>],
        pools: &'a [WorkerPool<'a>],
        rng: &mut StdRng,
    ) -> Vec<(Target<'a>, Arrivals)> {
        let lines = lines.iter().zip(workers).filter(|((_, callers), _)| callers.rate > 0.0 && !callers.uses_workers);
        let lines = lines.map(|((service, callers), workers)| {
            (Target::Callers(*service, callers, workers.as_ref()), &callers.service, callers.rate)
        });
        let users = pools
            .iter()
            .filter_map(|pool| Some((Target::Pool(pool), &pool.application.name, pool.application.users?.rate)));
        let faults: Vec<_> = self.world.lock().facts.truth.faults().map(|(fault, ..)| fault.clone()).collect();
        let stream = |(target, name, rate): (_, &String, _)| {
            (target, Arrivals::new(rate, DemandCurve::of(&faults, name), self.world.now(), rng.random()))
        };
        lines.chain(users).map(stream).collect()
    }

    async fn outside_request(
        &self,
        service: PathId,
        callers: &Callers,
        workers: Option<&Semaphore>,
        seed: u64,
    ) -> io::Result<()> {
        let open = self.world.caller_request(self.host, service, callers);
        let _worker = OptionFuture::from(workers.map(Semaphore::acquire)).await;
        let result = self.request(callers, None, Route::of(seed), seed).await?;
        open.end(matches!(result, CallResult::Well | CallResult::Quiet { is_accepted: true }));
        Ok(())
    }

    /// Makes one call, and waits as the request does. A patient caller waits for `patience`.
    async fn call(
        &self,
        request: &Request<'_>,
        to: Destination<'_>,
        patience: Duration,
        rng: &mut StdRng,
    ) -> io::Result<CallResult> {
        if self.world.fails_on_host(self.host, rng) {
            return Ok(CallResult::Made(REFUSED));
        }
        let (waiter, answer) = oneshot::channel();
        // The number seeds all that happens to a fixed request's call, so it must not depend on other requests.
        let serial = self.world.lock().facts.roster.has_fixed_requests.then(|| rng.random());
        let (id, began) = (self.lock().wait(request.route, serial, waiter), Instant::now());
        let _waiting = Waiting { applications: self, id };
        let limit = match request.wait {
            Wait::Patient => patience,
            Wait::Impatient(after) => after,
            Wait::QuietStream => Pattern::STREAM_HOLD,
        };
        let mut is_accepted = false;
        let response = async {
            let came = self.exchange(request.callers, to, id, answer, rng).await;
            is_accepted = matches!(came, Ok(CallResult::Well));
            if is_accepted && request.wait == Wait::QuietStream { pending().await } else { came }
        };
        let ended = tokio::select! {
            biased;
            ended = timeout(limit, response) => Some(ended),
            _ = request.cancelled.wait() => None,
        };
        match (ended, request.wait) {
            (Some(Ok(came)), _) => came,
            (Some(Err(_)), Wait::Patient) => Ok(CallResult::Late),
            (Some(Err(_)), Wait::QuietStream) => Ok(CallResult::Quiet { is_accepted }),
            (Some(Err(_)), Wait::Impatient(_)) | (None, _) => {
                Ok(CallResult::Left { is_overdue: self.world.is_overdue(to.service, began.elapsed()) })
            }
        }
    }

    /// Sends a call and waits for its response, which may never come.
    async fn exchange(
        &self,
        callers: &Callers,
        to: Destination<'_>,
        id: u64,
        answer: oneshot::Receiver<Verdict>,
        rng: &mut StdRng,
    ) -> io::Result<CallResult> {
        let Some(address) = self.services.get(to.name) else { return Ok(CallResult::Failed(REFUSED)) };
        let from = (self.host, callers.routing.caller.as_deref());
        if let Some((effect, round_trip)) = self.world.intercept(from, to.service, rng) {
            sleep(round_trip).await;
            return Ok(match effect {
                HostEffect::Errors { mode: Down::Hang, .. } => pending().await,
                HostEffect::Errors { mode: Down::Refuse, .. } => CallResult::Made(SERVER_ERROR),
                HostEffect::Quota { retry_after, .. } => CallResult::Throttled(retry_after),
            });
        }
        self.socket.send_to(&question(id), *address).await?;
        Ok(match answer.await {
            Ok(Verdict::Good) => CallResult::Well,
            Ok(Verdict::Error) => CallResult::Made(SERVER_ERROR),
            Ok(Verdict::Throttled) => CallResult::Throttled(self.world.retry_after(to.service)),
            Ok(Verdict::NotFound) => CallResult::NotFound,
            Ok(Verdict::Unavailable) => CallResult::Failed(UNAVAILABLE),
            Ok(Verdict::DependencyFailed) => CallResult::Failed(SERVER_ERROR),
            Ok(Verdict::Refused) | Err(_) => CallResult::Failed(REFUSED),
        })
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
    fn wait(&mut self, route: Route, serial: Option<u64>, waiter: oneshot::Sender<Verdict>) -> u64 {
        let id = route.call_number(serial.unwrap_or(self.next));
        self.next = self.next.wrapping_add(1);
        self.waiting.insert(id, waiter);
        id
    }
}

#[cfg(test)]
mod tests;
