//! Applies the weights of instances to the checks of HAProxy and Envoy.
//!
//! HAProxy gets a weight. Envoy can only eject, and gives a returning instance its full share. So it ejects only a
//! clear outlier, until most of the evidence has faded. HAProxy does the same under `leastconn`, which ignores the
//! weight of an idle server. It has no panic threshold, so it drains all failing servers but one, and slow ones only as
//! a minority.
//!
//! The agent cannot see whether Envoy balances by a hash. An ejection would then move users away from their sessions,
//! so slow answers eject nothing unless the policy asks for that. HAProxy shows its algorithm.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ProxyHandler;
use super::values::{Guidance, ProxyId, ProxyKind, split_instance};
use crate::breaker::state::StateKind;
use crate::instances::{INSTANCES_MAX, Instance, Weight, is_weighted};
use crate::name::ServiceName;
use crate::policy::{Policy, Rate, Recovery};
use crate::time::MonoTime;

/// The latest check of each instance that is in use or open. A standby is neither.
#[derive(Clone, Debug, Default)]
pub(super) struct InstanceChecks {
    latest: BTreeMap<Key, Check>,
    swept_at: MonoTime,
}

type Key = (ProxyId, ServiceName, Instance);

#[derive(Clone, Copy, Debug)]
struct Check {
    at: MonoTime,
    /// Whether its own breaker allows at most probes.
    is_open: bool,
    weight: f64,
    ejected_at: Option<MonoTime>,
}

impl ProxyHandler<'_> {
    /// Answers a periodic check: like [`Self::guide`], with the weight of an instance.
    pub fn check(&mut self, now: MonoTime, proxy: ProxyId, name: &ServiceName) -> Option<Guidance> {
        let guidance = self.guide(now, proxy, name)?;
        let weight = self.weight(now, proxy, name, guidance.own_state).unwrap_or(Rate::ALL);
        let guidance = Guidance { weight, ..guidance };
        Some(if proxy.kind == ProxyKind::HaProxy { self.with_relief(name, guidance) } else { guidance })
    }

    /// Adjusts HAProxy's guidance while the healthy instances cannot carry all calls.
    fn with_relief(&self, name: &ServiceName, guidance: Guidance) -> Guidance {
        let (services, policies) = (self.breakers.services(), self.breakers.policies());
        let (service, instance) = split_instance(name).unzip();
        let service = service.as_ref().unwrap_or(name);
        let applies = is_weighted(service, services, policies) && is_weighted(name, services, policies);
        let Some(siblings) = self.breakers.instances().of(service.as_str()).filter(|_| applies) else {
            return guidance;
        };
        // A policy with its own wait keeps an open instance out for that long, and has its own recovery.
        let is_adaptive = policies.resolve_policy(name).policy.recovery == Recovery::Adaptive;
        let is_spread = siblings.spreads_to_dead();
        let Some(instance) = instance else {
            // A trip was caused by the queue, and the spread keeps that from returning.
            return Guidance { is_limited: guidance.is_limited || is_spread && is_adaptive, ..guidance };
        };
        let spread = Rate::of((siblings.needed_weight(instance) * 100.0) as u64, 100).filter(|_| is_adaptive);
        let weight_max = if is_spread && siblings.overflows(instance) { DRAINING_WEIGHT } else { Rate::ALL };
        Guidance { weight: guidance.weight.min(weight_max), spread: spread.unwrap_or_default(), ..guidance }
    }

    /// Returns `None` for the full weight.
    fn weight(&mut self, now: MonoTime, proxy: ProxyId, path: &ServiceName, state: StateKind) -> Option<Rate> {
        let (service, instance) = split_instance(path)?;
        let (breakers, checks) = (&*self.breakers, &mut self.proxies.instance_checks);
        let siblings = breakers.instances().of(service.as_str())?;
        let applies = |name: &ServiceName| is_weighted(name, breakers.services(), breakers.policies());
        let reduced = siblings.weights().get(instance).filter(|_| applies(&service) && applies(path));
        let is_open = matches!(state, StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen);
        let key = (proxy, service, Instance::from(instance));
        let last = checks.remove(now, &key);
        if !(is_open || reduced.is_some() || siblings.has_called(instance)) || checks.latest.len() >= INSTANCES_MAX {
            return None;
        }
        let mut check = Check { at: now, is_open, weight: reduced.map_or(1.0, |of| of.weight), ejected_at: None };
        let weight = reduced.and_then(|reduced| {
            let (others, is_haproxy) = (|| checks.others(now, &key, last), proxy.kind == ProxyKind::HaProxy);
            let policy = breakers.policies().resolve_policy(path).policy;
            let may_eject =
                if is_haproxy { self.proxies.drainable.contains(path) } else { needs_ejection(state, &policy) };
            let may_eject = may_eject && siblings.spread() <= 0.0;
            let are_majority = are_majority(now, others());
            let (counts_slow, has_room) = if is_haproxy {
                (are_majority, others().any(|other| other.is_in_service(now)))
            } else {
                (policy.eject_slow_instances, are_majority)
            };
            let counted = if counts_slow { *reduced } else { reduced.at_any_speed() };
            check.ejected_at = ejection(now, reduced.weight, &counted, last).filter(|_| may_eject && has_room);
            let ejected = check.is_ejected(now).then_some(Rate::percent(0));
            ejected.or_else(|| relative(reduced.weight, siblings.spread(), others()).filter(|_| is_haproxy))
        });
        checks.latest.insert(key, check);
        weight
    }
}

impl InstanceChecks {
    fn remove(&mut self, now: MonoTime, key: &Key) -> Option<Check> {
        if now.since(self.swept_at) >= FORGOTTEN_AFTER {
            self.latest.retain(|_, check| now.since(check.at) < FORGOTTEN_AFTER);
            self.swept_at = now;
        }
        self.latest.remove(key)
    }

    /// The service's instances that the proxy still has: it has checked them since about the `last` check of this one.
    fn others(&self, now: MonoTime, key: &Key, last: Option<Check>) -> impl Iterator<Item = Check> {
        let age_max = last.map_or(Duration::ZERO, |last| now.since(last.at)) + CHECK_JITTER;
        let following = self.latest.range((key.0, key.1.clone(), Instance::from(""))..);
        let all = following.take_while(move |(other, _)| other.0 == key.0 && other.1 == key.1);
        all.map(|(_, check)| *check).filter(move |check| now.since(check.at) <= age_max)
    }
}

impl Check {
    fn is_in_service(&self, now: MonoTime) -> bool {
        !self.is_open && !self.is_ejected(now)
    }

    fn is_ejected(&self, now: MonoTime) -> bool {
        self.ejected_at.is_some_and(|at| now.since(at) < EJECTION_MAX)
    }
}

/// Envoy already ejects an open instance, and one that is recovering needs calls. But a breaker stays half-open while
/// its early probes fail, and Envoy would send that instance its full share.
fn needs_ejection(state: StateKind, policy: &Policy) -> bool {
    state == StateKind::Closed || state == StateKind::HalfOpen && policy.recovery == Recovery::Adaptive
}

/// Scales a weight so that the best instance in service gets the full one. Otherwise an open instance, which keeps 1 %,
/// could equal it.
fn relative(weight: f64, spread: f64, others: impl Iterator<Item = Check>) -> Option<Rate> {
    let best = others.filter(|other| !other.is_open).map(|other| other.weight).fold(weight, f64::max);
    Rate::of((((weight / best).max(spread) * 100.0).ceil() as u64).max(1), 100)
}

/// Returns the start of the ejection that the `counted` evidence supports, also during the trial that follows it. It
/// lasts while the whole `weight` is low, because slow calls displace a part of the failed ones from the evidence.
fn ejection(now: MonoTime, weight: f64, counted: &Weight, last: Option<Check>) -> Option<MonoTime> {
    let start = match last.and_then(|last| last.ejected_at) {
        Some(at) if now.since(at) < EJECTION_MAX + TRIAL => (weight < RETURN_WEIGHT).then_some(at),
        _ => (counted.weight < OUTLIER_WEIGHT).then_some(now),
    };
    start.filter(|_| counted.calls.bad() >= OUTLIER_RATE * counted.calls.calls())
}

/// Whether over half of all instances are in service without this one. With fewer, Envoy calls even the open ones.
fn are_majority(now: MonoTime, others: impl Iterator<Item = Check>) -> bool {
    others.map(|other| if other.is_in_service(now) { 1 } else { -1 }).sum::<i32>() > 1
}

/// A clear outlier is below this weight, with at least this rate of bad calls.
const OUTLIER_WEIGHT: f64 = 0.1;
const OUTLIER_RATE: f64 = 0.1;

/// Without new evidence, the lowest weight reaches this in 20 s.
const RETURN_WEIGHT: f64 = 0.25;

/// Envoy's own default ejection time. If peers keep renewing the evidence, this host then tries the instance itself.
const EJECTION_MAX: Duration = Duration::from_secs(30);
const TRIAL: Duration = Duration::from_secs(1);

/// The highest weight of an instance whose queue overflows. With equal weights the queue would drain so slowly that its
/// calls would keep timing out. This weight still sends enough calls to show when it has drained.
const DRAINING_WEIGHT: Rate = Rate::percent(30);

const CHECK_JITTER: Duration = Duration::from_secs(3);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(120);
