//! What advice needs of a replay: calls that overlap, and copies that continue with other jitter.

use std::sync::Arc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::Replay;
use crate::config::Config;
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::{Policy, PolicyResolver, Rate, ResolvedPolicy};
use crate::core::time::MonoTime;

/// The policies of a configuration, with every service admitted and every refusal enforced.
pub(super) struct Enforced<'a>(pub(super) &'a Config);

impl<'a> Replay<'a> {
    /// A breaker that enforces every refusal, so that a policy in shadow mode shows what it would do.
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

    /// Adds refused calls, which brings the next early probe forward by as many calls.
    pub(crate) fn add_refused(&mut self, calls: u32) {
        let service = self.service.clone();
        self.with_context(|registry, context| registry.used(context, service.as_str(), 0, calls).ok());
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
