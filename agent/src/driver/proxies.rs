//! The proxies of this host: the guidance they get, and the calls they report.
//!
//! A proxy obeys the same decisions as a client, and its reports count like a client's, with these differences.
//!
//! **A proxy reports calls it has already made.** While a service is probed or ramping, calls need a permit, so each is
//! given one afterwards and uses it at once. A proxy's calls can therefore end an opening too. Envoy and nginx ask
//! before each call and hold permits for the service, but not for the instance, which they choose later.
//!
//! **A proxy acts as the user that runs it.** So one user's logs cannot get another user's calls refused.
//!
//! **The application behind the proxy may report the same call.** The agent therefore subtracts the calls that
//! applications have reported from the proxy's count. Their reports may arrive just after the proxy's, so while
//! applications are reporting, a proxy's calls are held back until its next report.

mod compliance;

use std::collections::BTreeMap;

use breaker_client::wire::{BatchEntry, Hold, Outcome, Permit, Pick, ProxyState, Response};

use super::engine::Engine;
use super::{Asker, Driver, answers};
use crate::core::breaker::state::StateKind;
use crate::core::calls::totals::OutcomeCounts;
use crate::core::cluster::peers::Peers;
use crate::core::name::{HostId, ServiceName};
use crate::core::policy::Rate;
use crate::core::services::Service;
use crate::core::services::permits::PermitId;
use crate::core::services::users::Caller;
use crate::core::time::MonoTime;
use crate::mail::{Guidance, PermittedCall, ProxiedCalls, ProxyId, ProxyKind, ProxyRefusal};
use compliance::{Compliance, KNOWN_AFTER};

/// Proxied calls by top-level service, and the state of each proxy.
#[derive(Debug, Default)]
pub(super) struct Proxies {
    services: BTreeMap<ServiceName, ServiceBalance>,
    compliance: BTreeMap<ProxyKind, Compliance>,
    /// The states of the peers' proxies.
    theirs: BTreeMap<HostId, BTreeMap<ProxyKind, ProxyState>>,
}

/// The calls to one service, split by who reported them.
#[derive(Debug, Default)]
struct ServiceBalance {
    /// Calls counted from proxies' reports.
    taken: CallCounts,
    /// Calls reported by applications.
    reported: CallCounts,
    proxies: BTreeMap<ProxyId, ProxyBalance>,
}

/// Matches one proxy's reports of a service against those of applications.
#[derive(Debug)]
struct ProxyBalance {
    /// The applications' total at the proxy's last report.
    reported: CallCounts,
    /// Calls that applications have reported and the proxy has not yet.
    ahead: CallCounts,
    /// When applications last reported any.
    reported_at: Option<MonoTime>,
    /// Calls held back until the proxy's next report.
    waiting: Vec<ProxiedCalls>,
}

/// When a proxy's calls get their permits, where they need them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PermitTiming {
    /// Before they are made.
    Asked,
    /// When they are reported.
    Later,
}

/// Counts of successful and unsuccessful calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CallCounts {
    pub(super) good: u64,
    bad: u64,
}

impl Driver {
    /// Records the calls that a proxy has made since its last report.
    pub(super) fn take_proxied(&mut self, now: MonoTime, proxy: ProxyId, calls: Vec<ProxiedCalls>) {
        let mut told: BTreeMap<ServiceName, Vec<ProxiedCalls>> = self.proxies.waiting(proxy);
        let asker = as_user(proxy.uid);
        for calls in calls {
            let is_refused = has_long_refused(&self.engine, now, asker.caller(), &calls.service);
            self.proxies.compliance.entry(proxy.kind).or_default().called(now, is_refused);
            // Calls with an invalid service name are ignored.
            if let Ok(name) = ServiceName::parse(&calls.service) {
                told.entry(top(name)).or_default().push(calls);
            }
        }
        for (service, calls) in told {
            let ended = reported_calls(&self.engine, &service);
            let passed = self.proxies.services.entry(service.clone()).or_default();
            let ready = passed.tell(now, proxy, ended, calls);
            // If the proxy asks before each call, a call without a permit began before the trip.
            let asks = matches!(proxy.kind, ProxyKind::Envoy | ProxyKind::Nginx);
            let permits = if asks && needs_permits(&self.engine, now, asker.caller(), service.as_str()) {
                PermitTiming::Asked
            } else {
                PermitTiming::Later
            };
            let all_instances_refuse = all_instances_refuse(&self.engine, now, asker.caller(), &service);
            for mut calls in ready {
                if all_instances_refuse
                    && self.engine.services().view(&calls.service).is_some_and(|view| refuses(now, view))
                {
                    service.as_str().clone_into(&mut calls.service);
                }
                self.take_calls(now, asker, &calls, permits);
            }
            self.proxies.note_taken(&self.engine, &service, ended);
        }
        self.engine.prune(&mut self.proxies.services);
    }

    /// Records the outcome of a call for which a proxy had a permit. It is not held back for applications' reports,
    /// because every outcome steers the recovery.
    pub(super) fn take_permitted(&mut self, now: MonoTime, uid: Option<u32>, told: &PermittedCall) {
        let PermittedCall { service, permit, call } = told;
        // The permit id comes from a log line. It must not end a call to another service.
        let of = self.engine.registry.service_of(PermitId::from_u64(*permit)).filter(|of| of.as_str() == service);
        let (Some(service), Ok(call)) = (of.cloned().map(top), answers::call(call)) else { return };
        let ended = reported_calls(&self.engine, &service);
        self.report(now, as_user(uid), *permit, &call).ok();
        self.engine.prune(&mut self.proxies.services);
        self.proxies.services.entry(service.clone()).or_default();
        self.proxies.note_taken(&self.engine, &service, ended);
    }

    fn take_calls(&mut self, now: MonoTime, asker: Asker<'_>, told: &ProxiedCalls, permits: PermitTiming) {
        let ProxiedCalls { service, call, calls } = told;
        let mut left = *calls;
        let Ok(ended) = answers::call(call) else { return };
        while left > 0 && permits == PermitTiming::Later && needs_permits(&self.engine, now, asker.caller(), service) {
            let asked = self.acquire(now, asker, service, None, Hold::Detached, Pick::Client);
            let Ok(Response::Granted(Permit { id: Some(permit), .. })) = asked else { break };
            self.report(now, asker, permit, &ended).ok();
            left -= 1;
        }
        if left > 0 {
            let entry = BatchEntry { service: service.clone(), call: call.clone(), repeat: left };
            self.report_batch(now, asker, &[entry]).ok();
        }
    }
}

/// Whether a service has been refused long enough for every proxy to know.
fn has_long_refused(engine: &Engine, now: MonoTime, caller: Caller, service: &str) -> bool {
    let view = engine.services().view(service).filter(|view| !is_unaffected(now, caller, view));
    view.is_some_and(|view| match view.state() {
        StateKind::Open | StateKind::ForcedOpen => now.since(view.breaker.since()) >= KNOWN_AFTER,
        StateKind::HalfOpen | StateKind::Ramping => false,
        StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => false,
    })
}

/// Whether calls to a service count only with a permit, and the next one would be given one.
fn needs_permits(engine: &Engine, now: MonoTime, caller: Caller, service: &str) -> bool {
    let mut names = std::iter::successors(ServiceName::parse(service).ok(), ServiceName::parent);
    // An instance that has not been called yet follows its service.
    let outlook = names.find_map(|name| engine.services().outlook_of(now, name.as_str()));
    match outlook.map(|outlook| outlook.state) {
        Some(StateKind::Open | StateKind::HalfOpen) => {
            matches!(engine.registry.query(now, caller, service, &*engine.config), Ok(Ok(_)))
        }
        // The proxy has already applied the share, and the ramp has no credit saved up for these calls yet.
        Some(StateKind::Ramping) => true,
        Some(StateKind::Closed | StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly) | None => false,
    }
}

/// Whether all of a service's instances in use are refused. Instances trip separately, so the service would stay Closed
/// although a proxy has no instance left to call.
fn all_instances_refuse(engine: &Engine, now: MonoTime, caller: Caller, service: &ServiceName) -> bool {
    let is_called = |view: &&Service| view.state() != StateKind::Closed || view.breaker.tally(now).counts().total > 0;
    let instances = engine.services().views_from(service.as_str()).skip(1);
    let mut called = instances.filter(is_called).peekable();
    called.peek().is_some() && called.all(|view| refuses(now, view) && !is_unaffected(now, caller, view))
}

/// All reported calls to a service and its instances, from applications and proxies.
pub(super) fn reported_calls(engine: &Engine, service: &ServiceName) -> CallCounts {
    let all = engine.services().views_from(service.as_str());
    all.map(|view| CallCounts::of(view.totals.ended)).fold(CallCounts::default(), CallCounts::plus)
}

fn as_user(uid: Option<u32>) -> Asker<'static> {
    Asker { connection: None, uid, service: None }
}

/// Whether other users' failures have opened the service while this user's calls succeed. A proxy that reports no
/// outcomes never is, because it relies on other users to find an outage.
fn is_unaffected(now: MonoTime, caller: Caller, view: &Service) -> bool {
    view.exempts(caller) && view.users.good_calls(now, caller) > 0
}

impl Proxies {
    /// The states of this host's proxies.
    pub(super) fn states(&self, now: MonoTime) -> BTreeMap<ProxyKind, ProxyState> {
        self.compliance
            .iter()
            .filter_map(|(proxy, compliance)| Some((*proxy, compliance.state(now, *proxy)?)))
            .collect()
    }

    /// Records that a question of a proxy got no decision.
    pub(super) fn turned_away(&mut self, now: MonoTime, proxy: ProxyKind) {
        if let Some(compliance) = self.compliance.get_mut(&proxy) {
            compliance.turned_away(now);
        }
    }

    /// Records the states of a peer's proxies.
    pub(super) fn hear(&mut self, host: HostId, proxies: BTreeMap<ProxyKind, ProxyState>) {
        self.theirs.insert(host, proxies);
    }

    /// Forgets hosts that are no longer members.
    pub(super) fn retain_members(&mut self, peers: &Peers) {
        self.theirs.retain(|host, _| peers.is_member(host));
    }

    /// The states of all peers' proxies, in order of host.
    pub(super) fn of_peers(&self) -> impl Iterator<Item = (&HostId, ProxyKind, ProxyState)> {
        self.theirs.iter().flat_map(|(host, proxies)| proxies.iter().map(move |(proxy, state)| (host, *proxy, *state)))
    }

    /// The services with calls held back for this proxy, each mapped to an empty list.
    fn waiting(&self, proxy: ProxyId) -> BTreeMap<ServiceName, Vec<ProxiedCalls>> {
        let waits = |passed: &ServiceBalance| passed.proxies.get(&proxy).is_some_and(|told| !told.waiting.is_empty());
        let services = self.services.iter().filter(|(_, passed)| waits(passed));
        services.map(|(service, _)| (service.clone(), Vec::new())).collect()
    }

    /// What a proxy should do with calls to a service; `None` if it is not tracked, reported by peers, or configured.
    pub(super) fn guide(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        proxy: ProxyId,
        service: &str,
    ) -> Option<Guidance> {
        self.compliance.entry(proxy.kind).or_default().asked(now);
        let name = ServiceName::parse(service).ok()?;
        let is_known = engine.services().view(service).is_some()
            || engine.registry.peers().report_on(&name)
            || engine.config.lists(&name);
        if !is_known {
            return None;
        }
        let caller = as_user(proxy.uid).caller();
        let (registry, mut turn) = engine.turn_of(now, caller);
        // The question counts as demand, so that a refused service gets probed.
        registry.used(&mut turn, service, 0, 0).ok()?;
        let outlook = registry.services().outlook_of(now, service)?;
        let refused = registry.query(now, caller, service, turn.rulings).ok()?.err();
        let refusal = refused.map(|refused| ProxyRefusal {
            reason: refused.refusal.reason.to_string(),
            retry_after: refused.refusal.retry_after,
        });
        let path = std::iter::successors(Some(name), ServiceName::parent);
        let views = path.filter_map(|name| registry.services().view(name.as_str()));
        let mut tripped = views.filter(|view| view.state() != StateKind::Closed).peekable();
        if refusal.is_none() && tripped.peek().is_some() && tripped.all(|view| is_unaffected(now, caller, view)) {
            return Some(Guidance { state: StateKind::Closed, share: Rate::ALL, enforced: outlook.enforced, refusal });
        }
        Some(Guidance { state: outlook.state, share: outlook.share, enforced: outlook.enforced, refusal })
    }

    /// Attributes to proxies all calls to the service that have ended since the count `before`.
    fn note_taken(&mut self, engine: &Engine, service: &ServiceName, before: CallCounts) {
        let taken = reported_calls(engine, service).less(before);
        if let Some(passed) = self.services.get_mut(service) {
            passed.taken = passed.taken.plus(taken);
        }
    }
}

impl ServiceBalance {
    /// Returns how many of the `ended` calls applications reported. The total drops when an instance is evicted; the
    /// missing calls are taken to be the proxy's.
    fn reported(&mut self, ended: CallCounts) -> CallCounts {
        let known = |taken: u64, reported: u64, ended: u64| taken.min(ended.saturating_sub(reported));
        self.taken = CallCounts {
            good: known(self.taken.good, self.reported.good, ended.good),
            bad: known(self.taken.bad, self.reported.bad, ended.bad),
        };
        self.reported = ended.less(self.taken);
        self.reported
    }

    /// Adds a proxy's report, given the service's total of `ended` calls. Returns the calls to count now.
    fn tell(
        &mut self,
        now: MonoTime,
        proxy: ProxyId,
        ended: CallCounts,
        calls: Vec<ProxiedCalls>,
    ) -> Vec<ProxiedCalls> {
        let reported = self.reported(ended);
        if self.proxies.len() >= PROXIES_MAX && !self.proxies.contains_key(&proxy) {
            self.proxies.retain(|_, balance| !balance.waiting.is_empty());
        }
        let told = self.proxies.entry(proxy).or_insert_with(|| ProxyBalance {
            reported,
            ahead: CallCounts::default(),
            reported_at: None,
            waiting: Vec::new(),
        });
        let news = reported.less(std::mem::replace(&mut told.reported, reported));
        if news != CallCounts::default() {
            told.reported_at = Some(now);
        }
        let mut ready = std::mem::take(&mut told.waiting);
        if told.reported_at.is_some_and(|at| now.since(at).as_secs() < REPORTED_FOR) {
            told.waiting = calls;
        } else {
            ready.extend(calls);
        }
        let mut known = told.ahead.plus(news);
        for calls in &mut ready {
            let known = if calls.call.outcome == Outcome::Success { &mut known.good } else { &mut known.bad };
            let both = (*known).min(calls.calls.into());
            *known -= both;
            calls.calls -= u32::try_from(both).unwrap_or(calls.calls);
        }
        // Older calls that the proxy still has not reported did not go through it.
        told.ahead = CallCounts { good: known.good.min(news.good), bad: known.bad.min(news.bad) };
        ready
    }
}

impl CallCounts {
    fn of(ended: OutcomeCounts) -> Self {
        let good = ended.succeeded + ended.ignored;
        Self { good, bad: ended.all() - good }
    }

    fn plus(self, other: Self) -> Self {
        Self { good: self.good + other.good, bad: self.bad + other.bad }
    }

    fn less(self, other: Self) -> Self {
        Self { good: self.good.saturating_sub(other.good), bad: self.bad.saturating_sub(other.bad) }
    }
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

/// The top-level service of a path.
fn top(name: ServiceName) -> ServiceName {
    std::iter::successors(Some(name.clone()), ServiceName::parent).last().unwrap_or(name)
}

/// With this many proxies for one service, those without held-back calls are forgotten.
const PROXIES_MAX: usize = 16;

/// For how many seconds after its last report an application is expected to send more.
const REPORTED_FOR: u64 = 60;
