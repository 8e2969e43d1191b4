//! Carries the reports on rate limits between the core and the peers, and finds hosts whose limits differ.
//!
//! A report goes to the other callers of its name, and to a few more peers in turn. Those then know the claims before
//! they call, even if a partition has begun. Each report has its host's limit. A host with another one answers with
//! its own, so that both raise the notice.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::Driver;
use crate::core::digest::Liveness;
use crate::core::members::MemberView;
use crate::core::name::{HostId, ServiceName};
use crate::core::policy::RateLimit;
use crate::core::rate_limit::{NAMES_MAX, OutgoingReport, Reporter, ShareReport};
use crate::core::time::MonoTime;
use crate::mail::{LimitReport, LimitReports, ToPeers};
use crate::notices::{Source, notice};

#[derive(Debug, Default)]
pub(super) struct LimitExchange {
    sequence: u64,
    /// Where the turns of the peers that do not call continue.
    next_peer: usize,
    compare_at: MonoTime,
    differences: BTreeMap<ServiceName, Difference>,
}

/// A peer whose limit for a name is not this host's.
#[derive(Debug)]
struct Difference {
    host: HostId,
    limit: Option<RateLimit>,
    heard_at: MonoTime,
}

impl Driver {
    /// Sends the reports that the core has made.
    pub(super) fn push_shares(&mut self) {
        if self.engine.registry.effects().shares.is_empty() {
            return;
        }
        let (for_all, for_callers): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.engine.registry.effects().shares).into_iter().partition(|of| of.is_for_all);
        let reports = |of: Vec<OutgoingReport>| of.into_iter().map(|of| (of.service, of.report)).collect();
        if !for_all.is_empty() {
            self.send_shares(self.reachable_peers().map(|peer| peer.address).collect(), reports(for_all));
        }
        if !for_callers.is_empty() {
            let limits = &self.engine.services().rate_limits;
            let callers = for_callers.iter().flat_map(|of| limits.callers(&of.service)).cloned().collect();
            let to = self.with_peers_in_turn(&callers);
            self.send_shares(to, reports(for_callers));
        }
    }

    pub(super) fn receive_shares(&mut self, now: MonoTime, LimitReports { from, reports }: LimitReports) {
        for LimitReport { service, limit, share } in reports {
            let (registry, context) = self.engine.context(now);
            registry.receive_share(&context, &service, from.clone(), share);
            let (differs, differences) = (self.differs(&service, limit), &mut self.limit_exchange.differences);
            let is_known = differences.get(&service).map(|known| known.host == from.host);
            if !differs && is_known == Some(true) {
                differences.remove(&service);
            } else if differs && is_known.unwrap_or(differences.len() < NAMES_MAX) {
                differences.insert(service, Difference { host: from.host.clone(), limit, heard_at: now });
            }
        }
    }

    /// Tells some peers this host's limits for the names that it does not call, and updates the notice.
    pub(super) fn compare_rate_limits(&mut self, now: MonoTime) {
        let mut differences = std::mem::take(&mut self.limit_exchange.differences);
        differences.retain(|service, of| now.since(of.heard_at) < 3 * COMPARE_EVERY && self.differs(service, of.limit));
        let raised = differences.iter().next().map(|(service, Difference { host, limit, .. })| {
            let text = |limit: Option<RateLimit>| limit.map_or("none".to_owned(), |limit| limit.to_string());
            let (ours, theirs) = (text(self.rate_limit_of(service)), text(*limit));
            let more = if differences.len() > 1 { format!(", as for {} more", differences.len() - 1) } else { String::new() };
            let text = format!(
                "rate_limit differs for {service}{more}: this host has {ours}, and {host} has {theirs}; the cluster may \
                 exceed the lower one"
            );
            notice("rate_limits_differ", text)
        });
        self.engine.notices.update(Source::RateLimits, raised.into_iter().collect(), now);
        if now >= self.limit_exchange.compare_at && self.reachable_peers().next().is_some() {
            self.limit_exchange.compare_at = now + COMPARE_EVERY;
            let mut names = self.engine.config.limited_names();
            names.extend(differences.keys().cloned());
            let idle = names.into_iter().filter(|name| !self.engine.services().rate_limits.is_reported(name));
            let reports: Vec<_> = idle.map(|name| (name, ShareReport::default())).collect();
            if !reports.is_empty() {
                let to = self.with_peers_in_turn(&differences.values().map(|of| of.host.clone()).collect());
                self.send_shares(to, reports);
            }
        }
        self.limit_exchange.differences = differences;
    }

    fn rate_limit_of(&self, service: &ServiceName) -> Option<RateLimit> {
        self.engine.config.policy_of(service).rate_limit_of(service)
    }

    /// A host needs no limit for a name that it does not call.
    fn differs(&self, service: &ServiceName, theirs: Option<RateLimit>) -> bool {
        let ours = self.rate_limit_of(service);
        let is_called = || self.engine.services().views_from(service.as_str()).any(|level| level.was_called());
        ours != theirs && (ours.is_some() || is_called())
    }

    /// A peer that has just joined counts as silent, so those are included.
    fn reachable_peers(&self) -> impl Iterator<Item = &MemberView> {
        self.engine.members.peers().iter().filter(|peer| peer.liveness != Liveness::Left)
    }

    /// The addresses of these hosts, and of as many other peers whose turn it is.
    fn with_peers_in_turn(&mut self, hosts: &BTreeSet<HostId>) -> Vec<SocketAddr> {
        let (listed, others): (Vec<_>, Vec<_>) = self.reachable_peers().partition(|peer| hosts.contains(&peer.node));
        let (first, count) = (self.limit_exchange.next_peer % others.len().max(1), listed.len().max(IN_TURN_MIN));
        let in_turn = others.iter().cycle().skip(first).take(count.min(others.len()));
        let addresses = listed.iter().chain(in_turn).map(|peer| peer.address).collect();
        self.limit_exchange.next_peer = first + count;
        addresses
    }

    /// A lost report is replaced by the next.
    fn send_shares(&mut self, to: Vec<SocketAddr>, reports: Vec<(ServiceName, ShareReport)>) {
        self.limit_exchange.sequence += 1;
        let (incarnation, sequence) = (self.engine.members.incarnation(), self.limit_exchange.sequence);
        let from = Reporter { host: self.engine.me(), incarnation, sequence };
        let report = |(service, share)| LimitReport { limit: self.rate_limit_of(&service), service, share };
        let reports = LimitReports { from, reports: reports.into_iter().map(report).collect() };
        self.engine.outlets.questions.try_send(ToPeers::Shares { to, reports }).ok();
    }
}

/// The fewest other peers that get a report. In a small cluster, that is all of them.
const IN_TURN_MIN: usize = 8;

/// A difference is forgotten when it has not been confirmed in three of these intervals.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
