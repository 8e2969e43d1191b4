//! Lists the restricted services with the share of calls that each allows now.
//!
//! nginx applies these shares without asking, and Envoy asks only while the list is not empty. While a probe is due,
//! the share is just large enough for one to arrive soon. It drops to zero when nginx reports that the probe started.

use ::core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::values::{Gates, ProxyId, ProxyKind};
use super::{Breakers, ProxyHandler, has_overdue_limit, is_unaffected};
use crate::breaker::Admission;
use crate::breaker::state::StateKind;
use crate::name::ServiceName;
use crate::policy::Rate;
use crate::reason::Reason;
use crate::services::Service;
use crate::services::users::Caller;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub(super) struct GateState {
    /// The services that were restricted at the last scan.
    restricted: BTreeSet<ServiceName>,
    /// The number of events at that scan, and its time.
    pub(super) scanned: Option<(u64, MonoTime)>,
    /// When each user's nginx last logged a call.
    users: BTreeMap<ProxyId, MonoTime>,
}

impl ProxyHandler<'_> {
    /// Returns the gates. `events` counts the events of all services, so that a change is noticed at once.
    pub fn gates(&mut self, now: MonoTime, proxy: ProxyId, events: u64) -> Gates {
        if proxy.kind == ProxyKind::Envoy {
            self.proxies.compliance(proxy).asked(now);
        }
        let (breakers, state) = (&*self.breakers, &mut self.proxies.gates);
        if state.scanned.is_none_or(|(seen, at)| seen != events || now.since(at) >= SCAN_EVERY) {
            (state.restricted, state.scanned) = (restricted(breakers), Some((events, now)));
        }
        state.users.retain(|_, seen| now.since(*seen) < USER_REMEMBERED_FOR);
        // All instances of nginx on a host read the same files, so the user with the largest share decides.
        let share = |service: &ServiceName| {
            let shares = state.users.keys().map(|user| allowed_share(breakers, now, user.caller(), service));
            shares.max().unwrap_or_else(|| allowed_share(breakers, now, Caller::Unnumbered, service))
        };
        let mut gates: Gates = state.restricted.iter().map(|service| (service.clone(), share(service))).collect();
        if proxy.kind == ProxyKind::Envoy {
            // Envoy's health checks make this host track the services that matter to Envoy.
            gates.retain(|service, _| breakers.services().view(service.as_str()).is_some());
        }
        gates
    }

    /// Records the calls that nginx has rejected. They are the demand that earns probes and sizes the ramp.
    pub fn take_gated(&mut self, now: MonoTime, proxy: ProxyId, rejected: &BTreeMap<ServiceName, u32>) {
        let users = &mut self.proxies.gates.users;
        if users.len() < USERS_MAX || users.contains_key(&proxy) {
            users.insert(proxy, now);
        }
        self.proxies.compliance(proxy).asked(now);
        for (service, calls) in rejected {
            self.proxies.compliance(proxy).obeyed();
            self.breakers.record_demand(now, proxy, service.as_str(), *calls);
        }
    }

    /// Records the errors that HAProxy has answered by itself as rejections, for the services that are restricted.
    pub fn take_backend_errors(&mut self, now: MonoTime, proxy: ProxyId, errors: &BTreeMap<ServiceName, u32>) {
        for (service, calls) in errors {
            if self
                .breakers
                .services()
                .view(service.as_str())
                .is_some_and(|view| is_tripped(view) || has_overdue_limit(proxy.caller(), view))
            {
                self.breakers.record_demand(now, proxy, service.as_str(), *calls);
            }
        }
    }
}

/// Returns the services that may reject calls, without instances. One that only peers report on is included, so that
/// its first call makes this host track it.
fn restricted(breakers: &dyn Breakers) -> BTreeSet<ServiceName> {
    let (services, peers) = (breakers.services(), breakers.registry().peers());
    let is_limited = |view: &Service| view.backlog_reason().is_some() || view.backlogs.peers.is_some();
    let rejecting = services.views_after(None).filter(|view| is_tripped(view) || is_limited(view));
    let tracked = rejecting.flat_map(|view| services.views_from(view.name.as_str())).map(|view| &view.name);
    let untracked = peers.services_after(None).filter(|name| services.view(name.as_str()).is_none());
    let is_instance =
        |name: &ServiceName| name.as_str().rsplit_once('/').is_some_and(|(_, last)| last.parse::<SocketAddr>().is_ok());
    tracked.chain(untracked.filter(|name| peers.report_on(name))).filter(|name| !is_instance(name)).cloned().collect()
}

fn is_tripped(view: &Service) -> bool {
    !matches!(view.state(), StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly)
}

fn allowed_share(breakers: &dyn Breakers, now: MonoTime, caller: Caller, service: &ServiceName) -> Rate {
    let Some(outlook) = breakers.services().outlook_of(now, service.as_str()) else { return Rate::ALL };
    let deciding = breakers.services().view(outlook.by.as_str());
    let Some(deciding) = deciding.filter(|view| is_tripped(view) || has_overdue_limit(caller, view)) else {
        return Rate::ALL;
    };
    let Some(verdict) = breakers.query(now, caller, service.as_str()) else { return Rate::ALL };
    let share = match (deciding.breaker.ramp(), verdict) {
        (_, Ok(Admission::Allowed)) if !is_tripped(deciding) => Rate::ALL,
        (_, Ok(_)) if is_unaffected(now, caller, deciding) => Rate::ALL,
        (Some(_), Err(rejected))
            if matches!(
                rejected.refusal.reason,
                Reason::RampBusy { .. } | Reason::CallsOverdue { .. } | Reason::OverdueOnPeers { .. }
            ) =>
        {
            Rate::percent(0)
        }
        (Some(ramp), _) => ramp.share(),
        (None, Ok(Admission::Allowed)) => {
            Rate::of(PROBE_CANDIDATES * 1_000, u64::from(deciding.breaker.wanted(now)).max(PROBE_CANDIDATES * 1_000))
                .unwrap_or(Rate::ALL)
        }
        (None, Ok(Admission::WouldReject) | Err(_)) => Rate::percent(0),
    };
    share.rest().times(outlook.enforced).rest()
}

/// Calls a second that pass the gate while a probe is due. The first arrives within 20 ms or so, and a second one is
/// unlikely before the gate has closed.
const PROBE_CANDIDATES: u64 = 50;

/// Reports of peers cause no event, so they are found by a periodic scan.
const SCAN_EVERY: Duration = Duration::from_millis(200);

/// A user whose nginx has logged nothing for this long no longer affects the shares.
const USER_REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// Most users whose shares are compared.
const USERS_MAX: usize = 16;
