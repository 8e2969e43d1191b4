//! Turns the attempts of HAProxy and Envoy into evidence on their instances. nginx could not follow a weight.

use std::time::Duration;

use super::ProxyHandler;
use super::values::{ObservedCalls, ProxyId, ProxyKind, split_instance};
use crate::instances::{Observation, PROXIES, observation_of};
use crate::name::ServiceName;
use crate::outcome::Outcome;
use crate::time::MonoTime;

impl ProxyHandler<'_> {
    /// Records attempts that have waited a second for an instance, and still do.
    pub fn take_delayed(&mut self, now: MonoTime, path: &ServiceName, calls: u32) {
        if let Some((service, instance)) = split_instance(path)
            && !self.proxies.hashed.contains(&service)
            && self.is_slow(&service, DELAYED_AFTER)
        {
            self.breakers.instances_mut().record(now, PROXIES, &service, (instance, Observation::Overdue, calls));
        }
    }

    /// Records attempts that have ended.
    pub(super) fn weigh_attempts(&mut self, now: MonoTime, proxy: ProxyId, attempts: &ObservedCalls) {
        let path = attempts.target.instance.as_ref().filter(|_| proxy.kind != ProxyKind::Nginx && attempts.calls > 0);
        if let Some((service, instance)) = path.and_then(split_instance)
            && !self.proxies.hashed.contains(&service)
            && let Some((seen, calls)) = self.observation(&service, attempts)
        {
            self.breakers.instances_mut().record(now, PROXIES, &service, (instance, seen, calls));
            if matches!(seen, Observation::Failed { .. }) {
                self.breakers.instances_mut().note_failure(service.as_str(), instance, &attempts.call);
            }
            self.breakers.instances_mut().look_for_queue(service.as_str(), instance, attempts.timing.backlog);
            if let Some(outliers) = self.breakers.instances_mut().outliers_mut(service.as_str()) {
                outliers.count(now, instance, attempts.calls - calls);
            }
        }
    }

    fn observation(&self, service: &ServiceName, attempts: &ObservedCalls) -> Option<(Observation, u32)> {
        let ObservedCalls { call, calls, timing, .. } = attempts;
        let policy = Some(self.breakers.policies().resolve_policy(service)).filter(|of| of.is_admitted)?.policy;
        let was_overdue = timing.was_delayed && self.is_slow(service, DELAYED_AFTER);
        if call.outcome == Outcome::Abandoned {
            return (!was_overdue && self.is_slow(service, call.duration?)).then_some((Observation::Overdue, *calls));
        }
        let is_ignored = policy.classify(call) == Outcome::Ignored;
        Some(match timing.mean {
            // One call can make a mean slow, so it shows nothing about the others.
            took @ Some(mean) if self.is_slow(service, mean) => {
                (Observation::Answered { took, was_overdue, is_ignored }, 1)
            }
            took @ Some(_) => (Observation::Answered { took, was_overdue: false, is_ignored }, *calls),
            None => (observation_of(&policy, call, was_overdue)?, *calls),
        })
    }

    fn is_slow(&self, service: &ServiceName, took: Duration) -> bool {
        self.breakers
            .instances()
            .of(service.as_str())
            .is_some_and(|of| of.slow_after().is_some_and(|limit| took > limit))
    }
}

/// Both proxies show their waiting calls once a second.
const DELAYED_AFTER: Duration = Duration::from_secs(1);
