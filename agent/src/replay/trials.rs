//! What advice needs of a replay: calls that overlap, a worker pool, and copies that continue with other jitter.

use std::sync::Arc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::Replay;
use crate::config::Config;
use crate::core::backlog::{InFlightChange, PoolUpdate};
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::{Policy, PolicyResolver, Rate, ResolvedPolicy};
use crate::core::services::Service;
use crate::core::time::MonoTime;

/// The policies of a configuration, with every service admitted and every rejection enforced.
pub(super) struct Enforced<'a>(pub(super) &'a Config);

impl<'a> Replay<'a> {
    /// A breaker that enforces every rejection, so that a policy in shadow mode shows what it would do.
    pub(crate) fn enforcing(config: &'a Config, service: &ServiceName) -> Self {
        Self { enforces_all: true, ..Self::start(config, service, 0) }
    }

    /// Returns a copy that draws all further jitter from this seed.
    pub(crate) fn fork(&self, seed: u64) -> Self {
        Self {
            service: self.service.clone(),
            registry: self.registry.clone(),
            rng: StdRng::seed_from_u64(seed),
            tokens: self.tokens.clone(),
            ..*self
        }
    }

    /// Adds rejected calls, which brings the next early probe forward by as many calls.
    pub(crate) fn add_rejected(&mut self, calls: u32) {
        let service = self.service.clone();
        self.with_context(|registry, context| registry.used(context, service.as_str(), 0, calls).ok());
    }

    /// Takes a library's report on its worker pool, which also shows that the caller is running.
    pub(crate) fn update_pool(&mut self, now: MonoTime, update: PoolUpdate) {
        (self.now, self.source.knows_pool) = (now, true);
        let service = self.service.clone();
        self.with_context(|registry, context| {
            registry.track_in_flight(context, service.as_str(), InFlightChange::default());
            if let Ok(Some(slot)) = registry.resolve(context, service.as_str()) {
                registry.update_pool(context, slot, update);
            }
        });
    }

    /// Whether the policy allows a limit on calls in flight.
    pub(crate) fn may_limit(&self) -> bool {
        self.registry.services().view(self.service.as_str()).is_some_and(Service::may_limit)
    }

    /// Records a call that bypassed the breaker. Returns its outcome as the core sees it: an abandoned call is either
    /// a timeout or cancelled.
    pub(crate) fn observe(&mut self, now: MonoTime, call: &Call) -> Outcome {
        self.now = now;
        let service = self.service.clone();
        let outcome = self.registry.services().interpret(now, service.as_str(), call, Duration::ZERO).outcome;
        self.with_context(|registry, context| registry.report_unasked(context, service.as_str(), call, 1).ok());
        outcome
    }
}

impl PolicyResolver for Enforced<'_> {
    fn resolve_policy(&self, service: &ServiceName) -> ResolvedPolicy {
        let policy = Policy { enforce: Rate::ALL, ..Policy::clone(&self.0.policy_of(service)) };
        ResolvedPolicy { policy: Arc::new(policy), is_admitted: true }
    }
}
