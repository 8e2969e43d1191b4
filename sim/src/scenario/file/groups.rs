//! Groups of hosts and services: the sides of a partition, the two ends of a fault that goes one way.
//!
//! A group is a set as in `hosts` and may also name services. `rest` means all hosts in no other group. Named endpoints
//! are assigned first. Counts and shares are then filled from the remaining hosts: from the front and in group order
//! for a partition, from the back for a one-way fault. If shares add up to all hosts apart from rounding, the last
//! group takes the remainder.
//!
//! **Invariant:** no endpoint is in two groups, no group is empty, and a partition leaves no host out.

use std::collections::BTreeSet;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::Found;
use breaker_agent::config::yaml::tree::Value;

use super::hosts::{Endpoints, Named, items};
use crate::plan::Endpoint;

/// Sides of a partition: at least two.
pub(super) fn partition(
    endpoints: &Endpoints,
    found: &Found<'_>,
    findings: &mut Findings,
) -> Option<Vec<Vec<Endpoint>>> {
    let Value::List(nodes) = &found.node.value else {
        found.refuse(findings, "groups such as [[h0..h4], rest] or [50%, 50%]");
        return None;
    };
    if nodes.len() < 2 {
        found.complain(findings, "a partition needs at least two groups");
        return None;
    }
    let groups = Groups::read(endpoints, items(found), findings)?;
    let filled = groups.fill(Dealt::FromTheStart, findings)?;
    let placed: BTreeSet<_> = filled.iter().flatten().collect();
    let lost = (0..endpoints.hosts()).find(|host| !placed.contains(&Endpoint::Host(*host)));
    if let Some(lost) = lost {
        found.complain(findings, format!("h{lost} is in no group (rest is the group of all others)"));
    }
    lost.is_none().then_some(filled)
}

/// The two ends of a fault that goes one way.
pub(super) fn ends(
    endpoints: &Endpoints,
    ends: &[Found<'_>; 2],
    findings: &mut Findings,
) -> Option<[Vec<Endpoint>; 2]> {
    Groups::read(endpoints, ends.to_vec(), findings)?.fill(Dealt::FromTheEnd, findings)?.try_into().ok()
}

/// The end of the host list from which counts are filled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dealt {
    FromTheStart,
    FromTheEnd,
}

/// Groups as written.
struct Groups<'a> {
    hosts: usize,
    groups: Vec<(Found<'a>, Vec<Named>)>,
}

impl<'a> Groups<'a> {
    fn read(endpoints: &Endpoints, written: Vec<Found<'a>>, findings: &mut Findings) -> Option<Self> {
        let mut groups = Vec::new();
        for group in written {
            let named = items(&group).iter().map(|item| endpoints.named(item, findings)).collect::<Option<Vec<_>>>()?;
            groups.push((group, named));
        }
        Some(Self { hosts: endpoints.hosts(), groups })
    }

    fn fill(&self, dealt: Dealt, findings: &mut Findings) -> Option<Vec<Vec<Endpoint>>> {
        let mut filled = self.named_endpoints(findings)?;
        let taken: BTreeSet<_> = filled.iter().flatten().cloned().collect();
        let mut free: Vec<usize> = (0..self.hosts).filter(|host| !taken.contains(&Endpoint::Host(*host))).collect();
        if dealt == Dealt::FromTheEnd {
            free.reverse();
        }
        let rest = self.deal(free, dealt, &mut filled, findings)?;
        self.give_rest(rest, &mut filled, findings)?;
        if let Some(empty) = filled.iter().position(Vec::is_empty) {
            self.groups[empty].0.complain(findings, "this group is empty");
            return None;
        }
        filled.iter_mut().for_each(|group| group.sort());
        Some(filled)
    }

    fn named_endpoints(&self, findings: &mut Findings) -> Option<Vec<Vec<Endpoint>>> {
        let mut taken = BTreeSet::new();
        let mut filled = Vec::new();
        for (found, named) in &self.groups {
            let endpoints: Vec<_> = named.iter().filter_map(Named::endpoints).flatten().cloned().collect();
            if let Some(again) = endpoints.iter().find(|endpoint| !taken.insert((*endpoint).clone())) {
                let name = match again {
                    Endpoint::Host(host) => format!("h{host}"),
                    Endpoint::Service(name) => name.clone(),
                };
                found.complain(findings, format!("{name} is named twice"));
                return None;
            }
            filled.push(endpoints);
        }
        Some(filled)
    }

    /// Fills the groups given as counts, and returns the remaining hosts.
    fn deal(
        &self,
        free: Vec<usize>,
        dealt: Dealt,
        filled: &mut [Vec<Endpoint>],
        findings: &mut Findings,
    ) -> Option<Vec<usize>> {
        let counts = |named: &[Named]| named.iter().filter_map(Named::count).sum::<usize>();
        let chosen: usize = self.groups.iter().map(|(_, named)| counts(named)).sum();
        let only_counts = self.groups.iter().flat_map(|(_, named)| named).all(Named::is_no_host);
        let rounded_off = free.len().saturating_sub(chosen);
        let is_rounding = only_counts && dealt == Dealt::FromTheStart && rounded_off < self.groups.len();
        let mut free = free.into_iter();
        for (index, (found, named)) in self.groups.iter().enumerate() {
            let last = index + 1 == self.groups.len();
            let wanted = counts(named) + if last && is_rounding { rounded_off } else { 0 };
            let hosts: Vec<_> = free.by_ref().take(wanted).map(Endpoint::Host).collect();
            if hosts.len() < wanted {
                found.complain(findings, format!("of {} hosts, fewer than {wanted} remain for this group", self.hosts));
                return None;
            }
            filled[index].extend(hosts);
        }
        Some(free.collect())
    }

    fn give_rest(&self, rest: Vec<usize>, filled: &mut [Vec<Endpoint>], findings: &mut Findings) -> Option<()> {
        let mut asking = self.groups.iter().enumerate().filter(|(_, (_, named))| named.contains(&Named::Rest));
        if let Some((index, _)) = asking.next() {
            filled[index].extend(rest.into_iter().map(Endpoint::Host));
        }
        if let Some((_, (found, _))) = asking.next() {
            found.complain(findings, "only one group can be rest");
            return None;
        }
        Some(())
    }
}
