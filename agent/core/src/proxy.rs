//! The proxies of this host: the guidance they get, and how the calls they report are counted.
//!
//! A proxy obeys the same decisions as a client. Envoy asks before each call (`admission`), HAProxy polls for a share
//! (`guidance`), and nginx reads shares from files (`gates`) and reports when a call starts (`watched`). All report
//! calls that they have already made (`reports`), which an application may report too (`dedup`). HAProxy and Envoy also
//! show the calls that still wait (`stalls`), give evidence on instances (`attempts`), and follow their weights
//! (`balancing`).
//!
//! A proxy acts as the user that runs it, so one user's logs cannot get another user's calls rejected.

mod admission;
mod attempts;
mod balancing;
mod compliance;
mod dedup;
mod gates;
mod guidance;
mod reports;
mod stalls;
mod streams;
mod values;
mod watched;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::backlog::CallSource;
use super::breaker::Admission;
use super::instances::Instances;
use super::name::ServiceName;
use super::outcome::Call;
use super::policy::PolicyResolver;
use super::registry::Registry;
use super::services::users::Caller;
use super::services::{Rejected, Service, Services};
use super::time::MonoTime;
use balancing::InstanceChecks;
use compliance::Compliance;
use dedup::ServiceBalance;
use gates::GateState;
use stalls::Stalls;
use streams::Streams;
use watched::WatchedCalls;

pub use compliance::ProxyState;
pub use dedup::reported_calls;
pub use values::{
    Gates, Guidance, ObservedCalls, ProxyId, ProxyKind, ProxyRejection, ProxyVerdict, Target, Timing, WaitingCalls,
    WatchedCall,
};

/// What is known of the proxies and their calls.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    /// Whether HAProxy can ask the agent for guidance.
    has_agent_check: bool,
    /// By top-level service.
    balances: BTreeMap<ServiceName, ServiceBalance>,
    streams: Streams,
    stalls: Stalls,
    /// When HAProxy last asked for each top-level service or one of its instances.
    checked: BTreeMap<ServiceName, MonoTime>,
    instance_checks: InstanceChecks,
    /// The instances that HAProxy can spare, and that it avoids while they are idle only if their weight is zero.
    pub drainable: BTreeSet<ServiceName>,
    /// The services that HAProxy balances by a hash. They give no evidence, because a weight would move users off their
    /// server.
    pub hashed: BTreeSet<ServiceName>,
    gates: GateState,
    watched: WatchedCalls,
    compliance: BTreeMap<ProxyKind, Compliance>,
}

/// Handles the questions and reports of proxies.
pub struct ProxyHandler<'a> {
    pub proxies: &'a mut Proxies,
    pub breakers: &'a mut dyn Breakers,
}

/// The operations of a client, on behalf of a proxy. They go through this trait instead of straight to the registry,
/// so that drills, warnings and outage records see a proxy's calls as they see a client's.
pub trait Breakers {
    fn registry(&self) -> &Registry;

    fn policies(&self) -> &dyn PolicyResolver;

    fn instances(&self) -> &Instances;

    fn instances_mut(&mut self) -> &mut Instances;

    /// Whether the configuration lists the service.
    fn is_configured(&self, service: &ServiceName) -> bool;

    fn acquire(&mut self, now: MonoTime, proxy: ProxyId, service: &str, share: ShareApplied) -> ProxyVerdict;

    /// Uses up a permit. Returns whether it was outstanding.
    fn report(&mut self, now: MonoTime, proxy: ProxyId, permit: u64, call: &Call) -> bool;

    /// Records identical calls that had no permit.
    fn report_unasked(&mut self, now: MonoTime, proxy: ProxyId, service: &str, call: &Call, calls: u32);

    /// Records that the number of waiting calls without a permit has changed, or still holds. The oldest end first.
    fn track_waiting(&mut self, now: MonoTime, proxy: ProxyId, service: &str, before: u32, after: u32);

    /// Records the average latency of calls that are reported without durations.
    fn learn_latency(&mut self, now: MonoTime, proxy: ProxyId, service: &str, average: Duration, calls: u32);

    /// Records demand for a service, and the calls that the proxy has rejected. Returns `false` if the service is not
    /// admitted.
    fn record_demand(&mut self, now: MonoTime, proxy: ProxyId, service: &str, rejected: u32) -> bool;

    /// Records calls that a proxy has sent to an instance whatever its state.
    fn record_instance_calls(&mut self, now: MonoTime, proxy: ProxyId, instance: &str, calls: u32);

    /// Records an outcome for an instance's verdict alone. No breaker and no total counts it.
    fn record_instance_outcome(&mut self, now: MonoTime, instance: &str, call: &Call);
}

/// Who applies a ramp's share to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareApplied {
    ByAgent,
    ByProxy,
}

impl Proxies {
    pub fn new(has_agent_check: bool) -> Self {
        Self { has_agent_check, ..Self::default() }
    }

    /// The states of the proxies that have been observed.
    pub fn states(&self, now: MonoTime) -> impl Iterator<Item = (ProxyKind, ProxyState)> {
        self.compliance.iter().filter_map(move |(proxy, compliance)| Some((*proxy, compliance.state(now, *proxy)?)))
    }

    /// Records that a question of a proxy got no decision.
    pub fn turned_away(&mut self, now: MonoTime, proxy: ProxyKind) {
        if let Some(compliance) = self.compliance.get_mut(&proxy) {
            compliance.turned_away(now);
        }
    }

    /// Records that a proxy has applied the agent's replies.
    pub fn obeyed(&mut self, proxy: ProxyId) {
        self.compliance(proxy).obeyed();
    }

    /// Makes the next request for the gates scan all services.
    pub fn expire_gates(&mut self) {
        self.gates.scanned = None;
    }

    /// When [`ProxyHandler::settle`] must be called next.
    pub fn deadline(&self) -> Option<MonoTime> {
        self.watched.deadline().into_iter().chain(self.streams.deadline()).chain(self.stalls.sweep_at).min()
    }

    fn compliance(&mut self, proxy: ProxyId) -> &mut Compliance {
        self.compliance.entry(proxy.kind).or_default()
    }
}

impl ProxyHandler<'_> {
    /// Counts the watched and deferred calls whose deadline has passed.
    pub fn settle(&mut self, now: MonoTime) {
        self.settle_watched(now);
        self.sweep_stalls(now);
        while let Some((proxy, calls)) = self.proxies.streams.take_due(now) {
            self.take_batch(now, proxy, &top(calls.target.service.clone()), vec![calls]);
        }
    }
}

impl dyn Breakers + '_ {
    fn services(&self) -> &Services {
        self.registry().services()
    }

    /// The answer that a call would get now; `None` if the service is not admitted.
    fn query(&self, now: MonoTime, caller: Caller, service: &str) -> Option<Result<Admission, Rejected>> {
        let source = CallSource { is_proxied: true, ..CallSource::default() };
        self.registry().query_from(now, caller, source, service, self.policies()).ok()
    }
}

/// Whether other users' failures have opened the service while this user's calls succeed. A proxy that reports no
/// outcomes is never unaffected, because it relies on other users to find an outage.
fn is_unaffected(now: MonoTime, caller: Caller, view: &Service) -> bool {
    view.exempts(caller) && view.users.good_calls(now, caller) > 0
}

/// Whether overdue calls limit this user's calls, or would limit its first ones because peers report them.
fn has_overdue_limit(caller: Caller, view: &Service) -> bool {
    let is_bound = || view.backlogs.peers.is_some_and(|peers| peers.is_binding);
    view.may_limit()
        && view.backlogs.get(caller, false).map_or_else(is_bound, crate::backlog::Backlog::is_limited_by_agent)
}

/// The top-level service of a path.
fn top(name: ServiceName) -> ServiceName {
    name.parent().map_or(name, top)
}
