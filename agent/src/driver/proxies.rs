//! Proxies of this host: what they are told to do, and the calls that pass them.
//!
//! A proxy obeys the same decisions as a client, and what it tells of calls counts like a client's report. Two things differ.
//!
//! **A proxy has made the call before it tells.** Where calls need a permit, because the service is probed or ramps, each is
//! given one afterwards and uses it up at once. So a proxy's calls can end an opening too. Envoy and nginx ask for a service
//! before each call, and have its permits. They do not ask for the instance, which they choose later.
//!
//! **The application behind the proxy may report the same call.** So the agent takes away, from what a proxy tells of a
//! service, as many calls as applications have reported of it meanwhile. Their reports may come a moment after the proxy's.
//! Therefore a proxy's calls wait until it tells again, for as long as applications report.

mod compliance;

use std::collections::BTreeMap;

use breaker_client::wire::{BatchEntry, Hold, Outcome, Permit, Pick, ProxyState, Response};

use super::engine::Engine;
use super::{Asker, Driver, answers};
use crate::core::breaker::state::StateKind;
use crate::core::calls::totals::OutcomeCounts;
use crate::core::cluster::peers::Peers;
use crate::core::name::{HostId, ServiceName};
use crate::core::services::Service;
use crate::core::services::permits::PermitId;
use crate::core::time::MonoTime;
use crate::mail::{Guidance, PermittedCall, ProxiedCalls, ProxyKind, ProxyRefusal};
use compliance::{Compliance, KNOWN_AFTER};

/// The calls that passed proxies, by service without its instances.
#[derive(Debug, Default)]
pub(super) struct Proxies {
    services: BTreeMap<ServiceName, ServiceBalance>,
    compliance: BTreeMap<ProxyKind, Compliance>,
    /// How those of peers fare.
    theirs: BTreeMap<HostId, BTreeMap<ProxyKind, ProxyState>>,
}

/// Calls to one service.
#[derive(Debug, Default)]
struct ServiceBalance {
    /// All that were taken in.
    taken: CallCounts,
    /// All that applications have reported.
    reported: CallCounts,
    proxies: BTreeMap<ProxyKind, ProxyBalance>,
}

/// What one proxy told of one service, beside what applications did.
#[derive(Debug)]
struct ProxyBalance {
    /// How many calls applications had reported when the proxy last told.
    reported: CallCounts,
    /// Those of them that it has not told of yet.
    ahead: CallCounts,
    /// When applications last reported any.
    reported_at: Option<MonoTime>,
    /// What waits until the proxy tells again.
    waiting: Vec<ProxiedCalls>,
}

/// When a proxy's calls get their permits, where they need them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PermitTiming {
    /// Before they are made.
    Asked,
    /// When they are told.
    Later,
}

/// Calls that went well, and others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CallCounts {
    pub(super) good: u64,
    bad: u64,
}

impl Driver {
    /// Takes in the calls that have passed a proxy since it last told.
    pub(super) fn take_proxied(&mut self, now: MonoTime, proxy: ProxyKind, calls: Vec<ProxiedCalls>) {
        let mut told: BTreeMap<ServiceName, Vec<ProxiedCalls>> = self.proxies.waiting(proxy);
        for calls in calls {
            let is_refused = has_long_refused(&self.engine, now, &calls.service);
            self.proxies.compliance.entry(proxy).or_default().called(now, is_refused);
            // What is no service's name is not judged.
            if let Ok(name) = ServiceName::parse(&calls.service) {
                told.entry(top(name)).or_default().push(calls);
            }
        }
        for (service, calls) in told {
            let ended = reported_calls(&self.engine, &service);
            let passed = self.proxies.services.entry(service.clone()).or_default();
            let ready = passed.tell(now, proxy, ended, calls);
            // Where each call has to be asked for, one without a permit is from before.
            let asks = matches!(proxy, ProxyKind::Envoy | ProxyKind::Nginx);
            let permits = if asks && needs_permits(&self.engine, now, service.as_str()) {
                PermitTiming::Asked
            } else {
                PermitTiming::Later
            };
            let is_lost = is_lost(&self.engine, now, &service);
            for mut calls in ready {
                if is_lost && self.engine.services().view(&calls.service).is_some_and(|view| refuses(now, view)) {
                    service.as_str().clone_into(&mut calls.service);
                }
                self.take_calls(now, &calls, permits);
            }
            self.proxies.note_taken(&self.engine, &service, ended);
        }
        self.engine.prune(&mut self.proxies.services);
    }

    /// Takes in how a call went that a proxy had a permit for. It does not wait for what applications report: a service that
    /// comes back is steered by each outcome.
    pub(super) fn take_permitted(&mut self, now: MonoTime, told: &PermittedCall) {
        let PermittedCall { service, permit, call } = told;
        // The number came by way of a log. It must not end a call to another service.
        let of = self.engine.registry.service_of(PermitId::from_u64(*permit)).filter(|of| of.as_str() == service);
        let (Some(service), Ok(call)) = (of.cloned().map(top), answers::call(call)) else { return };
        let ended = reported_calls(&self.engine, &service);
        self.report(now, as_proxy(&self.engine), *permit, &call).ok();
        self.engine.prune(&mut self.proxies.services);
        self.proxies.services.entry(service.clone()).or_default();
        self.proxies.note_taken(&self.engine, &service, ended);
    }

    fn take_calls(&mut self, now: MonoTime, told: &ProxiedCalls, permits: PermitTiming) {
        let ProxiedCalls { service, call, calls } = told;
        let (asker, mut left) = (as_proxy(&self.engine), *calls);
        let Ok(ended) = answers::call(call) else { return };
        while left > 0 && permits == PermitTiming::Later && needs_permits(&self.engine, now, service) {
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

/// Whether calls to a service have been refused for so long that every proxy knows.
fn has_long_refused(engine: &Engine, now: MonoTime, service: &str) -> bool {
    let view = engine.services().view(service);
    view.is_some_and(|view| match view.state() {
        StateKind::Open | StateKind::ForcedOpen => now.since(view.breaker.since()) >= KNOWN_AFTER,
        StateKind::HalfOpen | StateKind::Ramping => false,
        StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => false,
    })
}

/// Whether calls to a service count only with a permit, and the next one would be given one.
fn needs_permits(engine: &Engine, now: MonoTime, service: &str) -> bool {
    let mut names = std::iter::successors(ServiceName::parse(service).ok(), ServiceName::parent);
    // An instance that nobody has called yet goes by its service.
    let outlook = names.find_map(|name| engine.services().outlook_of(now, name.as_str()));
    match outlook.map(|outlook| outlook.state) {
        Some(StateKind::Open | StateKind::HalfOpen) => {
            matches!(engine.registry.query(now, as_proxy(engine).caller(), service, &*engine.config), Ok(Ok(_)))
        }
        // What passes is the share that goes, and the ramp has saved up nothing for it yet.
        Some(StateKind::Ramping) => true,
        Some(StateKind::Closed | StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly) | None => false,
    }
}

/// Whether every instance of a service that is called is refused. Each of them is its own affair, and the service would stay
/// Closed; but a proxy that asks for the service has none left to call.
fn is_lost(engine: &Engine, now: MonoTime, service: &ServiceName) -> bool {
    let is_called = |view: &&Service| view.state() != StateKind::Closed || view.breaker.tally(now).counts().total > 0;
    let instances = engine.services().views_from(service.as_str()).skip(1);
    let mut called = instances.filter(is_called).peekable();
    called.peek().is_some() && called.all(|view| refuses(now, view))
}

/// The calls to a service and its instances that were reported, by whomever.
pub(super) fn reported_calls(engine: &Engine, service: &ServiceName) -> CallCounts {
    let all = engine.services().views_from(service.as_str());
    all.map(|view| CallCounts::of(view.totals.ended)).fold(CallCounts::default(), CallCounts::plus)
}

/// A proxy speaks for the agent's own user: nobody knows whose calls pass it.
fn as_proxy(engine: &Engine) -> Asker<'static> {
    Asker { connection: None, uid: Some(engine.identity.uid.unwrap_or(0)), service: None }
}

impl Proxies {
    /// How the proxies of this host fare.
    pub(super) fn states(&self, now: MonoTime) -> BTreeMap<ProxyKind, ProxyState> {
        self.compliance
            .iter()
            .filter_map(|(proxy, compliance)| Some((*proxy, compliance.state(now, *proxy)?)))
            .collect()
    }

    /// How those of a peer fare.
    pub(super) fn hear(&mut self, host: HostId, proxies: BTreeMap<ProxyKind, ProxyState>) {
        self.theirs.insert(host, proxies);
    }

    /// These peers are known.
    pub(super) fn retain_members(&mut self, peers: &Peers) {
        self.theirs.retain(|host, _| peers.is_member(host));
    }

    /// How those of all peers fare, in order of host.
    pub(super) fn of_peers(&self) -> impl Iterator<Item = (&HostId, ProxyKind, ProxyState)> {
        self.theirs.iter().flat_map(|(host, proxies)| proxies.iter().map(move |(proxy, state)| (host, *proxy, *state)))
    }

    /// The services of which calls wait until this proxy tells again.
    fn waiting(&self, proxy: ProxyKind) -> BTreeMap<ServiceName, Vec<ProxiedCalls>> {
        let waits = |passed: &ServiceBalance| passed.proxies.get(&proxy).is_some_and(|told| !told.waiting.is_empty());
        let services = self.services.iter().filter(|(_, passed)| waits(passed));
        services.map(|(service, _)| (service.clone(), Vec::new())).collect()
    }

    /// What a proxy should do with calls to a service. `None` for one that nobody has called, spoken of, or written down.
    pub(super) fn guide(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        proxy: ProxyKind,
        service: &str,
    ) -> Option<Guidance> {
        self.compliance.entry(proxy).or_default().asked(now);
        let name = ServiceName::parse(service).ok()?;
        let is_known = engine.services().view(service).is_some()
            || engine.registry.peers().report_on(&name)
            || engine.config.lists(&name);
        if !is_known {
            return None;
        }
        let caller = as_proxy(engine).caller();
        let (registry, mut turn) = engine.turn_of(now, caller);
        // Whoever asks wants calls: a refused service is probed for him.
        registry.used(&mut turn, service, 0, 0).ok()?;
        let outlook = registry.services().outlook_of(now, service)?;
        let refused = registry.query(now, caller, service, turn.rulings).ok()?.err();
        let refusal = refused.map(|refused| ProxyRefusal {
            reason: refused.refusal.reason.to_string(),
            retry_after: refused.refusal.retry_after,
        });
        Some(Guidance { state: outlook.state, share: outlook.share, enforced: outlook.enforced, refusal })
    }

    /// What has ended since then at a service was told by a proxy.
    fn note_taken(&mut self, engine: &Engine, service: &ServiceName, before: CallCounts) {
        let taken = reported_calls(engine, service).less(before);
        if let Some(passed) = self.services.get_mut(service) {
            passed.taken = passed.taken.plus(taken);
        }
    }
}

impl ServiceBalance {
    /// The calls that applications have reported, where so many have ended in all. An instance that is no longer tracked took
    /// its calls along; they were the proxy's.
    fn reported(&mut self, ended: CallCounts) -> CallCounts {
        let known = |taken: u64, reported: u64, ended: u64| taken.min(ended.saturating_sub(reported));
        self.taken = CallCounts {
            good: known(self.taken.good, self.reported.good, ended.good),
            bad: known(self.taken.bad, self.reported.bad, ended.bad),
        };
        self.reported = ended.less(self.taken);
        self.reported
    }

    /// A proxy tells of more calls, where so many were reported by now. Returns what is to be counted at once.
    fn tell(
        &mut self,
        now: MonoTime,
        proxy: ProxyKind,
        ended: CallCounts,
        calls: Vec<ProxiedCalls>,
    ) -> Vec<ProxiedCalls> {
        let reported = self.reported(ended);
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
        // Older ones that the proxy has not told of did not pass it.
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

/// Whether no call goes.
fn refuses(now: MonoTime, view: &Service) -> bool {
    match view.state() {
        StateKind::Open => view.breaker.state().refuses_until().is_some_and(|until| until > now),
        StateKind::ForcedOpen => true,
        StateKind::Closed | StateKind::HalfOpen | StateKind::Ramping => false,
        StateKind::Disabled | StateKind::MetricsOnly => false,
    }
}

/// The service that an instance is of.
fn top(name: ServiceName) -> ServiceName {
    std::iter::successors(Some(name.clone()), ServiceName::parent).last().unwrap_or(name)
}

/// So many seconds after its last report an application is expected to report more.
const REPORTED_FOR: u64 = 60;
