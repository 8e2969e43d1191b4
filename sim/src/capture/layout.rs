//! Maps the hosts of a cluster to those of its scenario.
//!
//! In a large cluster, each simulated host stands for several of one zone that run the same programs, and all rates fall
//! by one factor. So the proportions between zones, programs and services stay.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use breaker_client::views::HostSummary;

use super::usual::Usual;
use crate::scenario::file::{ZONES_MAX, is_group_name};

/// The size above which a cluster is scaled down.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub hosts: usize,
    /// Calls per second, to all services together.
    pub rate: f64,
}

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) zones: Vec<ZoneLayout>,
    /// The simulated rates as a share of the real ones.
    pub(super) scale: f64,
    host_of: BTreeMap<String, usize>,
}

#[derive(Debug)]
pub(super) struct ZoneLayout {
    /// `None` if no host has a zone.
    pub(super) name: Option<String>,
    /// The real hosts that each simulated one stands for.
    pub(super) hosts: Vec<Vec<String>>,
}

impl Layout {
    pub(super) fn new(hosts: &[HostSummary], services: &[Usual], limits: Limits) -> Self {
        let mut roles: BTreeMap<&str, BTreeSet<(&str, &str)>> = BTreeMap::new();
        roles.extend(hosts.iter().filter(|host| host.version.is_some()).map(|host| (host.node.as_str(), [].into())));
        for (service, stream) in services.iter().flat_map(|service| service.streams.iter().map(move |it| (service, it)))
        {
            roles.entry(&stream.node).or_default().insert((&stream.caller, &service.name));
        }
        let zone_of: BTreeMap<_, _> = hosts.iter().map(|host| (host.node.as_str(), host.zone.as_deref())).collect();
        let mut by_zone: BTreeMap<Option<&str>, Vec<&str>> = BTreeMap::new();
        for node in roles.keys() {
            by_zone.entry(zone_of.get(node).copied().flatten()).or_default().push(node);
        }
        let (real, wanted) = (roles.len(), roles.len().min(limits.hosts));
        let groups = named(fewer(by_zone, ZONES_MAX.min(wanted)), services);
        let sizes = allot(&groups.iter().map(|(_, nodes)| nodes.len()).collect::<Vec<_>>(), wanted);
        let fold = |((name, mut nodes), size): ((Option<String>, Vec<&str>), usize)| {
            if size < nodes.len() {
                nodes.sort_by_key(|node| &roles[node]);
            }
            let part = |host: usize| &nodes[host * nodes.len() / size..(host + 1) * nodes.len() / size];
            ZoneLayout {
                name,
                hosts: (0..size).map(|host| part(host).iter().map(|&node| node.to_owned()).collect()).collect(),
            }
        };
        let zones: Vec<_> = groups.into_iter().zip(sizes).map(fold).collect();
        let folded = zones.iter().flat_map(|zone| &zone.hosts).enumerate();
        let host_of = folded.flat_map(|(host, nodes)| nodes.iter().map(move |node| (node.clone(), host))).collect();
        let scale = (wanted as f64 / real as f64).min(limits.rate / services.iter().map(Usual::rate).sum::<f64>());
        Self { zones, scale, host_of }
    }

    /// Returns the simulated host of a real one that has calls.
    pub(super) fn host_of(&self, node: &str) -> usize {
        self.host_of[node]
    }

    pub(super) fn hosts(&self) -> usize {
        self.zones.iter().map(|zone| zone.hosts.len()).sum()
    }

    pub(super) fn real_hosts(&self) -> usize {
        self.host_of.len()
    }
}

type Group<'a> = (Option<&'a str>, Vec<&'a str>);

/// Merges the smallest zones into one.
fn fewer<'a>(by_zone: BTreeMap<Option<&'a str>, Vec<&'a str>>, most: usize) -> Vec<Group<'a>> {
    let mut groups: Vec<_> = by_zone.into_iter().collect();
    if groups.len() > most {
        groups.sort_by_key(|(_, nodes)| Reverse(nodes.len()));
        let others = groups.drain(most - 1..).flat_map(|(_, nodes)| nodes).collect();
        groups.push((Some("other-zones"), others));
    }
    groups
}

/// Gives each zone a name that a scenario accepts, and that no service or other zone has.
fn named<'a>(groups: Vec<Group<'a>>, services: &[Usual]) -> Vec<(Option<String>, Vec<&'a str>)> {
    let has_zones = groups.iter().any(|(zone, _)| zone.is_some());
    let mut taken: BTreeSet<String> = services.iter().map(|service| service.name.clone()).collect();
    let mut name = |zone: Option<&str>| {
        let allowed = |c: char| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '_' };
        let plain: String = zone.unwrap_or("no-zone").chars().map(allowed).collect();
        let numbered = (2..=ZONES_MAX + services.len() + 2).map(|number| format!("zone-{number}"));
        let mut candidates = [plain.clone(), format!("zone-{plain}")].into_iter().chain(numbered);
        candidates.find(|name| is_group_name(name) && taken.insert(name.clone()))
    };
    groups.into_iter().map(|(zone, nodes)| (name(zone).filter(|_| has_zones), nodes)).collect()
}

/// Divides the simulated hosts among the zones. Each further one goes where a host stands for the most.
fn allot(real: &[usize], wanted: usize) -> Vec<usize> {
    let mut sizes = vec![1; real.len()];
    for _ in real.len()..wanted {
        let load = |zone: &usize| real[*zone] as f64 / sizes[*zone] as f64;
        if let Some(zone) = (0..real.len()).rev().max_by(|one, other| load(one).total_cmp(&load(other))) {
            sizes[zone] += 1;
        }
    }
    sizes
}
