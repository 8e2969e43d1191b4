//! The proxies of this host: the guidance they get, and the calls they report.
//!
//! A proxy obeys the same decisions as a client. Envoy asks before each call (`admission`), HAProxy polls for a share
//! (`guidance`), and nginx reads shares from files (`gates`) and reports when a call starts (`watched`). All report
//! calls that they have already made (`reports`).
//!
//! A proxy acts as the user that runs it, so one user's logs cannot get another user's calls refused.

mod admission;
mod balance;
mod compliance;
mod gates;
mod guidance;
mod reports;
mod streams;
mod watched;

use std::collections::BTreeMap;

use breaker_client::wire::ProxyState;

use super::{Asker, Driver};
use crate::core::cluster::peers::Peers;
use crate::core::name::{HostId, ServiceName};
use crate::core::services::Service;
use crate::core::services::users::Caller;
use crate::core::time::MonoTime;
use crate::mail::{ProxyId, ProxyKind, ProxyMail, ProxyVerdict};
use balance::ServiceBalance;
use compliance::Compliance;
use gates::GateState;
use streams::Streams;
use watched::WatchedCalls;

pub(super) use balance::reported_calls;

/// What is known of the proxies and their calls.
#[derive(Debug, Default)]
pub(super) struct Proxies {
    /// By top-level service.
    balances: BTreeMap<ServiceName, ServiceBalance>,
    streams: Streams,
    /// When HAProxy last asked for each top-level service or one of its instances.
    checked: BTreeMap<ServiceName, MonoTime>,
    gates: GateState,
    watched: WatchedCalls,
    compliance: BTreeMap<ProxyKind, Compliance>,
    /// The states of the peers' proxies.
    theirs: BTreeMap<HostId, BTreeMap<ProxyKind, ProxyState>>,
}

impl Driver {
    pub(super) fn serve_proxy(&mut self, now: MonoTime, proxy: ProxyId, mail: ProxyMail) {
        match mail {
            ProxyMail::Guide { service, answer } => drop(answer.send(self.guide(now, proxy, &service))),
            ProxyMail::Admit { service, is_logged, answer } => {
                let verdict = self.admit(now, proxy, &service, is_logged);
                if let Err(ProxyVerdict::Allowed { permit: Some(permit) }) = answer.send(verdict) {
                    self.release(now, proxy, permit);
                }
            }
            ProxyMail::Gates { answer } => drop(answer.send(self.gates(now, proxy))),
            ProxyMail::Calls(calls) => self.take_proxied(now, proxy, calls),
            ProxyMail::Gated(refused) => self.take_gated(now, proxy, &refused),
            ProxyMail::Refused(errors) => self.take_backend_errors(now, proxy, &errors),
            ProxyMail::Permitted(call) => self.take_permitted(now, proxy, call),
            ProxyMail::Started(call) => self.start_watched(now, proxy, call),
            ProxyMail::Ended(call, attempts) => self.end_watched(now, proxy, call, attempts),
            ProxyMail::Applied => self.proxies.compliance(proxy).obeyed(),
        }
    }

    /// Counts the watched and deferred calls whose deadline has passed.
    pub(super) fn settle_proxied(&mut self, now: MonoTime) {
        self.settle_watched(now);
        while let Some((proxy, calls)) = self.proxies.streams.take_due(now) {
            self.take_batch(now, proxy, &top(calls.target.service.clone()), vec![calls]);
        }
    }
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
    pub(super) fn receive(&mut self, host: HostId, proxies: BTreeMap<ProxyKind, ProxyState>) {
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

    /// When the next watched or deferred call must be settled.
    pub(super) fn deadline(&self) -> Option<MonoTime> {
        self.watched.deadline().into_iter().chain(self.streams.deadline()).min()
    }

    fn compliance(&mut self, proxy: ProxyId) -> &mut Compliance {
        self.compliance.entry(proxy.kind).or_default()
    }
}

fn as_user(proxy: ProxyId) -> Asker<'static> {
    Asker { connection: None, uid: proxy.uid, service: None }
}

/// Whether other users' failures have opened the service while this user's calls succeed. A proxy that reports no
/// outcomes never is, because it relies on other users to find an outage.
fn is_unaffected(now: MonoTime, caller: Caller, view: &Service) -> bool {
    view.exempts(caller) && view.users.good_calls(now, caller) > 0
}

/// The top-level service of a path.
fn top(name: ServiceName) -> ServiceName {
    std::iter::successors(Some(name.clone()), ServiceName::parent).last().unwrap_or(name)
}
