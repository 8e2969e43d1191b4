//! Records the calls that proxies have already made.
//!
//! While a service is probed or ramping, calls count only with a permit. HAProxy holds none, and no proxy holds one for
//! an instance, which it chooses later. Such a call is given a permit when it is reported, and uses it at once.

use std::collections::BTreeMap;
use std::time::Duration;

use super::compliance::KNOWN_AFTER;
use super::dedup::reported_calls;
use super::values::{ObservedCalls, ProxyId, ProxyKind, ProxyVerdict};
use super::{Breakers, ProxyHandler, ShareApplied, is_unaffected, top};
use crate::breaker::state::StateKind;
use crate::name::{ServiceName, levels};
use crate::outcome::{Call, Outcome, Sequence};
use crate::policy::Rate;
use crate::services::Service;
use crate::services::permits::PermitId;
use crate::services::users::Caller;
use crate::time::MonoTime;

impl ProxyHandler<'_> {
    /// Records the calls that a proxy has made since its last report.
    pub fn take_proxied(&mut self, now: MonoTime, proxy: ProxyId, calls: Vec<ObservedCalls>) {
        let held_back = self.proxies.balances.iter().filter(|(_, balance)| balance.holds_back(proxy));
        let mut by_top: BTreeMap<_, Vec<_>> = held_back.map(|(service, _)| (service.clone(), Vec::new())).collect();
        for calls in calls {
            let top = top(calls.target.service.clone());
            if self.is_guarded(now, proxy, &top) {
                self.note_instance_called(now, proxy, &calls);
                self.weigh_attempts(now, proxy, &calls);
                self.observe_calls(now, proxy, &calls);
                by_top.entry(top).or_default().extend(self.proxies.streams.unless_deferred(now, proxy, calls));
            }
        }
        for (top, calls) in by_top {
            let before = reported_calls(self.breakers.services(), &top);
            let ready = self.proxies.balances.entry(top.clone()).or_default().update(now, proxy, before, calls);
            self.take_batch(now, proxy, &top, ready);
        }
    }

    /// Records calls below one top-level service, without matching them against applications' reports.
    pub(super) fn take_batch(&mut self, now: MonoTime, proxy: ProxyId, top: &ServiceName, batch: Vec<ObservedCalls>) {
        let caller = proxy.caller();
        // The states before the batch decide, because all its calls were made under them.
        let mut services = BTreeMap::new();
        for service in batch.iter().map(|calls| &calls.target.service) {
            services.entry(service.clone()).or_insert_with(|| {
                (self.lacked_permit(now, proxy, service), are_all_instances_out(self.breakers, now, caller, service))
            });
        }
        self.as_proxy(top, |handler| {
            for calls in batch {
                let (lacked_permit, has_no_instance) = services[&calls.target.service];
                let (mut call, mut name) = (calls.call, calls.target.name());
                let mut left = calls.calls.min(IDENTICAL_MAX);
                let view = handler.breakers.services().view(name.as_str()).filter(|_| has_no_instance);
                if let Some(is_probed) = view.filter(|view| is_out(view)).map(|view| !rejects_all(now, view)) {
                    // The instance takes the probes that are due. The service takes the rest, so that it can open.
                    call.is_balanced = *name != calls.target.service;
                    if is_probed && !lacked_permit {
                        left = handler.take_with_permits(now, proxy, name, &call, left);
                    }
                    name = &calls.target.service;
                    if call.sequence == Sequence::KnownForInstance {
                        call.sequence = Sequence::Unknown;
                    }
                }
                call.is_balanced = *name != calls.target.service;
                if !lacked_permit {
                    left = handler.take_with_permits(now, proxy, name, &call, left);
                }
                if left > 0 {
                    handler.breakers.report_unasked(now, proxy, name.as_str(), &call, left);
                }
            }
        });
    }

    /// Records the outcome of a call for which a proxy names a permit. It is not held back for applications' reports,
    /// because every outcome steers the recovery.
    ///
    /// Returns `false`, and records nothing, if the permit is not outstanding for this service.
    pub fn take_permitted(&mut self, now: MonoTime, proxy: ProxyId, permit: u64, calls: &ObservedCalls) -> bool {
        let service = &calls.target.service;
        // The permit comes from a log line. It must not end a call to another service.
        if self.breakers.registry().service_of(PermitId::from_u64(permit)) != Some(service) {
            return false;
        }
        self.note_instance_called(now, proxy, calls);
        self.weigh_attempts(now, proxy, calls);
        self.proxies.streams.note(self.breakers.services(), now, calls);
        self.end_stall_if_answered(now, proxy, calls);
        self.as_proxy(&top(service.clone()), |handler| {
            if handler.take_as_probe_of_instance(now, proxy, calls) {
                handler.release(now, proxy, permit);
            } else {
                handler.breakers.report(now, proxy, permit, &calls.call);
                handler.note_instance_outcome(now, calls);
            }
        });
        true
    }

    /// Records an attempt's outcome for its instance. A proxy's permit is for the service alone, so without this a dead
    /// instance would seem healthy throughout a ramp.
    pub(super) fn note_instance_outcome(&mut self, now: MonoTime, attempt: &ObservedCalls) {
        if let Some(instance) = &attempt.target.instance {
            self.breakers.record_instance_outcome(now, instance.as_str(), &attempt.call);
        }
    }

    /// Counts a call of a ramp as a probe of its instance, if one is due. Every call of a ramp has a permit for the
    /// service alone, so the instance would otherwise stay open until the ramp ends.
    fn take_as_probe_of_instance(&mut self, now: MonoTime, proxy: ProxyId, calls: &ObservedCalls) -> bool {
        let instance = calls.target.name().as_str();
        state_of(self.breakers, now, calls.target.service.as_str()) == Some(StateKind::Ramping)
            && self.breakers.services().view(instance).is_some_and(is_out)
            && self.take_with_permit(now, proxy, instance, &Call { is_balanced: true, ..calls.call.clone() })
    }

    /// Like [`Self::take_permitted`], but a call whose permit has expired counts as one without a permit.
    pub fn take_once(&mut self, now: MonoTime, proxy: ProxyId, permit: u64, calls: ObservedCalls) {
        if !self.take_permitted(now, proxy, permit, &calls) {
            self.take_proxied(now, proxy, vec![calls]);
        }
    }

    pub(super) fn is_half_open(&self, now: MonoTime, service: &ServiceName) -> bool {
        state_of(self.breakers, now, service.as_str()) == Some(StateKind::HalfOpen)
    }

    /// Counts a call that has ended as a probe. Returns `false` if none is due.
    pub(super) fn take_as_probe(&mut self, now: MonoTime, proxy: ProxyId, calls: &ObservedCalls) -> bool {
        let service = &calls.target.service;
        self.as_proxy(&top(service.clone()), |handler| {
            handler.take_with_permit(now, proxy, service.as_str(), &calls.call)
        })
    }

    /// nginx rejects no call for an instance, so the calls that it sends there must earn the probes.
    fn note_instance_called(&mut self, now: MonoTime, proxy: ProxyId, calls: &ObservedCalls) {
        let name = calls.target.name();
        if proxy.kind == ProxyKind::Nginx && *name != calls.target.service {
            self.breakers.record_instance_calls(now, proxy, name.as_str(), calls.calls);
        }
    }

    /// Attributes to proxies the calls that `report` records below a top-level service.
    fn as_proxy<T>(&mut self, top: &ServiceName, report: impl FnOnce(&mut Self) -> T) -> T {
        let before = reported_calls(self.breakers.services(), top);
        let result = report(self);
        let services = self.breakers.services();
        services.prune(&mut self.proxies.balances);
        self.proxies.balances.entry(top.clone()).or_default().note_taken(before, reported_calls(services, top));
        result
    }

    /// Records identical calls for as long as they get permits. Returns how many are left.
    fn take_with_permits(
        &mut self,
        now: MonoTime,
        proxy: ProxyId,
        service: &ServiceName,
        call: &Call,
        calls: u32,
    ) -> u32 {
        let mut left = calls;
        while left > 0 && self.take_with_permit(now, proxy, service.as_str(), call) {
            left -= 1;
        }
        left
    }

    /// Records one call with a new permit. Returns `false` if it needs none, or gets none.
    fn take_with_permit(&mut self, now: MonoTime, proxy: ProxyId, service: &str, call: &Call) -> bool {
        let is_granted = match state_of(self.breakers, now, service) {
            Some(StateKind::Open | StateKind::HalfOpen) => {
                matches!(self.breakers.query(now, proxy.caller(), service), Some(Ok(_)))
            }
            // The proxy has already applied the share, and the ramp has no credit saved up for these calls yet.
            state => state == Some(StateKind::Ramping),
        };
        match is_granted.then(|| self.breakers.acquire(now, proxy, service, ShareApplied::ByProxy)) {
            Some(ProxyVerdict::Allowed { permit: Some(permit) }) => self.breakers.report(now, proxy, permit, call),
            _ => false,
        }
    }

    /// Whether a call that started now would hold a permit. If so, a call without one began before the trip, and must
    /// not count.
    fn lacked_permit(&self, now: MonoTime, proxy: ProxyId, service: &ServiceName) -> bool {
        proxy.kind != ProxyKind::HaProxy
            && match state_of(self.breakers, now, service.as_str()) {
                Some(StateKind::Open | StateKind::HalfOpen) => true,
                Some(StateKind::Ramping) => !self.proxies.streams.are_frequent(service),
                _ => false,
            }
    }

    /// Whether a proxy's calls to a service count. HAProxy's statistics cover all its backends. If it uses the agent
    /// check, only the backends count that it asks about, or that the configuration lists.
    pub(super) fn is_guarded(&self, now: MonoTime, proxy: ProxyId, top: &ServiceName) -> bool {
        proxy.kind != ProxyKind::HaProxy
            || !self.proxies.has_agent_check
            || self.is_checked(now, top)
            || self.breakers.is_configured(top)
    }

    fn is_checked(&self, now: MonoTime, top: &ServiceName) -> bool {
        self.proxies.checked.get(top).is_some_and(|at| now.since(*at) < CHECKED_FOR)
    }

    /// Records what calls show about the proxy and about the service's traffic.
    pub(super) fn observe_calls(&mut self, now: MonoTime, proxy: ProxyId, calls: &ObservedCalls) {
        let service = &calls.target.service;
        self.proxies.streams.note(self.breakers.services(), now, calls);
        self.end_stall_if_answered(now, proxy, calls);
        // A stream may have begun at any time, and a cancelled call was not forwarded.
        if calls.is_stream || calls.call.outcome == Outcome::Cancelled {
            return;
        }
        let began = now.before(calls.call.duration.unwrap_or_default());
        let is_bound = proxy.kind != ProxyKind::HaProxy || self.is_checked(now, &top(service.clone()));
        let is_rejected = is_bound && was_long_rejected(self.breakers, now, began, proxy.caller(), service);
        self.proxies.compliance(proxy).called(now, service, began, is_rejected);
    }
}

/// Returns the deciding state of a service. An instance that has not been called yet follows its service.
fn state_of(breakers: &dyn Breakers, now: MonoTime, service: &str) -> Option<StateKind> {
    levels(service).find_map(|name| breakers.services().outlook_of(now, name)).map(|outlook| outlook.state)
}

/// Whether, when a call `began`, all calls to the service had been rejected for long enough that every proxy must have
/// known.
fn was_long_rejected(
    breakers: &dyn Breakers,
    now: MonoTime,
    began: MonoTime,
    caller: Caller,
    service: &ServiceName,
) -> bool {
    breakers.services().view(service.as_str()).is_some_and(|view| {
        rejects_all(now, view)
            && began.since(view.breaker.since()) >= KNOWN_AFTER
            && view.breaker.policy().enforce == Rate::ALL
            && !is_unaffected(now, caller, view)
    })
}

/// Whether all of a service's instances in use are out. Instances trip separately, so the service would stay Closed
/// although a proxy has no instance left to call.
fn are_all_instances_out(breakers: &dyn Breakers, now: MonoTime, caller: Caller, service: &ServiceName) -> bool {
    let is_called = |view: &&Service| view.state() != StateKind::Closed || view.breaker.tally(now).counts().total > 0;
    let instances = breakers.services().views_from(service.as_str()).skip(1);
    let mut called = instances.filter(is_called).peekable();
    called.peek().is_some() && called.all(|view| is_out(view) && !is_unaffected(now, caller, view))
}

/// Whether the service allows at most probes. In a cluster trip, it is half-open almost from the start.
fn is_out(view: &Service) -> bool {
    matches!(view.state(), StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen)
}

/// Whether the service rejects every call.
fn rejects_all(now: MonoTime, view: &Service) -> bool {
    match view.state() {
        StateKind::Open => view.breaker.state().open_until().is_some_and(|until| until > now),
        StateKind::ForcedOpen => true,
        StateKind::Closed | StateKind::HalfOpen | StateKind::Ramping => false,
        StateKind::Disabled | StateKind::MetricsOnly => false,
    }
}

/// A service that HAProxy has not asked for in this time is no longer guarded there.
const CHECKED_FOR: Duration = Duration::from_secs(120);

/// Most identical calls that are counted from one report, as for a batch of a client.
const IDENTICAL_MAX: u32 = 1 << 20;
