//! Sets of hosts: `h3`, `h0..h9`, a zone's name, `2`, `29%`, and lists of them.
//!
//! Hosts can be named or counted: `2` means two hosts, and `29%` that share of all, rounded down (29 % of 12 is 3, so
//! that less than a third stays less than a third). Numbers fix a scenario's size; shares follow `--hosts`. Counted
//! hosts are taken from the end, so that h0, the first gossip seed, keeps running.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::Found;
use breaker_agent::config::yaml::tree::{Scalar, Value, quoted};

use super::scalar::{count_of, percentage_of};
use crate::plan::topology::Pool;
use crate::plan::{Endpoint, Zone};

/// The hosts, zones and services that a scenario can name.
#[derive(Debug)]
pub(super) struct Endpoints {
    hosts: usize,
    zones: BTreeMap<String, Range<usize>>,
    /// Each service with its instances, if it has any. An instance is a service too.
    services: BTreeMap<String, Vec<String>>,
}

/// One word of a set or of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Named {
    /// Explicitly named endpoints.
    Endpoints(Vec<Endpoint>),
    /// A number of hosts.
    Some(usize),
    /// All hosts in no other group.
    Rest,
}

impl Endpoints {
    pub(super) fn new(zones: &[Zone], services: BTreeMap<String, Vec<String>>) -> Self {
        let mut first = 0;
        let mut ranges = BTreeMap::new();
        for Zone { name, hosts } in zones {
            if let Some(name) = name {
                ranges.insert(name.clone(), first..first + hosts);
            }
            first += hosts;
        }
        Self { hosts: first, zones: ranges, services }
    }

    /// Lets a pool's name stand for its hosts.
    pub(super) fn with_pools(mut self, pools: &[Pool]) -> Self {
        self.zones.extend(pools.iter().map(|pool| (pool.name.clone(), pool.hosts.clone())));
        self
    }

    pub(super) fn hosts(&self) -> usize {
        self.hosts
    }

    pub(super) fn service_names(&self) -> Vec<&str> {
        self.services.keys().map(String::as_str).collect()
    }

    /// Returns a service's instances, or itself if it has none.
    pub(super) fn instances_of(&self, service: &str) -> Vec<String> {
        let instances = self.services.get(service).filter(|instances| !instances.is_empty());
        instances.cloned().unwrap_or_else(|| vec![service.to_owned()])
    }

    /// Hosts, in order of number; at least one.
    pub(super) fn set_of_hosts(&self, found: &Found<'_>, findings: &mut Findings) -> Option<Vec<usize>> {
        let named = items(found).iter().map(|item| self.named(item, findings)).collect::<Option<Vec<_>>>()?;
        let mut hosts = BTreeSet::new();
        for (item, named) in items(found).iter().zip(named) {
            match named {
                Named::Some(count) => hosts.extend(self.hosts - count..self.hosts),
                Named::Endpoints(endpoints) => {
                    for endpoint in endpoints {
                        let Endpoint::Host(host) = endpoint else {
                            item.refuse(findings, HOSTS_EXPECTED);
                            return None;
                        };
                        hosts.insert(host);
                    }
                }
                Named::Rest => {
                    item.complain(findings, "expected hosts, got 'rest', which is a group of a partition");
                    return None;
                }
            }
        }
        self.some(found, findings, hosts.into_iter().collect())
    }

    fn some(&self, found: &Found<'_>, findings: &mut Findings, hosts: Vec<usize>) -> Option<Vec<usize>> {
        if hosts.is_empty() {
            found.complain(findings, format!("expected at least one host, got none of {}", self.hosts));
            return None;
        }
        Some(hosts)
    }

    pub(super) fn named(&self, item: &Found<'_>, findings: &mut Findings) -> Option<Named> {
        let Value::Scalar(scalar) = &item.node.value else {
            item.refuse(findings, HOSTS_EXPECTED);
            return None;
        };
        let named = self.counted(scalar).or_else(|| self.listed(&scalar.text));
        match named {
            None => item.refuse(findings, HOSTS_EXPECTED),
            Some(Err(what)) => item.complain(findings, what),
            Some(Ok(named)) => return Some(named),
        }
        None
    }

    fn counted(&self, scalar: &Scalar) -> Option<Result<Named, String>> {
        let (count, of) = match (count_of(scalar), percentage_of(scalar)) {
            (Some(count), _) => (count, String::new()),
            // A tenth of a thousandth, so that 29 % of 100 are 29 in spite of binary fractions.
            (None, Some(share)) => ((share * self.hosts as f64 + 1e-4) as usize, format!("{} of ", scalar.text)),
            (None, None) => return None,
        };
        Some(match count {
            0 => Err(format!("{of}{} hosts is none", self.hosts)),
            count if count > self.hosts => Err(format!("there are only {} hosts", self.hosts)),
            count => Ok(Named::Some(count)),
        })
    }

    fn listed(&self, text: &str) -> Option<Result<Named, String>> {
        if text == REST {
            return Some(Ok(Named::Rest));
        }
        if let Some(zone) = self.zones.get(text) {
            return Some(Ok(Named::Endpoints(zone.clone().map(Endpoint::Host).collect())));
        }
        if self.services.contains_key(text) {
            return Some(Ok(Named::Endpoints(self.instances_of(text).into_iter().map(Endpoint::Service).collect())));
        }
        let (first, last) = text.split_once("..").unwrap_or((text, text));
        let (first, last) = (host_number(first)?, host_number(last)?);
        let beyond = [first, last].into_iter().find(|host| *host >= self.hosts);
        Some(match beyond {
            Some(host) => Err(format!("there is no h{host}, the last of {} hosts is h{}", self.hosts, self.hosts - 1)),
            None if first > last => Err(format!("expected the lower number first, got {}", quoted(text))),
            None => Ok(Named::Endpoints((first..=last).map(Endpoint::Host).collect())),
        })
    }
}

impl Named {
    pub(super) fn endpoints(&self) -> Option<&Vec<Endpoint>> {
        match self {
            Self::Endpoints(endpoints) => Some(endpoints),
            Self::Some(_) | Self::Rest => None,
        }
    }

    /// Whether it names no host by its number or zone, nor all that are left.
    pub(super) fn is_no_host(&self) -> bool {
        match self {
            Self::Endpoints(endpoints) => endpoints.iter().all(|endpoint| matches!(endpoint, Endpoint::Service(_))),
            Self::Some(_) => true,
            Self::Rest => false,
        }
    }

    pub(super) fn count(&self) -> Option<usize> {
        match self {
            Self::Some(count) => Some(*count),
            Self::Endpoints(_) | Self::Rest => None,
        }
    }
}

/// The items of a list, or the one word there is.
pub(super) fn items<'a>(found: &Found<'a>) -> Vec<Found<'a>> {
    match &found.node.value {
        Value::List(nodes) => {
            nodes.iter().enumerate().map(|(index, node)| found.below(&index.to_string(), node)).collect()
        }
        Value::Nothing | Value::Scalar(_) | Value::Map(_) => vec![found.clone()],
    }
}

/// The number of `h12`.
pub(super) fn host_number(text: &str) -> Option<usize> {
    let digits = text.strip_prefix('h')?;
    let plain = digits.bytes().all(|b| b.is_ascii_digit()) && (digits == "0" || !digits.starts_with('0'));
    if plain { digits.parse().ok() } else { None }
}

/// The group of all hosts that are in no other.
pub(super) const REST: &str = "rest";

const HOSTS_EXPECTED: &str = "hosts such as h3, h0..h9, a zone, 2 or 29%";
