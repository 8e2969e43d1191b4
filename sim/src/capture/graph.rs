//! Decides who calls whom in the scenario.
//!
//! A named caller becomes an application, which handles the calls to the service of its name. Unnamed callers, and calls
//! that would close a cycle, become plain callers. Rates are those of the scenario.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::Layout;
use super::usual::Usual;
use crate::scenario::file::{APPLICATIONS_MAX, CALLS_MAX, is_service_name};

#[derive(Debug)]
pub(super) struct Graph<'u> {
    pub(super) services: Vec<ServiceNode<'u>>,
    pub(super) applications: Vec<ApplicationNode>,
    pub(super) callers: Vec<PlainCaller>,
}

#[derive(Debug)]
pub(super) struct ServiceNode<'u> {
    /// Its name in the scenario.
    pub(super) name: String,
    pub(super) usual: &'u Usual,
    pub(super) rate: f64,
    /// Empty if it has only one, or is an application.
    pub(super) instances: Vec<String>,
}

#[derive(Debug)]
pub(super) struct ApplicationNode {
    pub(super) name: String,
    /// The index of the service whose calls it handles.
    pub(super) service: Option<usize>,
    pub(super) hosts: BTreeSet<usize>,
    pub(super) real_hosts: usize,
    /// The workers of its smallest real host, if they are known.
    pub(super) workers: Option<u64>,
    /// The index of each service that it calls, with the rate of all its hosts.
    pub(super) calls: Vec<(usize, f64)>,
}

#[derive(Debug)]
pub(super) struct PlainCaller {
    pub(super) service: usize,
    pub(super) hosts: BTreeSet<usize>,
    /// Per host.
    pub(super) rate: f64,
}

/// The calls of one caller to one service.
#[derive(Default)]
struct Edge<'u> {
    rate_by_host: BTreeMap<usize, f64>,
    nodes: BTreeSet<&'u str>,
    workers: Vec<u64>,
}

impl Edge<'_> {
    fn rate(&self) -> f64 {
        self.rate_by_host.values().sum()
    }
}

impl<'u> Graph<'u> {
    pub(super) fn new(usual: &'u [Usual], layout: &Layout) -> Self {
        let node = |service: &'u Usual| ServiceNode {
            name: scenario_name(&service.name, usual),
            usual: service,
            rate: service.rate() * layout.scale,
            instances: service
                .instances
                .iter()
                .take(INSTANCES_MAX)
                .filter(|_| service.instances.len() > 1)
                .cloned()
                .collect(),
        };
        let mut graph =
            Self { services: usual.iter().map(node).collect(), applications: Vec::new(), callers: Vec::new() };
        let mut nodes: BTreeMap<usize, BTreeSet<&str>> = BTreeMap::new();
        let mut plain: BTreeMap<usize, BTreeMap<usize, f64>> = BTreeMap::new();
        for ((caller, service), edge) in edges(usual, layout) {
            match graph.application_for(caller, service, edge.rate()) {
                Some(index) => {
                    let (application, nodes) = (&mut graph.applications[index], nodes.entry(index).or_default());
                    application.calls.push((service, edge.rate()));
                    application.hosts.extend(edge.rate_by_host.keys());
                    nodes.extend(edge.nodes);
                    application.workers = edge.workers.into_iter().chain(application.workers).min();
                    application.real_hosts = nodes.len();
                }
                None => {
                    for (host, rate) in edge.rate_by_host {
                        *plain.entry(service).or_default().entry(host).or_default() += rate;
                    }
                }
            }
        }
        graph.callers = plain.into_iter().flat_map(|(service, rates)| grouped(service, rates)).collect();
        for service in graph.applications.iter().filter_map(|application| application.service) {
            graph.services[service].instances.clear();
        }
        graph
    }

    pub(super) fn application_of(&self, service: usize) -> Option<&ApplicationNode> {
        self.applications.iter().find(|application| application.service == Some(service))
    }

    /// Returns the index of the application that makes these calls, if one can. It is added if necessary.
    fn application_for(&mut self, caller: &str, called: usize, rate: f64) -> Option<usize> {
        let service = self.service_of(caller);
        if caller.is_empty()
            || service.is_some_and(|own| self.reaches(called, own) || rate > FAN_OUT_MAX * self.services[own].rate)
        {
            return None;
        }
        let name = service.map_or_else(|| caller.to_owned(), |own| self.services[own].name.clone());
        if let Some(known) = self.applications.iter().position(|application| application.name == name) {
            // Its calls to one service may need two entries.
            let most = if service.is_some() { CALLS_MAX / 2 } else { CALLS_MAX };
            return (self.applications[known].calls.len() < most).then_some(known);
        }
        if self.applications.len() == APPLICATIONS_MAX {
            return None;
        }
        self.applications.push(ApplicationNode {
            name,
            service,
            hosts: [].into(),
            real_hosts: 0,
            workers: None,
            calls: Vec::new(),
        });
        Some(self.applications.len() - 1)
    }

    /// Finds a caller's own service: by its name, or else the only one that is its address, such as `checkout.prod:80`.
    fn service_of(&self, caller: &str) -> Option<usize> {
        let names = || self.services.iter().map(|service| service.usual.name.as_str()).enumerate();
        let is_address = |name: &str| name.strip_prefix(caller).is_some_and(|rest| rest.starts_with([':', '.']));
        let addresses: Vec<_> = names().filter(|(_, name)| is_address(name)).collect();
        let only_address = addresses.first().copied().filter(|_| addresses.len() == 1);
        names().find(|(_, name)| *name == caller).or(only_address).map(|(index, _)| index)
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        let (mut seen, mut next) = (BTreeSet::from([from]), vec![from]);
        while let Some(service) = next.pop() {
            let calls = self.application_of(service).into_iter().flat_map(|application| &application.calls);
            next.extend(calls.map(|(called, _)| *called).filter(|called| seen.insert(*called)));
        }
        seen.contains(&to)
    }
}

/// Returns the calls by caller and service, the busiest first.
fn edges<'u>(usual: &'u [Usual], layout: &Layout) -> Vec<((&'u str, usize), Edge<'u>)> {
    let mut edges: BTreeMap<_, Edge<'_>> = BTreeMap::new();
    for (index, service) in usual.iter().enumerate() {
        for stream in &service.streams {
            let edge = edges.entry((stream.caller.as_str(), index)).or_default();
            *edge.rate_by_host.entry(layout.host_of(&stream.node)).or_default() += stream.rate * layout.scale;
            edge.nodes.insert(&stream.node);
            edge.workers.extend(stream.workers);
        }
    }
    let mut edges: Vec<_> = edges.into_iter().collect();
    edges.sort_by(|(_, one), (_, other)| other.rate().total_cmp(&one.rate()));
    edges
}

/// Gives hosts with similar rates one line, with their mean.
fn grouped(service: usize, rate_by_host: BTreeMap<usize, f64>) -> Vec<PlainCaller> {
    let mut rates: Vec<_> = rate_by_host.into_iter().collect();
    rates.sort_by(|(_, one), (_, other)| other.total_cmp(one));
    let (mut rest, mut callers) = (&rates[..], Vec::new());
    while let Some((_, highest)) = rest.first() {
        let (group, others) = rest.split_at(rest.partition_point(|(_, rate)| *rate >= SIMILAR * highest));
        let rate = group.iter().map(|(_, rate)| rate).sum::<f64>() / group.len() as f64;
        callers.push(PlainCaller { service, hosts: group.iter().map(|(host, _)| *host).collect(), rate });
        rest = others;
    }
    callers
}

/// Changes a name that a scenario would read as hosts or as a range.
fn scenario_name(name: &str, all: &[Usual]) -> String {
    if is_service_name(name) {
        return name.to_owned();
    }
    let mut changed = format!("{name}-service");
    while all.iter().any(|service| service.name == changed) {
        changed.push('_');
    }
    changed
}

/// More calls per request than this are probably not made for the requests at all.
const FAN_OUT_MAX: f64 = 10.0;

/// Each instance has a breaker on each host, so more of them only make a run slow.
const INSTANCES_MAX: usize = 8;

/// The ratio down to which two rates count as similar.
const SIMILAR: f64 = 0.7;
