//! Connects `core/proxy` to the proxies' mail and to the requests of a client.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::wire::{self, Hold, Pick, Response};

use super::convert::answers;
use super::{Asker, Driver};
use crate::core::backlog::InFlightChange;
use crate::core::name::ServiceName;
use crate::core::outcome::Call;
use crate::core::policy::PolicyResolver;
use crate::core::proxy::{
    Breakers, ObservedCalls, ProxyHandler, ProxyId, ProxyKind, ProxyState, ProxyVerdict, ShareApplied,
};
use crate::core::registry::Registry;
use crate::core::time::MonoTime;
use crate::mail::{PermittedCall, ProxiedCalls, ProxyMail};

/// The states of one host's proxies, as they are published and shown.
pub(super) type ProxyStates = BTreeMap<wire::ProxyKind, wire::ProxyState>;

impl Driver {
    pub(super) fn serve_proxy(&mut self, now: MonoTime, proxy: ProxyId, mail: ProxyMail) {
        let events = self.events.total;
        let all = |calls: Vec<ProxiedCalls>| calls.into_iter().filter_map(observed).collect();
        self.with_proxies(|handler| match mail {
            ProxyMail::Guide { service, answer } => drop(answer.send(handler.guide(now, proxy, &service))),
            ProxyMail::Admit { service, is_logged, answer } => {
                let verdict = handler.admit(now, proxy, &service, is_logged);
                if let Err(ProxyVerdict::Allowed { permit: Some(permit) }) = answer.send(verdict) {
                    handler.release(now, proxy, permit);
                }
            }
            ProxyMail::Gates { answer } => drop(answer.send(handler.gates(now, proxy, events))),
            ProxyMail::Calls(calls) => handler.take_proxied(now, proxy, all(calls)),
            ProxyMail::Gated(refused) => handler.take_gated(now, proxy, &refused),
            ProxyMail::Refused(errors) => handler.take_backend_errors(now, proxy, &errors),
            ProxyMail::Permitted(PermittedCall { permit, call, is_repeat }) => match observed(call) {
                Some(call) if is_repeat => _ = handler.take_permitted(now, proxy, permit, &call),
                Some(call) => handler.take_once(now, proxy, permit, call),
                None => {}
            },
            ProxyMail::Waiting(services) => {
                for (service, calls) in services {
                    handler.take_waiting(now, proxy, &service, calls);
                }
            }
            ProxyMail::Started(call) => handler.start_watched(now, proxy, call),
            ProxyMail::Ended(call, attempts) => handler.end_watched(now, proxy, call, all(attempts)),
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
                ProxyVerdict::Refused { retry_after: rejection.retry_after_ms.map(Duration::from_millis) }
            }
            Ok(_) | Err(_) => ProxyVerdict::Allowed { permit: None },
        }
    }

    fn report(&mut self, now: MonoTime, proxy: ProxyId, permit: u64, call: &Call) -> bool {
        Driver::report(self, now, as_user(proxy), permit, call).is_ok()
    }

    fn report_unasked(&mut self, now: MonoTime, proxy: ProxyId, service: &str, call: &Call, calls: u32) {
        self.report_entry(now, as_user(proxy), service, call, calls).ok();
    }

    fn track_waiting(&mut self, now: MonoTime, proxy: ProxyId, service: &str, before: u32, after: u32) {
        let (registry, mut context) = self.engine.context_for(now, proxy.caller());
        if after < before {
            registry.drop_in_flight(&mut context, service, before - after);
        } else if after > 0 {
            registry.track_in_flight(&mut context, service, InFlightChange { began: after - before, ended: 0 });
        }
    }

    fn learn_latency(&mut self, now: MonoTime, proxy: ProxyId, service: &str, average: Duration, calls: u32) {
        let (registry, context) = self.engine.context_for(now, proxy.caller());
        registry.learn_latency(&context, service, average, calls);
    }

    fn record_demand(&mut self, now: MonoTime, proxy: ProxyId, service: &str, refused: u32) -> bool {
        let (registry, mut context) = self.engine.context_for(now, proxy.caller());
        let is_admitted = registry.used(&mut context, service, 0, refused).is_ok();
        if is_admitted && refused > 0 {
            self.record_refused(now, service, refused);
            self.warnings.observe_rejections(now, "", service, refused);
            self.engine.counters.calls_rejected.add(refused.into());
        }
        is_admitted
    }
}

fn as_user(proxy: ProxyId) -> Asker<'static> {
    Asker { connection: None, uid: proxy.uid, service: None }
}

/// Returns `None` for a report that a client could not send either.
fn observed(ProxiedCalls { target, call, calls, sequence, is_stream }: ProxiedCalls) -> Option<ObservedCalls> {
    Some(ObservedCalls { target, call: Call { sequence, ..answers::call(&call).ok()? }, calls, is_stream })
}
