//! The view of the hosts, and their problems.
//!
//! A host that stopped cleanly is not missing. One that vanished counts until it returns or a day has passed.
//! If a new host replaces it, it still counts for ten minutes, because it may only be partitioned.

use std::collections::BTreeMap;

use breaker_client::views::{HostSummary, HostsView, some_of};
use breaker_client::wire::{HostProxy, Presence, ProxyState};

use super::reports::{HostPages, HostReports, ServiceOnHost, first_few};
use super::summary::rows;
use super::traffic;

pub(super) fn view(reports: &HostReports<'_>) -> HostsView {
    let rows = rows(reports);
    let mut affected: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut on_hosts: BTreeMap<&str, Vec<ServiceOnHost<'_>>> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.is_listed) {
        row.affected.iter().for_each(|node| affected.entry(node).or_default().push(&row.summary.service));
        // The traffic of an instance is part of its service's.
        for on_host in row.on_hosts.iter().filter(|_| !row.summary.service.contains('/')) {
            on_hosts.entry(&on_host.host.node).or_default().push(*on_host);
        }
    }
    let summary = |of: &HostPages<'_>| {
        let (node, facts) = (of.host.node.as_str(), of.facts());
        let affected = affected.get(node).map_or(&[][..], Vec::as_slice);
        let proxies = facts.into_iter().flat_map(|facts| &facts.proxies);
        HostSummary {
            node: node.to_owned(),
            zone: of.host.zone.clone(),
            presence: of.host.presence,
            last_contact: of.host.last_contact.clone(),
            version: facts.map(|facts| facts.version.clone()),
            up_ms: facts.map(|facts| facts.up_ms),
            services: facts.map(|facts| facts.services),
            rates: facts
                .filter(|_| of.is_complete)
                .map(|_| traffic::rates(on_hosts.get(node).map_or(&[], Vec::as_slice))),
            affected: affected.len() as u64,
            affected_services: first_few(affected.iter().copied()),
            notices: problems(of),
            proxies: proxies
                .map(|(proxy, state)| HostProxy { node: node.to_owned(), proxy: *proxy, state: *state })
                .collect(),
        }
    };
    let mut hosts: Vec<HostSummary> = reports.hosts.iter().map(summary).collect();
    hosts.sort_by_key(|host| host.version.is_some() && host.notices.is_empty());
    HostsView { coverage: reports.coverage(), hosts }
}

/// The problems of all hosts. Each is named once, with its hosts; those of this host come first.
pub(super) fn cluster_notices(reports: &HostReports<'_>) -> Vec<String> {
    let mut hosts: BTreeMap<String, Vec<&HostPages<'_>>> = BTreeMap::new();
    for of in &reports.hosts {
        problems(of).into_iter().for_each(|problem| hosts.entry(problem).or_default().push(of));
    }
    let mut notices: Vec<_> = hosts.into_iter().collect();
    notices.sort_by_key(|(_, hosts)| hosts.iter().all(|of| of.host.presence != Presence::Myself));
    let more = notices.len().checked_sub(NOTICES_MAX).filter(|more| *more > 0);
    let notices = notices.into_iter().take(NOTICES_MAX).map(|(problem, hosts)| {
        let names = first_few(hosts.iter().map(|of| of.host.node.as_str()));
        format!("{}: {problem}", some_of(&names, hosts.len() as u64))
    });
    notices.chain(more.map(|more| format!("Further notices of hosts: {more}."))).collect()
}

fn problems(of: &HostPages<'_>) -> Vec<String> {
    let Some(facts) = of.facts() else { return Vec::new() };
    let flags = [
        (facts.is_outlier, "HOST UNHEALTHY: calls fail there but succeed elsewhere"),
        (facts.is_isolated, "ISOLATED: fewer than half of its peers are reachable"),
    ];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, text)| text.to_owned());
    let proxies = facts.proxies.iter().filter_map(|(proxy, state)| match state {
        ProxyState::Obeys => None,
        ProxyState::OutOfTouch => Some(format!("{} has stopped contacting the agent", proxy.as_str())),
        ProxyState::Disobeys => Some(format!("{} forwards calls that should be rejected", proxy.as_str())),
    });
    flags.chain(proxies).chain(facts.notices.iter().cloned()).collect()
}

/// More would push the services off the screen.
const NOTICES_MAX: usize = 4;
