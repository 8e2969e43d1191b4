//! Callers whose library chooses the instance. They run the Rust client's own code.

use std::io;

use breaker_client::instances::{Offer, Order};
use breaker_client::{Rejected, RepeatableCall, Service};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::Instant;

use super::guard::Pass;
use super::repeat::Attempts;
use super::{Applications, CallResult, Destination, Request, Wait};
use crate::world::calls::Asked;

/// The choice of one call and its retries.
pub(super) struct Choice {
    pub(super) service: Service,
    /// `None` for the host's shared client.
    pub(super) process: Option<usize>,
    order: Order,
    caller: u64,
}

impl Applications {
    /// Returns `None` for a caller that does not choose, or has no agent in this mode.
    pub(super) fn choice(&self, request: &Request<'_>, instances: &[&str], rng: &mut StdRng) -> Option<Choice> {
        let routing = &request.callers.routing;
        let order = routing.choice?;
        // A twin draws them too, so that its later numbers are the same.
        let caller = rng.random();
        let process = (!routing.processes.is_empty()).then(|| rng.random_range(routing.processes.clone()));
        let client = process.map_or(self.client.as_ref(), |number| self.processes.get(&number))?;
        let (name, _) = instances[0].rsplit_once('/')?;
        Some(Choice { service: client.service(name).with_wait(request.callers.pattern.wait), process, order, caller })
    }

    /// Makes one attempt, and returns whether it may be retried. A rejection counts for the first instance.
    pub(super) async fn choose(
        &self,
        request: &Request<'_>,
        choice: &Choice,
        instances: &[&str],
        rng: &mut StdRng,
    ) -> io::Result<(CallResult, bool)> {
        let (guarded, first) = (self.destination(choice.service.path())?, self.destination(instances[0])?);
        if !self.take_worker(request, guarded.name, first).await {
            return Ok((CallResult::Rejected, false));
        }
        let names: Vec<_> = instances.iter().map(|path| &path[guarded.name.len() + 1..]).collect();
        let offer = Offer { instances: &names, order: choice.order, caller: choice.caller };
        let asked = self.world.ask(self.host, guarded.service);
        let options = self.options(request, guarded);
        match choice.service.acquire_among(&offer, options).await {
            Ok((permit, chosen)) if request.callers.routing.is_repeatable && request.wait != Wait::QuietStream => {
                let call = RepeatableCall::begin(&choice.service, &offer, options, &permit, &chosen);
                let attempts = Attempts { applications: self, request, guarded, instances, caller: choice.caller };
                Box::pin(attempts.race(call, asked, permit, chosen, rng)).await
            }
            Ok((permit, chosen)) => {
                let to = self.destination(instances[chosen.index()])?;
                let asked = self.world.attribute(asked, to.service);
                self.send(request, guarded.name, to, &asked, Pass::Agent(permit, Some(chosen)), rng).await
            }
            Err(rejected) => Ok(self.reject_choice(request, [guarded, first], asked, &rejected)),
        }
    }

    pub(super) fn reject_choice(
        &self,
        request: &Request<'_>,
        [guarded, first]: [Destination<'_>; 2],
        asked: Asked,
        rejected: &Rejected,
    ) -> (CallResult, bool) {
        self.record_limit(request, first, rejected);
        request.reserves.inspect(|reserves| reserves.release(guarded.name, CallResult::Rejected, Instant::now()));
        self.world.rejected(&self.world.attribute(asked, first.service));
        (CallResult::Rejected, false)
    }
}
