//! Turns a request into guarded calls: an optional outer guard, the fan-out inside it, and each call's retries.
//!
//! Each call of a fan-out is a demand of its own. A pattern that a caller does not use draws no random number.

use std::io;
use std::time::Duration;

use breaker_client::Permit;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::SetOnce;
use tokio::time::sleep;

use super::{Applications, CallResult, Request, Wait};
use crate::plan::{Callers, Mode};
use crate::world::calls::{AttemptOutcome, Close, Demand};
use crate::world::requests::Route;
use crate::world::roster::PathId;

impl Applications {
    pub(super) async fn request(
        &self,
        service: PathId,
        callers: &Callers,
        route: Route,
        seed: u64,
    ) -> io::Result<CallResult> {
        let rng = &mut StdRng::seed_from_u64(seed);
        let request = Request { service, wait: wait(callers, rng), callers, route, cancelled: SetOnce::new() };
        if request.wait == Wait::Patient {
            self.world.patient_request(self.host, service);
        }
        // The oracle decides on calls, not on guards.
        match request.callers.pattern.nested.filter(|_| self.world.mode() != Mode::Oracle) {
            Some(delay) => self.nested(&request, delay, rng).await,
            None => self.fan_out(&request, rng).await,
        }
    }

    /// Runs the calls inside a guard whose permit they cannot share.
    async fn nested(&self, request: &Request<'_>, delay: Duration, rng: &mut StdRng) -> io::Result<CallResult> {
        let asked = self.world.ask(self.host, request.service);
        let Some(pass) = self.acquire(request, rng).await else {
            for _ in 0..request.callers.pattern.fan_out {
                self.world.refused(&asked);
                self.close(request, self.world.demand(self.host, request.service), CallResult::Refused);
            }
            return Ok(CallResult::Refused);
        };
        self.world.permitted(&asked, pass.permit().map(Permit::standing));
        sleep(delay).await;
        let came = self.fan_out(request, rng).await?;
        self.report(request.service, pass, came, rng);
        Ok(came)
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

    /// Serves one demand, with retries.
    async fn demand(&self, request: &Request<'_>, rng: &mut StdRng) -> io::Result<CallResult> {
        let demand = self.world.demand(self.host, request.service);
        let (mut came, mut may_retry) = self.attempt(request, rng).await?;
        for _ in 0..request.callers.retries {
            if !may_retry || !came.is_retriable() {
                break;
            }
            sleep(RETRY_JITTER_MAX.mul_f64(rng.random())).await;
            if request.cancelled.initialized() {
                break;
            }
            (came, may_retry) = self.attempt(request, rng).await?;
        }
        self.close(request, demand, came);
        Ok(came)
    }

    /// Makes one attempt. Returns its result and whether the agent allows a retry.
    async fn attempt(&self, request: &Request<'_>, rng: &mut StdRng) -> io::Result<(CallResult, bool)> {
        let asked = self.world.ask(self.host, request.service);
        let Some(pass) = self.acquire(request, rng).await else {
            self.world.refused(&asked);
            return Ok((CallResult::Refused, false));
        };
        let may_retry = pass.permit().is_none_or(Permit::may_retry);
        let mut attempt = self.world.grant(&asked, pass.permit().map(Permit::standing));
        let came = self.call(request, rng).await?;
        if let Some(outcome) = came.outcome() {
            attempt.is_ended_by_caller = matches!(came, CallResult::Quiet { .. } | CallResult::Left { .. });
            self.world.settle(attempt, outcome);
        }
        self.report(request.service, pass, came, rng);
        Ok((came, may_retry))
    }

    fn close(&self, request: &Request<'_>, demand: Demand, came: CallResult) {
        let how = match came.outcome() {
            Some(AttemptOutcome::Good) => Close::Served,
            Some(AttemptOutcome::Made) => Close::Excused,
            _ if self.world.is_outlier(self.host, request.service) => Close::Excused,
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
            Self::Made => Some(AttemptOutcome::Made),
            Self::Failed | Self::Throttled(_) => Some(AttemptOutcome::Failed),
            Self::Late | Self::Left { is_overdue: true } => Some(AttemptOutcome::TimedOut),
            Self::Refused | Self::Left { .. } | Self::Quiet { .. } => None,
        }
    }

    pub(super) fn is_error(self) -> bool {
        !matches!(self, Self::Well | Self::Quiet { .. })
    }

    fn is_retriable(self) -> bool {
        matches!(self, Self::Failed | Self::Made | Self::Throttled(_) | Self::Late)
    }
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

/// Retries follow at once, but not all in one moment.
const RETRY_JITTER_MAX: Duration = Duration::from_millis(20);
