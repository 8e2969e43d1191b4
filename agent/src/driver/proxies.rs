//! Connects `core/src/proxy` to the proxies' mail and to the requests of a client.
//!
//! Proxies use plain names in the agent's namespace. A service whose name is too long for that is not guarded.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::wire::{self, Hold, Pick, Response};

use super::convert::answers;
use super::rejections::RejectedBy;
use super::{Asker, Driver};
use crate::config::Naming;
use crate::core::backlog::{CallSource, InFlightChange};
use crate::core::instances::Instances;
use crate::core::name::ServiceName;
use crate::core::outage::Failures;
use crate::core::outcome::Call;
use crate::core::policy::PolicyResolver;
use crate::core::proxy::{
    Breakers, Gates, ObservedCalls, ProxyHandler, ProxyId, ProxyKind, ProxyState, ProxyVerdict, ShareApplied, Target,
    WatchedCall,
};
use crate::core::registry::Registry;
use crate::core::time::MonoTime;
use crate::mail::{PermittedCall, ProxiedCalls, ProxyMail};

/// The states of one host's proxies, as they are published and shown.
pub(super) type ProxyStates = BTreeMap<wire::ProxyKind, wire::ProxyState>;

impl Driver {
    pub(super) fn serve_proxy(&mut self, now: MonoTime, proxy: ProxyId, mail: ProxyMail) {
        let events = self.recorder.events().total;
        let naming = &self.engine.config.naming(None);
        let observed = |calls| observed(naming, calls);
        let watched = |call: WatchedCall| Some(WatchedCall { service: naming.service(call.service)?, ..call });
        let all = |calls: Vec<ProxiedCalls>| calls.into_iter().filter_map(observed).collect();
        self.with_proxies(|handler| match mail {
            ProxyMail::Guide { service, answer } => {
                drop(answer.send(naming.service(service).and_then(|service| handler.check(now, proxy, &service))));
            }
            ProxyMail::Admit { service, is_logged, answer } => {
                let verdict = naming.service(service).map(|service| handler.admit(now, proxy, &service, is_logged));
                let verdict = verdict.unwrap_or(ProxyVerdict::Allowed { permit: None });
                if let Err(ProxyVerdict::Allowed { permit: Some(permit) }) = answer.send(verdict) {
                    handler.release(now, proxy, permit);
                }
            }
            ProxyMail::Gates { answer } => drop(answer.send(local(naming, &handler.gates(now, proxy, events)))),
            ProxyMail::Calls(calls) => handler.take_proxied(now, proxy, all(calls)),
            ProxyMail::Gated(rejected) => handler.take_gated(now, proxy, &resolved(naming, rejected)),
            ProxyMail::Rejected(errors) => handler.take_backend_errors(now, proxy, &resolved(naming, errors)),
            ProxyMail::Permitted(PermittedCall { permit, call, is_repeat }) => match observed(call) {
                Some(call) if is_repeat => _ = handler.take_permitted(now, proxy, permit, &call),
                Some(call) => handler.take_once(now, proxy, permit, call),
                None => {}
            },
            ProxyMail::Waiting(services) => {
                for (service, calls) in resolved(naming, services) {
                    handler.take_waiting(now, proxy, &service, calls);
                }
            }
            ProxyMail::Delayed(instances) => {
                for (instance, calls) in resolved(naming, instances) {
                    handler.take_delayed(now, &instance, calls);
                }
            }
            ProxyMail::Drainable(instances) => {
                handler.proxies.drainable = instances.into_iter().filter_map(|name| naming.service(name)).collect();
            }
            ProxyMail::Hashed(services) => {
                handler.proxies.hashed = services.into_iter().filter_map(|name| naming.service(name)).collect();
            }
            ProxyMail::Started(call) => {
                if let Some(call) = watched(call) {
                    handler.start_watched(now, proxy, call);
                }
            }
            ProxyMail::Ended(call, attempts) => {
                if let Some(call) = watched(call) {
                    handler.end_watched(now, proxy, call, all(attempts));
                }
            }
            ProxyMail::Applied => handler.proxies.obeyed(proxy),
        });
    }

    pub(super) fn settle_proxied(&mut self, now: MonoTime) {
        if self.proxies.deadline().is_some() {
            self.with_proxies(|handler| handler.settle(now));
        }
    }

    pub(super) fn proxy_states(&self, now: MonoTime) -> ProxyStates {
        let kind = |kind| match kind {
            ProxyKind::HaProxy => wire::ProxyKind::HaProxy,
            ProxyKind::Envoy => wire::ProxyKind::Envoy,
            ProxyKind::Nginx => wire::ProxyKind::Nginx,
        };
        let state = |state| match state {
            ProxyState::Obeys => wire::ProxyState::Obeys,
            ProxyState::OutOfTouch => wire::ProxyState::OutOfTouch,
            ProxyState::Disobeys => wire::ProxyState::Disobeys,
        };
        self.proxies.states(now).map(|(proxy, is)| (kind(proxy), state(is))).collect()
    }

    /// Lends the rest of the driver to the handler. No operation of [`Breakers`] reads `self.proxies`.
    fn with_proxies(&mut self, act: impl FnOnce(&mut ProxyHandler<'_>)) {
        let mut proxies = std::mem::take(&mut self.proxies);
        act(&mut ProxyHandler { proxies: &mut proxies, breakers: self });
        self.proxies = proxies;
    }
}

impl Breakers for Driver {
    fn registry(&self) -> &Registry {
        &self.engine.registry
    }

    fn policies(&self) -> &dyn PolicyResolver {
        &*self.engine.config
    }

    fn instances(&self) -> &Instances {
        &self.instances
    }

    fn instances_mut(&mut self) -> &mut Instances {
        &mut self.instances
    }

    fn is_configured(&self, service: &ServiceName) -> bool {
        self.engine.config.lists(service)
    }

    fn acquire(&mut self, now: MonoTime, proxy: ProxyId, service: &str, share: ShareApplied) -> ProxyVerdict {
        let pick = match share {
            ShareApplied::ByAgent => Pick::Agent,
            ShareApplied::ByProxy => Pick::Client,
        };
        match Driver::acquire(self, now, as_user(proxy), service, None, Hold::Detached, pick) {
            Ok(Response::Granted(permit)) => ProxyVerdict::Allowed { permit: permit.id },
            Ok(Response::Rejected(rejection)) => {
                ProxyVerdict::Rejected { retry_after: rejection.retry_after_ms.map(Duration::from_millis) }
            }
            Ok(_) | Err(_) => ProxyVerdict::Allowed { permit: None },
        }
    }

    fn report(&mut self, now: MonoTime, proxy: ProxyId, permit: u64, call: &Call) -> bool {
        Driver::report(self, now, as_user(proxy), permit, call).is_ok()
    }

    fn report_unasked(&mut self, now: MonoTime, proxy: ProxyId, service: &str, call: &Call, calls: u32) {
        if self.report_entry(now, as_user(proxy), service, call, calls).is_ok() {
            self.engine.registry.count_forwarded(service, call, calls);
        }
    }

    fn track_waiting(&mut self, now: MonoTime, proxy: ProxyId, service: &str, before: u32, after: u32) {
        let (registry, mut context) = self.engine.context_for(now, proxy.caller());
        if after < before {
            registry.drop_in_flight(&mut context, service, before - after);
        } else if after > 0 {
            registry.track_in_flight(
                &mut context,
                service,
                InFlightChange { began: after - before, ended: 0, source: CallSource::default() },
            );
        }
    }

    fn learn_latency(&mut self, now: MonoTime, proxy: ProxyId, service: &str, average: Duration, calls: u32) {
        let (registry, context) = self.engine.context_for(now, proxy.caller());
        registry.learn_latency(&context, service, average, calls);
    }

    fn record_demand(&mut self, now: MonoTime, proxy: ProxyId, service: &str, rejected: u32) -> bool {
        let (registry, mut context) = self.engine.context_for(now, proxy.caller());
        let is_admitted = registry.used(&mut context, service, 0, rejected).is_ok();
        if is_admitted {
            let asker = Asker { uid: None, ..Asker::default() };
            self.record_rejections(now, asker, service, rejected, RejectedBy::Client);
        }
        is_admitted
    }

    fn record_instance_calls(&mut self, now: MonoTime, proxy: ProxyId, instance: &str, calls: u32) {
        let (registry, mut context) = self.engine.context_for(now, proxy.caller());
        registry.record_instance_calls(&mut context, instance, calls);
    }

    fn record_instance_outcome(&mut self, now: MonoTime, instance: &str, call: &Call) {
        self.engine.registry.count_ended_alone(instance, call);
        if Failures::is_error(call) {
            let (recorder, host) = self.recording(now);
            recorder.record_errors(host, instance, call, now.before(call.duration.unwrap_or_default()), 1);
        }
    }
}

fn as_user(proxy: ProxyId) -> Asker<'static> {
    Asker { uid: proxy.uid, is_proxy: true, ..Asker::default() }
}

fn resolved<T>(naming: &Naming, services: BTreeMap<ServiceName, T>) -> BTreeMap<ServiceName, T> {
    services.into_iter().filter_map(|(service, value)| Some((naming.service(service)?, value))).collect()
}

/// The gates of the services that proxies can call, under their names.
fn local(naming: &Naming, gates: &Gates) -> Gates {
    let name = |service: &ServiceName| ServiceName::from_peer(naming.local(service.as_str())?).ok();
    gates.iter().filter_map(|(service, share)| Some((name(service)?, *share))).collect()
}

/// Returns `None` for a report that a client could not send either.
fn observed(naming: &Naming, proxied: ProxiedCalls) -> Option<ObservedCalls> {
    let ProxiedCalls { target, call, calls, sequence, timing, is_stream, is_unsent } = proxied;
    let service = naming.service(target.service)?;
    let instance = target.instance.and_then(|instance| naming.service(instance));
    let target = Target { instance: instance.filter(|instance| service.is_above(instance)), service };
    let call = Call { sequence, is_unsent, ..answers::call(&call).ok()? };
    Some(ObservedCalls { target, call, calls, timing, is_stream })
}
