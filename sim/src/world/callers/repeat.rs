//! Repeatable calls. The Rust client decides on the second attempt and cancels the loser; this keeps the world's records.

use std::io;
use std::time::Duration;

use breaker_client::instances::ChosenCall;
use breaker_client::{CallReport, Outcome, Permit, RepeatableCall};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::Instant;

use super::guard::{Pass, report_of};
use super::{Applications, CallResult, Destination, Request};
use crate::world::calls::Asked;
use crate::world::roster::PathId;

/// What the attempts of one call share.
pub(super) struct Attempts<'a> {
    pub(super) applications: &'a Applications,
    pub(super) request: &'a Request<'a>,
    pub(super) guarded: Destination<'a>,
    pub(super) instances: &'a [&'a str],
    pub(super) caller: u64,
}

/// An attempt's result, and whether it may be retried.
type Ended = io::Result<(CallResult, bool)>;

/// An attempt that has a worker. Dropping it ends the attempt as rejected or cancelled.
struct Unfinished<'a> {
    of: &'a Attempts<'a>,
    /// Where and when it was sent.
    sent: Option<(PathId, Duration)>,
}

impl Attempts<'_> {
    /// The first attempt already has its worker and its permit.
    pub(super) async fn race(
        &self,
        call: RepeatableCall<'_, &str>,
        asked: Asked,
        permit: Permit<'_>,
        chosen: ChosenCall,
        rng: &mut StdRng,
    ) -> Ended {
        let Applications { world, host, .. } = self.applications;
        let call = if self.request.callers.is_blocking { call.blocking() } else { call };
        let first = async {
            let (ended, report) = Unfinished { of: self, sent: None }.send(asked, permit, chosen, rng).await;
            ((ended, false), report)
        };
        let prepare = || {
            let has_worker = self.request.reserves.is_none_or(|reserves| reserves.try_take(self.guarded.name));
            has_worker.then(|| (Unfinished { of: self, sent: None }, world.ask(*host, self.guarded.service)))
        };
        let second = |(attempt, asked), permit, chosen| async move {
            world.count_second_attempts(|all| all.made += 1);
            // It has its own stream, so that the request's later numbers are those of the twin.
            let rng = &mut StdRng::seed_from_u64(self.caller ^ world.now().as_nanos() as u64);
            let (ended, report) = Unfinished::send(attempt, asked, permit, chosen, rng).await;
            ((ended, true), report)
        };
        let (ended, is_second) = call.race(first, prepare, second).await;
        world.count_second_attempts(|all| all.saved += u64::from(is_second));
        ended
    }
}

impl Unfinished<'_> {
    async fn send(
        mut self,
        asked: Asked,
        permit: Permit<'_>,
        chosen: ChosenCall,
        rng: &mut StdRng,
    ) -> (Ended, CallReport) {
        let Attempts { applications, request, guarded, instances, .. } = *self.of;
        let (world, cancelled) = (&applications.world, CallReport::of(Outcome::Cancelled));
        let to = match applications.destination(instances[chosen.index()]) {
            Ok(to) => to,
            Err(error) => return (Err(error), cancelled),
        };
        let asked = world.attribute(asked, to.service);
        self.sent = Some((to.service, world.now()));
        let ended = applications.send(request, guarded.name, to, &asked, Pass::Agent(permit, Some(chosen)), rng).await;
        // That has released the worker and recorded the outcome.
        std::mem::forget(self);
        let kind = |usual: &str| world.failure_kind(to.service, usual);
        let report = ended.as_ref().ok().and_then(|(came, _)| report_of(*came, kind));
        (ended, report.unwrap_or(cancelled))
    }
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        let Attempts { applications, request, guarded, .. } = self.of;
        request.reserves.inspect(|reserves| reserves.release(guarded.name, CallResult::Rejected, Instant::now()));
        if let Some((instance, from)) = self.sent {
            applications.world.lost_race(applications.host, instance, from);
        }
    }
}
