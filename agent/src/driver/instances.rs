//! Connects the weights of instances to the libraries that choose, and to the peers.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use breaker_client::wire::instances::{InstanceWeight, Lookup, Weights};

use super::Driver;
use crate::core::breaker::state::StateKind;
use crate::core::cluster::Authority;
use crate::core::digest::Liveness;
use crate::core::fnv::Fnv;
use crate::core::instances::{
    AUDIENCE_MAX, Answer, Evidence, Faults, LatestCalls, Observation, is_instance, is_weighted, observation_of,
};
use crate::core::name::{HostId, ServiceName};
use crate::core::outcome::Outcome;
use crate::core::services::SlotId;
use crate::core::time::MonoTime;
use crate::encoding;
use crate::mail::{Choices, ConnectionId, InstanceCalls, ToPeers};

impl Driver {
    pub(super) fn take_choices(&mut self, now: MonoTime, connection: ConnectionId, choices: Choices) {
        let Ok(service) = ServiceName::parse(&choices.service) else { return };
        if choices.offered > 0 {
            self.take_offer(now, connection, &service, choices.offered);
        }
        self.instances.record_guard(now, service.as_str(), self.engine.services());
        if !choices.calls.is_empty() {
            self.choosers.note_calls(now, connection, &service);
        }
        let policy = self.engine.config.policy_of(&service);
        for InstanceCalls { instance, calls, was_overdue, end } in choices.calls {
            let seen = match &end {
                None => Some(Observation::Overdue),
                Some(call) if was_overdue && call.outcome == Outcome::Cancelled => Some(Observation::Overtaken),
                Some(call) => observation_of(&policy, call, was_overdue),
            };
            let Some(seen) = seen.filter(|_| calls > 0 && is_instance(&instance)) else { continue };
            self.instances.record(now, connection.0, &service, (&instance, seen, calls));
            let (Observation::Failed { .. }, Some(call)) = (seen, end) else { continue };
            self.instances.note_failure(service.as_str(), &instance, &call);
            if is_weighted(&service, self.engine.services(), &*self.engine.config)
                && self.instances.of(service.as_str()).is_some_and(|of| of.confine_failure(now, &instance))
            {
                self.engine.registry.expect_instance_failures(now, service.as_str(), calls);
            }
        }
    }

    pub(super) fn take_lookup(&mut self, now: MonoTime, lookup: &Lookup) {
        let Lookup { service, name, is_continued, addresses } = lookup;
        if let Ok(service) = ServiceName::parse(service) {
            self.instances.record_lookup(now, &service, Answer { name, addresses, is_continued: *is_continued });
        }
    }

    pub(super) fn take_test(&mut self, now: MonoTime, service: &str, instance: &str) {
        if let Ok(service) = ServiceName::parse(service) {
            self.instances.record_test(now, &service, instance);
        }
    }

    fn take_offer(&mut self, now: MonoTime, connection: ConnectionId, service: &ServiceName, offered: u32) {
        let endpoints = self.engine.services().views_from(service.as_str()).skip(1);
        let forced_open = endpoints.filter(|endpoint| endpoint.state() == StateKind::ForcedOpen).count();
        self.instances.offer(now, service, offered.saturating_sub(forced_open as u32).max(1));
        if self.instances.of(service.as_str()).is_some() {
            self.choosers.follow(now, connection, service);
            self.push_weights(now, service);
            self.choosers.repeat(connection, service);
        } else {
            // No change would reach the client, so its calls must ask the breakers of their instances.
            let weights = Weights { service: service.to_string(), guards_all: true, ..Weights::default() };
            self.choosers.send(connection, &Arc::new(weights));
        }
    }

    pub(super) fn receive_instances(&mut self, now: MonoTime, host: HostId, service: &ServiceName, evidence: Evidence) {
        if self.takes_evidence(&host, service) {
            self.instances.receive(now, host, service, evidence);
        }
    }

    pub(super) fn receive_faults(&mut self, now: MonoTime, host: HostId, service: &ServiceName, faults: Faults) {
        if self.takes_evidence(&host, service)
            && let Some(outliers) = self.instances.outliers_mut(service.as_str())
        {
            outliers.receive(now, host, faults);
        }
    }

    pub(super) fn receive_latest_calls(
        &mut self,
        now: MonoTime,
        host: &HostId,
        service: &ServiceName,
        calls: LatestCalls,
    ) {
        if self.takes_evidence(host, service) {
            self.instances.receive_latest_calls(now, host, service, calls);
        }
    }

    fn takes_evidence(&self, host: &HostId, service: &ServiceName) -> bool {
        let authority =
            self.engine.config.policy_of(service).authority.unwrap_or(self.engine.config.cluster.authority.value);
        authority != Authority::Advisory && self.engine.registry.peers().is_member(host)
    }

    pub(super) fn review_instances(&mut self, now: MonoTime) {
        for (service, evidence) in self.instances.review(now) {
            self.update_reductions(now, &service);
            let (registry, mut context) = self.engine.context(now);
            self.instances.review_overload(&mut context, registry, &service);
            if self.choosers.is_followed(&service) {
                self.push_weights(now, &service);
            }
            if self.engine.config.policy_of(&service).instance_weights && !self.engine.registry.cluster().is_outlier() {
                self.share_instances(now, service, evidence);
            }
        }
    }

    /// A lost message is replaced by the next, or by the peer's own calls.
    fn share_instances(&mut self, now: MonoTime, service: ServiceName, evidence: Option<Evidence>) {
        if let Some(calls) = self.instances.outliers_mut(service.as_str()).and_then(|of| of.health.share(now)) {
            let (to, host, service) = (self.audience(now, &service), self.engine.me(), service.clone());
            self.engine.outlets.questions.try_send(ToPeers::LatestCalls { to, host, service, calls }).ok();
        }
        if let Some(evidence) = evidence {
            let (to, host) = (self.audience(now, &service), self.engine.me());
            let siblings = self.instances.of(service.as_str());
            let faults = siblings.map(|of| of.outliers.faults(now, &evidence, of.weights())).unwrap_or_default();
            self.engine.outlets.questions.try_send(ToPeers::Instances { to, host, service, evidence, faults }).ok();
        }
    }

    /// Sends the weights that depend on these breakers.
    pub(super) fn push_decided_weights(&mut self, now: MonoTime, decided: &[SlotId]) {
        let services = self.engine.services();
        let slots = decided.iter().filter_map(|slot| Some([Some(*slot), services.get(*slot)?.parent]));
        let names = slots.flatten().flatten().map(|slot| services.name_at(slot));
        let followed: BTreeSet<_> = names.filter(|name| self.choosers.is_followed(name)).cloned().collect();
        for service in followed {
            self.push_weights(now, &service);
        }
    }

    fn push_weights(&mut self, now: MonoTime, service: &ServiceName) {
        let guidance = self.instances.guidance(now, service, self.engine.services(), &*self.engine.config);
        let instances = guidance.instances.iter().map(|(instance, of)| InstanceWeight {
            instance: instance.to_string(),
            weight_ppm: ppm(of.weight),
            is_failing: of.is_failing,
            is_guarded: of.is_guarded,
        });
        let weights = Weights {
            service: service.to_string(),
            guards_all: guidance.guards_all,
            slow_after_us: rounded(guidance.slow_after.map_or(0, encoding::micros)),
            spread_ppm: ppm(guidance.spread),
            instances: instances.collect(),
            has_more: false,
            to_test: guidance.to_test.iter().map(ToString::to_string).collect(),
            out: guidance.out.iter().map(ToString::to_string).collect(),
        };
        let health = self.instances.of(service.as_str()).map(|of| &of.outliers.health);
        self.choosers.update(now, service, weights, |process| health.is_none_or(|of| !of.is_at_fault(process.0)));
    }

    /// The live peers that follow this host in the order of ids, the known callers first. Each then hears as many.
    fn audience(&self, now: MonoTime, service: &ServiceName) -> Vec<SocketAddr> {
        let callers: BTreeSet<_> = self.engine.registry.peers().callers(now, service).map(|of| of.host).collect();
        let mut live: Vec<_> = self.engine.members.peers().iter().filter(|of| of.liveness == Liveness::Live).collect();
        let me = self.engine.me();
        live.sort_by_cached_key(|of| (!callers.contains(&of.node), of.node < me));
        live.into_iter().take(AUDIENCE_MAX).map(|of| of.address).collect()
    }
}

/// Spreads the hosts' tests of an avoided instance. It follows from the name, so it needs no agreement.
pub(super) fn stagger(node: &str) -> f64 {
    f64::from(Fnv::of(node.as_bytes()).mixed() as u16) / f64::from(u16::MAX)
}

fn ppm(share: f64) -> u32 {
    rounded((share * 1e6).ceil() as u64).min(1_000_000) as u32
}

/// Rounds up by at most an eighth, so that small changes wake no client.
fn rounded(number: u64) -> u64 {
    number.next_multiple_of(1 << number.max(8).ilog2() >> 3)
}
