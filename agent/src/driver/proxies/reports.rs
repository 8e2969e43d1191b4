//! Records the calls that proxies have already made.
//!
//! While a service is probed or ramping, calls count only with a permit. HAProxy holds none, and no proxy holds one for
//! an instance, which it chooses later. Such a call is given a permit when it is reported, and uses it at once.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::wire::{Hold, Outcome, Permit, Pick, Receipt, Response, SUCCESSES_MAX};

use super::balance::reported_calls;
use super::compliance::KNOWN_AFTER;
use super::{as_user, is_unaffected, top};
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Sequence};
use crate::core::policy::Rate;
use crate::core::services::Service;
use crate::core::services::permits::PermitId;
use crate::core::services::users::Caller;
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::driver::convert::answers;
use crate::driver::engine::Engine;
use crate::mail::{PermittedCall, ProxiedCalls, ProxyId, ProxyKind};

impl Driver {
    /// Records the calls that a proxy has made since its last report.
    pub(super) fn take_proxied(&mut self, now: MonoTime, proxy: ProxyId, calls: Vec<ProxiedCalls>) {
        let held_back = self.proxies.balances.iter().filter(|(_, balance)| balance.holds_back(proxy));
        let mut by_top: BTreeMap<_, Vec<_>> = held_back.map(|(service, _)| (service.clone(), Vec::new())).collect();
        for calls in calls {
            let top = top(calls.target.service.clone());
            if self.is_guarded(now, proxy, &top) {
                self.observe_calls(now, proxy, &calls);
                by_top.entry(top).or_default().extend(self.proxies.streams.unless_deferred(now, proxy, calls));
            }
        }
        for (top, calls) in by_top {
            let before = reported_calls(&self.engine, &top);
            let ready = self.proxies.balances.entry(top.clone()).or_default().update(now, proxy, before, calls);
            self.take_batch(now, proxy, &top, ready);
        }
    }

    /// Records calls below one top-level service, without matching them against applications' reports.
    pub(super) fn take_batch(&mut self, now: MonoTime, proxy: ProxyId, top: &ServiceName, batch: Vec<ProxiedCalls>) {
        let caller = as_user(proxy).caller();
        // The states before the batch decide, because all its calls were made under them.
        let mut services = BTreeMap::new();
        for service in batch.iter().map(|calls| &calls.target.service) {
            services.entry(service.clone()).or_insert_with(|| {
                (self.lacked_permit(now, proxy, service), all_instances_refuse(&self.engine, now, caller, service))
            });
        }
        self.as_proxy(top, |driver| {
            for calls in batch {
                let (lacked_permit, has_no_instance) = services[&calls.target.service];
                let Ok(mut call) = answers::call(&calls.call) else { continue };
                let mut name = calls.target.name();
                call.sequence = calls.sequence;
                if has_no_instance
                    && driver.engine.services().view(name.as_str()).is_some_and(|view| refuses(now, view))
                {
                    name = &calls.target.service;
                    if call.sequence == Sequence::KnownForInstance {
                        call.sequence = Sequence::Unknown;
                    }
                }
                let mut left = calls.calls.min(SUCCESSES_MAX);
                while left > 0 && !lacked_permit && driver.take_with_permit(now, proxy, name.as_str(), &call) {
                    left -= 1;
                }
                if left > 0 {
                    driver.report_entry(now, as_user(proxy), name.as_str(), &call, left, &mut Receipt::default()).ok();
                }
            }
        });
    }

    /// Records the outcome of a call for which a proxy names a permit. It is not held back for applications' reports,
    /// because every outcome steers the recovery.
    pub(super) fn take_permitted(&mut self, now: MonoTime, proxy: ProxyId, permitted: PermittedCall) {
        let PermittedCall { permit, call: calls, is_repeat } = permitted;
        let service = &calls.target.service;
        // The permit comes from a log line. It must not end a call to another service.
        if self.engine.registry.service_of(PermitId::from_u64(permit)) != Some(service) {
            if !is_repeat {
                self.take_proxied(now, proxy, vec![calls]);
            }
            return;
        }
        let Ok(call) = answers::call(&calls.call) else { return };
        self.proxies.streams.note(&self.engine, now, &calls);
        self.as_proxy(&top(service.clone()), |driver| drop(driver.report(now, as_user(proxy), permit, &call)));
    }

    pub(super) fn is_half_open(&self, now: MonoTime, service: &ServiceName) -> bool {
        state_of(&self.engine, now, service.as_str()) == Some(StateKind::HalfOpen)
    }

    /// Counts a call that has ended as a probe. Returns `false` if none is due.
    pub(super) fn take_as_probe(&mut self, now: MonoTime, proxy: ProxyId, calls: &ProxiedCalls) -> bool {
        let (service, mut is_taken) = (&calls.target.service, false);
        if let Ok(call) = answers::call(&calls.call) {
            self.as_proxy(&top(service.clone()), |driver| {
                is_taken = driver.take_with_permit(now, proxy, service.as_str(), &call);
            });
        }
        is_taken
    }

    /// Attributes to proxies the calls that `report` records below a top-level service.
    fn as_proxy(&mut self, top: &ServiceName, report: impl FnOnce(&mut Self)) {
        let before = reported_calls(&self.engine, top);
        report(self);
        self.engine.prune(&mut self.proxies.balances);
        self.proxies.balances.entry(top.clone()).or_default().note_taken(before, reported_calls(&self.engine, top));
    }

    /// Records one call with a new permit. Returns `false` if it needs none, or gets none.
    fn take_with_permit(&mut self, now: MonoTime, proxy: ProxyId, service: &str, call: &Call) -> bool {
        let asker = as_user(proxy);
        let is_granted = match state_of(&self.engine, now, service) {
            Some(StateKind::Open | StateKind::HalfOpen) => {
                matches!(self.engine.registry.query(now, asker.caller(), service, &*self.engine.config), Ok(Ok(_)))
            }
            // The proxy has already applied the share, and the ramp has no credit saved up for these calls yet.
            state => state == Some(StateKind::Ramping),
        };
        match is_granted.then(|| self.acquire(now, asker, service, None, Hold::Detached, Pick::Client)) {
            Some(Ok(Response::Granted(Permit { id: Some(permit), .. }))) => {
                self.report(now, asker, permit, call).is_ok()
            }
            _ => false,
        }
    }

    /// Whether a call that started now would hold a permit. Then one without began before the trip, and must not count.
    fn lacked_permit(&self, now: MonoTime, proxy: ProxyId, service: &ServiceName) -> bool {
        proxy.kind != ProxyKind::HaProxy
            && match state_of(&self.engine, now, service.as_str()) {
                Some(StateKind::Open | StateKind::HalfOpen) => true,
                Some(StateKind::Ramping) => !self.proxies.streams.are_frequent(service),
                _ => false,
            }
    }

    /// HAProxy's statistics cover all its backends. If it asks the agent, only those count that it asks for, or that
    /// the configuration lists.
    fn is_guarded(&self, now: MonoTime, proxy: ProxyId, top: &ServiceName) -> bool {
        proxy.kind != ProxyKind::HaProxy
            || self.started_with.proxies.agent_check.value.is_none()
            || self.is_checked(now, top)
            || self.engine.config.lists(top)
    }

    fn is_checked(&self, now: MonoTime, top: &ServiceName) -> bool {
        self.proxies.checked.get(top).is_some_and(|at| now.since(*at) < CHECKED_FOR)
    }

    /// Records what calls show about the proxy and about the service's traffic.
    pub(super) fn observe_calls(&mut self, now: MonoTime, proxy: ProxyId, calls: &ProxiedCalls) {
        let service = &calls.target.service;
        self.proxies.streams.note(&self.engine, now, calls);
        // A stream may have begun at any time, and a cancelled call was not forwarded.
        if calls.is_stream || calls.call.outcome == Outcome::Cancelled {
            return;
        }
        let began = now.before(Duration::from_micros(calls.call.duration_us.unwrap_or_default()));
        let is_bound = proxy.kind != ProxyKind::HaProxy || self.is_checked(now, &top(service.clone()));
        let is_refused = is_bound && was_long_refused(&self.engine, now, began, as_user(proxy).caller(), service);
        self.proxies.compliance(proxy).called(now, service, began, is_refused);
    }
}

/// Returns the deciding state of a service. An instance that has not been called yet follows its service.
fn state_of(engine: &Engine, now: MonoTime, service: &str) -> Option<StateKind> {
    let mut names = std::iter::successors(Some(service), |name| Some(name.rsplit_once('/')?.0));
    names.find_map(|name| engine.services().outlook_of(now, name)).map(|outlook| outlook.state)
}

/// Whether all calls to a service had been refused long enough for every proxy to know when a call `began`.
fn was_long_refused(engine: &Engine, now: MonoTime, began: MonoTime, caller: Caller, service: &ServiceName) -> bool {
    engine.services().view(service.as_str()).is_some_and(|view| {
        refuses(now, view)
            && began.since(view.breaker.since()) >= KNOWN_AFTER
            && view.breaker.policy().enforce == Rate::ALL
            && !is_unaffected(now, caller, view)
    })
}

/// Whether all of a service's instances in use are refused. Instances trip separately, so the service would stay Closed
/// although a proxy has no instance left to call.
fn all_instances_refuse(engine: &Engine, now: MonoTime, caller: Caller, service: &ServiceName) -> bool {
    let is_called = |view: &&Service| view.state() != StateKind::Closed || view.breaker.tally(now).counts().total > 0;
    let instances = engine.services().views_from(service.as_str()).skip(1);
    let mut called = instances.filter(is_called).peekable();
    called.peek().is_some() && called.all(|view| refuses(now, view) && !is_unaffected(now, caller, view))
}

/// Whether the service refuses every call.
fn refuses(now: MonoTime, view: &Service) -> bool {
    match view.state() {
        StateKind::Open => view.breaker.state().refuses_until().is_some_and(|until| until > now),
        StateKind::ForcedOpen => true,
        StateKind::Closed | StateKind::HalfOpen | StateKind::Ramping => false,
        StateKind::Disabled | StateKind::MetricsOnly => false,
    }
}

/// A service that HAProxy has not asked for in this time is no longer guarded there.
const CHECKED_FOR: Duration = Duration::from_secs(120);
