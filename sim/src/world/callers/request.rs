//! Turns a request into guarded calls: an optional outer guard, the turns and fan-outs inside it, and each call's
//! retries and failover.
//!
//! Each call of a fan-out is a demand of its own. A pattern that a caller does not use draws no random number.
//!
//! An outer guard reports the first error of its calls, and a rejection as cancelled. A call that its caller drops
//! counts as timed out if it had waited for the service's median response time, and otherwise only as unserved.

use std::io;
use std::time::Duration;

use breaker_client::Permit;
use breaker_client::instances::Order;
use breaker_client::wire::waiting::is_job;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};

use super::choice::Choice;
use super::guard::Pass;
use super::{Applications, CallResult, Destination, Request, Reserves, Wait};
use crate::plan::{Callers, Mode};
use crate::world::calls::{Asked, AttemptOutcome, Close, Demand};
use crate::world::requests::Route;
use crate::world::scopes;

impl Applications {
    pub(super) async fn request(
        &self,
        callers: &Callers,
        reserves: Option<&Reserves<'_>>,
        route: Route,
        seed: u64,
    ) -> io::Result<CallResult> {
        let (rng, first) = (&mut StdRng::seed_from_u64(seed), self.destination(&callers.service)?);
        let request = Request { first, wait: wait(callers, rng), callers, reserves, route, cancelled: SetOnce::new() };
        if request.wait == Wait::Patient {
            self.world.patient_request(self.host, first.service);
        }
        // The oracle decides on calls, not on guards.
        let calls = async {
            match request.callers.pattern.nested.filter(|_| self.world.mode() != Mode::Oracle) {
                Some(delay) => self.nested(&request, delay, rng).await,
                None => self.in_turn(&request, rng).await,
            }
        };
        scopes::run(callers.pattern.has_scope, calls).await
    }

    /// Runs the calls inside a guard whose permit they cannot share.
    async fn nested(&self, request: &Request<'_>, delay: Duration, rng: &mut StdRng) -> io::Result<CallResult> {
        let asked = self.world.ask(self.host, request.first.service);
        let Some(pass) = self.acquire(request, request.first, rng).await else {
            for _ in 0..request.callers.pattern.fan_out {
                self.world.rejected(&asked);
            }
            self.skip(request, request.callers.pattern.in_turn, CallResult::Rejected);
            return Ok(CallResult::Rejected);
        };
        self.world.permitted(&asked, pass.permit().map(Permit::standing));
        sleep(delay).await;
        let came = self.in_turn(request, rng).await?;
        self.report(request.first.service, pass, came, rng);
        Ok(came)
    }

    /// Makes the calls of each turn, until one has an error.
    async fn in_turn(&self, request: &Request<'_>, rng: &mut StdRng) -> io::Result<CallResult> {
        for left in (1..request.callers.pattern.in_turn).rev() {
            // A turn's retries must not change the numbers of the next one.
            let next = rng.random();
            let came = self.fan_out(request, rng).await?;
            if came.is_error() {
                self.skip(request, left, came);
                return Ok(came);
            }
            *rng = StdRng::seed_from_u64(next);
        }
        self.fan_out(request, rng).await
    }

    /// Counts the demand of the turns that an error has prevented.
    fn skip(&self, request: &Request<'_>, turns: u32, error: CallResult) {
        for _ in 0..turns * request.callers.pattern.fan_out {
            self.close(request, self.world.demand(self.host, request.first.service), error);
        }
    }

    /// Makes all calls at once. Returns the first error, or else the last result.
    async fn fan_out(&self, request: &Request<'_>, rng: &mut StdRng) -> io::Result<CallResult> {
        let pattern = &request.callers.pattern;
        if pattern.fan_out == 1 {
            return self.demand(request, rng).await;
        }
        let sibling = |seed| async move { self.demand(request, &mut StdRng::seed_from_u64(seed)).await };
        let mut calls: FuturesUnordered<_> = (0..pattern.fan_out).map(|_| sibling(rng.random())).collect();
        let mut result = CallResult::Well;
        while let Some(came) = calls.next().await.transpose()? {
            result = if result.is_error() { result } else { came };
            if came.is_error() && pattern.cancels_siblings {
                // An earlier error may have set it.
                request.cancelled.set(()).ok();
            }
        }
        Ok(result)
    }

    pub(super) fn destination<'a>(&self, name: &'a str) -> io::Result<Destination<'a>> {
        let service = self.world.lock().facts.roster.find(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Destination { service, name })
    }

    /// Serves one demand: from its own service, or else from each failover in turn.
    async fn demand(&self, request: &Request<'_>, rng: &mut StdRng) -> io::Result<CallResult> {
        let (demand, routing) = (self.world.demand(self.host, request.first.service), &request.callers.routing);
        let mut instances: Vec<&str> = routing.other_instances.iter().map(String::as_str).collect();
        let is_ordered = routing.choice == Some(Order::Preference);
        if !is_ordered {
            instances.shuffle(rng);
        }
        instances.insert(if is_ordered { routing.position } else { 0 }, request.first.name);
        self.world.keep_listed(&mut instances);
        let mut came = self.with_retries(request, &mut instances, rng).await?;
        for failover in &routing.failover {
            if !(came.is_retriable() || came == CallResult::Rejected) || request.cancelled.initialized() {
                break;
            }
            instances = failover.iter().map(String::as_str).collect();
            if !is_ordered {
                instances.shuffle(rng);
            }
            self.world.keep_listed(&mut instances);
            came = self.with_retries(request, &mut instances, rng).await?;
        }
        self.close(request, demand, came);
        Ok(came)
    }

    async fn with_retries(
        &self,
        request: &Request<'_>,
        instances: &mut [&str],
        rng: &mut StdRng,
    ) -> io::Result<CallResult> {
        let choice = self.choice(request, instances, rng);
        let (service, mut retries, mut is_quick_failure) = (request.first.service, 0, false);
        loop {
            let began = Instant::now();
            let (came, may_retry) = self.balance(request, choice.as_ref(), instances, rng).await?;
            is_quick_failure = self.record_attempt(service, came, began.elapsed(), is_quick_failure);
            let is_wanted = retries < request.callers.retries && came.is_retriable();
            if !(is_wanted && (may_retry || is_quick_failure && self.spend_earned_retry(service))) {
                return Ok(came);
            }
            let Some(pause) = pause(request.callers, retries, came, rng) else { return Ok(came) };
            sleep(pause).await;
            if request.cancelled.initialized() {
                return Ok(came);
            }
            retries += 1;
        }
    }

    /// Without a choice, calls the first instance that is allowed, and moves it to the end of the list.
    async fn balance(
        &self,
        request: &Request<'_>,
        choice: Option<&Choice>,
        instances: &mut [&str],
        rng: &mut StdRng,
    ) -> io::Result<(CallResult, bool)> {
        match (choice, request.callers.routing.connections) {
            (Some(choice), Some(how)) => return Box::pin(self.connect(request, choice, how, instances, rng)).await,
            (Some(choice), None) => return Box::pin(self.choose(request, choice, instances, rng)).await,
            (None, _) => {}
        }
        for _ in 0..instances.len() {
            let to = self.destination(instances[0])?;
            instances.rotate_left(1);
            if let Some(ended) = self.attempt(request, to, rng).await? {
                return Ok(ended);
            }
        }
        Ok((CallResult::Rejected, false))
    }

    /// Makes one attempt. Returns its result and whether the agent allows a retry, or `None` if it is rejected.
    async fn attempt(
        &self,
        request: &Request<'_>,
        to: Destination<'_>,
        rng: &mut StdRng,
    ) -> io::Result<Option<(CallResult, bool)>> {
        if !self.take_worker(request, to.name, to).await {
            return Ok(None);
        }
        let asked = self.world.ask(self.host, to.service);
        let Some(pass) = self.acquire(request, to, rng).await else {
            request.reserves.inspect(|reserves| reserves.release(to.name, CallResult::Rejected, Instant::now()));
            self.world.rejected(&asked);
            return Ok(None);
        };
        self.send(request, to.name, to, &asked, pass, rng).await.map(Some)
    }

    /// Returns whether the pool has room for a call that is guarded under this name.
    pub(super) async fn take_worker(&self, request: &Request<'_>, guarded: &str, to: Destination<'_>) -> bool {
        if let Some(reserves) = request.reserves
            && !reserves.take(guarded).await
        {
            self.world.limited(self.host, to.service, "the pool is full");
            self.world.rejected(&self.world.ask(self.host, to.service));
            return false;
        }
        true
    }

    /// Makes and reports an allowed call.
    pub(super) async fn send(
        &self,
        request: &Request<'_>,
        guarded: &str,
        to: Destination<'_>,
        asked: &Asked,
        pass: Pass<'_>,
        rng: &mut StdRng,
    ) -> io::Result<(CallResult, bool)> {
        let (may_retry, own_timeout) =
            (pass.may_retry() || is_job(request.callers.pattern.wait), request.callers.timeout);
        let policy_timeout = self.world.policy_timeout(to.service).filter(|timeout| *timeout < own_timeout);
        let limit = policy_timeout.and(pass.permit().and_then(Permit::call_timeout)).unwrap_or(own_timeout);
        let (mut attempt, began) = (self.world.grant(asked, pass.permit().map(Permit::standing)), Instant::now());
        self.world.charge(asked, pass.permit().map(Permit::standing), request.callers);
        request.reserves.inspect(|reserves| reserves.record_sent(guarded));
        let came = self.call(request, to, if request.callers.is_blocking { own_timeout } else { limit }, rng).await?;
        request.reserves.inspect(|reserves| reserves.release(guarded, came, began));
        if let Some(outcome) = came.outcome() {
            attempt.is_ended_by_caller = matches!(came, CallResult::Quiet { .. } | CallResult::Left { .. });
            self.world.settle(attempt, outcome);
        }
        // A blocking caller gets a late response, but reports a timeout.
        let is_late = request.callers.is_blocking && came == CallResult::Well && began.elapsed() > limit;
        self.report(to.service, pass, if is_late { CallResult::Late } else { came }, rng);
        Ok((came, may_retry))
    }

    fn close(&self, request: &Request<'_>, demand: Demand, came: CallResult) {
        let how = match came.outcome() {
            Some(AttemptOutcome::Good) => Close::Served,
            Some(AttemptOutcome::Made) => Close::Excused,
            _ if came == CallResult::NotFound || self.world.is_outlier(self.host, request.first.service) => {
                Close::Excused
            }
            Some(AttemptOutcome::Failed | AttemptOutcome::TimedOut) | None => Close::Lost,
        };
        self.world.close(demand, how);
    }
}

impl CallResult {
    /// Returns `None` for a call that neither succeeded nor failed.
    fn outcome(self) -> Option<AttemptOutcome> {
        match self {
            Self::Well | Self::Quiet { is_accepted: true } => Some(AttemptOutcome::Good),
            Self::Made(_) => Some(AttemptOutcome::Made),
            Self::Failed(_) | Self::Throttled(_) => Some(AttemptOutcome::Failed),
            Self::Late | Self::Left { is_overdue: true } => Some(AttemptOutcome::TimedOut),
            Self::Rejected | Self::NotFound | Self::Left { .. } | Self::Quiet { .. } => None,
        }
    }

    pub(super) fn is_error(self) -> bool {
        !matches!(self, Self::Well | Self::Quiet { .. })
    }

    pub(super) fn is_retriable(self) -> bool {
        matches!(self, Self::Failed(_) | Self::Made(_) | Self::Throttled(_) | Self::Late)
    }
}

/// Returns the wait before a retry. As in the libraries, a backoff follows a `Retry-After`, or else gives up.
fn pause(callers: &Callers, retries: u32, last: CallResult, rng: &mut StdRng) -> Option<Duration> {
    let Some(backoff) = callers.routing.backoff else { return Some(RETRY_JITTER_MAX.mul_f64(rng.random())) };
    let asked = if let CallResult::Throttled(Some(asked)) = last { asked } else { Duration::ZERO };
    (asked <= backoff.longest).then(|| (asked + backoff.limit(retries).mul_f64(rng.random())).min(backoff.longest))
}

/// Draws how a request waits.
fn wait(callers: &Callers, rng: &mut StdRng) -> Wait {
    let mut happens = |share: f64| share > 0.0 && rng.random_bool(share);
    match callers.pattern.impatient {
        _ if happens(callers.pattern.quiet_streams) => Wait::QuietStream,
        Some(impatient) if happens(impatient.share) => Wait::Impatient(impatient.after),
        _ => Wait::Patient,
    }
}

/// Without a backoff, retries follow at once, but not all in one moment.
const RETRY_JITTER_MAX: Duration = Duration::from_millis(20);
