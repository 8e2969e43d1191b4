//! What a balancer is told: the weights, combined with the policy, the overrides and the breakers of endpoints.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Instance, Instances, LISTED_MAX, Observation};
use crate::breaker::state::StateKind;
use crate::name::{ServiceName, levels};
use crate::outcome::{Call, Cause, Outcome};
use crate::policy::{Policy, PolicyResolver, Rate};
use crate::services::{Service, Services};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChoiceGuidance {
    /// Whether every instance needs the permission of its own breaker.
    pub guards_all: bool,
    pub slow_after: Option<Duration>,
    /// The share of calls that ignore all weights but zero.
    pub spread: f64,
    /// The instances whose guidance differs from [`InstanceGuidance::default`].
    pub instances: BTreeMap<Instance, InstanceGuidance>,
    /// The instances that should get only test calls. A balancer that makes no tests follows their weights instead.
    pub out: Vec<Instance>,
    /// The instances that no call has reached since their failures. One process should send each a test call.
    pub to_test: Vec<Instance>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct InstanceGuidance {
    /// Zero only if its own breaker rejects all calls.
    pub weight: f64,
    pub is_failing: bool,
    /// Whether it needs the permission of its own breaker.
    pub is_guarded: bool,
}

impl Default for InstanceGuidance {
    fn default() -> Self {
        Self { weight: 1.0, is_failing: false, is_guarded: false }
    }
}

impl Instances {
    pub fn guidance(
        &self,
        now: MonoTime,
        service: &ServiceName,
        services: &Services,
        policies: &dyn PolicyResolver,
    ) -> ChoiceGuidance {
        let policy = policies.resolve_policy(service).policy;
        let has_own_policy = |instance: &str| {
            let endpoint = ServiceName::parse(&format!("{service}/{instance}"));
            endpoint.is_ok_and(|endpoint| policies.resolve_policy(&endpoint).policy != policy)
        };
        let guards_all = !policy.instance_weights || has_own_policy(UNLISTED);
        let mut guidance = ChoiceGuidance { guards_all, ..ChoiceGuidance::default() };
        if let Some(siblings) = self.of(service.as_str()) {
            guidance.slow_after = siblings.slow_after();
            if is_weighted(service, services, policies) {
                guidance.spread = siblings.spread();
                for (name, of) in siblings.weights() {
                    let weighed = InstanceGuidance { weight: of.weight, is_failing: of.is_failing, is_guarded: false };
                    guidance.instances.insert(Instance::clone(name), weighed);
                }
            }
            for name in siblings.called().filter(|name| !guards_all && has_own_policy(name)) {
                guidance.instances.entry(Instance::clone(name)).or_default().is_guarded = true;
            }
        }
        for endpoint in services.views_from(service.as_str()).skip(1).filter(|of| of.state() != StateKind::Closed) {
            let name = &endpoint.name.as_str()[service.as_str().len() + 1..];
            if !name.contains('/') {
                guidance.instances.entry(name.into()).or_default().follow(now, endpoint);
            }
        }
        // A test must not fail a probe or a ramp, so tests need a closed breaker. Without tests, no instance is out.
        // Any other instance with a reduced weight needs no test: it either gets a trickle of calls, or has had recent
        // ones.
        let is_calm = services
            .view(service.as_str())
            .is_some_and(|of| of.state() == StateKind::Closed && of.backlog_reason().is_none());
        if let Some(siblings) =
            self.of(service.as_str()).filter(|_| is_calm && is_weighted(service, services, policies))
        {
            let health = &siblings.outliers.health;
            if guidance.spread == 0.0 && !health.do_siblings_fail(now) {
                // An instance's own breaker decides instead, unless that is closed.
                let is_closed = |name: &&Instance| {
                    services.view(&format!("{service}/{name}")).is_none_or(|of| of.state() == StateKind::Closed)
                };
                guidance.out = health.out().filter(is_closed).cloned().collect();
            }
            let needs_test = |name: &&Instance| {
                guidance.out.contains(name)
                    || health.has_excused_calls(now, name)
                    || guidance.instances.get(*name).is_none_or(|of| of.weight >= 1.0)
            };
            guidance.to_test =
                health.due_for_test(now, self.stagger).filter(needs_test).take(LISTED_MAX).cloned().collect();
        }
        guidance
    }
}

impl InstanceGuidance {
    fn follow(&mut self, now: MonoTime, endpoint: &Service) {
        let share = endpoint.page_level(now, endpoint.breaker.policy().enforce).share;
        if endpoint.never_rejects() {
            *self = Self::default();
        } else if endpoint.state() == StateKind::ForcedOpen || share == Rate::percent(0) {
            self.weight = 0.0;
        }
        self.is_guarded = true;
    }
}

/// Whether the policy and the overrides let weights move a service's calls.
pub fn is_weighted(service: &ServiceName, services: &Services, policies: &dyn PolicyResolver) -> bool {
    let policy = policies.resolve_policy(service).policy;
    let is_lifted = levels(service.as_str()).filter_map(|name| services.view(name)).any(Service::never_rejects);
    policy.instance_weights && policy.enforce > Rate::percent(0) && !is_lifted
}

/// What the end of a call shows about its instance, if anything.
pub fn observation_of(policy: &Policy, call: &Call, was_overdue: bool) -> Option<Observation> {
    match policy.classify(call) {
        Outcome::Failure | Outcome::Timeout | Outcome::Throttled => Some(Observation::Failed { was_overdue }),
        outcome @ (Outcome::Success | Outcome::Ignored) if call.cause().is_none_or(Cause::is_answer) => {
            Some(Observation::Answered { took: call.duration, was_overdue, is_ignored: outcome == Outcome::Ignored })
        }
        Outcome::Success | Outcome::Ignored | Outcome::Cancelled | Outcome::Abandoned => None,
    }
}

/// A placeholder instance name that only a policy's wildcard pattern can match.
const UNLISTED: &str = "~";
