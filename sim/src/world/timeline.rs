//! Tells a run as a timeline: its faults, the first trip after each, protection and recovery.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;
use breaker_agent::core::breaker::state::StateKind;

use crate::describe::{Description, Names, list, percent, time};
use crate::outcome::Moment;
use crate::plan::{Fault, FaultKind, Mode};
use crate::series::Band;

use super::facts::{Facts, WorldEvent};
use super::metrics::{DownService, FULL_SHARE, Milestones};
use super::openings::opened_by;

/// Collects the moments of a run.
pub(super) struct Timeline {
    names: Names,
    /// Faults that differ only in their service are told as one.
    groups: Vec<FaultGroup>,
    moments: Vec<(Duration, String)>,
    /// How many faults had begun at the last trip that was noted.
    faults_at_trip: Option<usize>,
    /// The hosts that have tripped since all breakers were last closed.
    tripped: BTreeSet<usize>,
    ever_tripped: BTreeSet<usize>,
}

struct FaultGroup {
    faults: Range<usize>,
    description: Description,
}

impl Timeline {
    pub(super) fn new(faults: &[Fault], names: Names) -> Self {
        let is_alike = |one: &Fault, other: &Fault| {
            one.what.service().is_some()
                && (one.at, one.lasts) == (other.at, other.lasts)
                && names.fault(&one.what, "") == names.fault(&other.what, "")
        };
        let mut groups: Vec<FaultGroup> = Vec::new();
        for alike in faults.chunk_by(is_alike) {
            let services: Vec<_> = alike.iter().filter_map(|fault| fault.what.service()).collect();
            let first = groups.last().map_or(0, |group| group.faults.end);
            let description = names.fault(&alike[0].what, &list(&services));
            groups.push(FaultGroup { faults: first..first + alike.len(), description });
        }
        let (tripped, ever_tripped) = Default::default();
        Self { names, groups, moments: Vec::new(), faults_at_trip: None, tripped, ever_tripped }
    }

    pub(super) fn names(&self) -> &Names {
        &self.names
    }

    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        match what {
            WorldEvent::Notice { host, path, notice: Notice::Changed(changed), .. } if opened_by(changed).is_some() => {
                let begun = facts.truth.faults().filter(|(_, begun, _)| begun.is_some()).count();
                let is_first = self.faults_at_trip.replace(begun) != Some(begun);
                if is_first || self.tripped.is_empty() {
                    let (host, service) = (self.names.hosts(&[*host]), facts.roster.name(*path));
                    let trip = if is_first { "First trip" } else { "Another trip" };
                    self.note(at, format!("{trip}: {host} opens {service}: {}", changed.reason));
                }
                self.tripped.insert(*host);
                self.ever_tripped.insert(*host);
            }
            WorldEvent::Sweep if !self.tripped.is_empty() && are_all_closed(facts) => {
                let hosts: Vec<_> = std::mem::take(&mut self.tripped).into_iter().collect();
                self.note(at, format!("Breakers are closed again on {}", self.names.hosts(&hosts)));
            }
            _ => {}
        }
    }

    fn note(&mut self, at: Duration, text: String) {
        if self.moments.len() <= MOMENTS_MAX {
            self.moments.push((at, text));
        }
    }

    /// Returns the moments in order of time. If there are too many, the last one says so.
    pub(super) fn moments(&self, facts: &Facts, milestones: &Milestones<'_>) -> Vec<Moment> {
        let mut all = Vec::new();
        for (group, (fault, begun, ended)) in self.spans(facts) {
            all.push((begun, group.description.line()));
            all.extend(ended.filter(|ended| *ended > begun).zip(self.ending(facts, group, &fault.what)));
        }
        all.extend(self.moments.iter().cloned());
        all.extend(self.groups.iter().filter_map(|group| self.protection(facts, group, milestones.outages)));
        let recovered = format!("Recovered: at least {} of the demand is served", percent(FULL_SHARE));
        all.extend(milestones.back.zip(milestones.recovered).map(|(back, took)| (back + took, recovered)));
        all.sort_by_key(|(at, _)| *at);
        if all.len() > MOMENTS_MAX {
            all.truncate(MOMENTS_MAX);
            all[MOMENTS_MAX - 1].1 = "Later events are left out; --trace writes all of them".to_owned();
        }
        all.into_iter().map(|(at, text)| Moment { at_s: at.as_secs_f64(), text }).collect()
    }

    /// Returns the span of each fault, for plots.
    pub(super) fn bands(&self, facts: &Facts, end: Duration) -> Vec<Band> {
        let band = |(group, (_, begun, ended)): (&FaultGroup, Span<'_>)| Band {
            from_s: begun.as_secs_f64(),
            to_s: ended.unwrap_or(end).as_secs_f64(),
            label: group.description.label.clone(),
        };
        self.spans(facts).map(band).collect()
    }

    /// Says in a clause or two how the hosts reacted, and how the service came back.
    pub(super) fn summary(&self, facts: &Facts, milestones: &Milestones<'_>) -> String {
        let tripped: Vec<_> = self.ever_tripped.iter().copied().collect();
        let mut protected = self.groups.iter().filter_map(|group| {
            let (fault, begun, _) = facts.truth.faults().nth(group.faults.start)?;
            let took = time(self.protection(facts, group, milestones.outages)?.0.saturating_sub(begun?));
            Some((matches!(fault.what, FaultKind::ServiceDown { .. }), took))
        });
        let outage = protected.clone().find(|(is_outage, _)| *is_outage).map(|(_, took)| took);
        let cut = protected.find(|(is_outage, _)| !is_outage).map(|(_, took)| took);
        let reaction = match (facts.roster.mode, outage, cut) {
            (Mode::Oracle, ..) => "the oracle decided on every call".to_owned(),
            (Mode::Unguarded, ..) => "no breaker guarded the calls".to_owned(),
            _ if tripped.is_empty() => "no breaker tripped".to_owned(),
            (_, Some(outage), Some(cut)) => {
                format!("callers were protected {outage} into the outage and {cut} into the partition")
            }
            (_, Some(took), None) => format!("callers were protected {took} into the outage"),
            (_, None, Some(took)) => format!("the callers that were cut off were protected {took} into the partition"),
            (_, None, None) => format!("breakers tripped on {}", self.names.hosts(&tripped)),
        };
        let oracle = milestones.oracle_recovered.filter(|took| !took.is_zero() && facts.roster.mode != Mode::Oracle);
        let oracle = oracle.map(|took| format!(" (an oracle needs {})", time(took))).unwrap_or_default();
        match (milestones.back, milestones.recovered) {
            (_, Some(Duration::ZERO)) => format!("{reaction}, and demand was served as soon as the service was back"),
            (_, Some(took)) => format!("{reaction}, and recovery took {}{oracle}", time(took)),
            (Some(_), None) => format!("{reaction}, but the run ended before recovery was complete"),
            (None, None) => reaction,
        }
    }

    fn spans<'a>(&'a self, facts: &'a Facts) -> impl Iterator<Item = (&'a FaultGroup, Span<'a>)> {
        self.groups.iter().filter_map(|group| {
            let (fault, begun, ended) = facts.truth.faults().nth(group.faults.start)?;
            Some((group, (fault, begun?, ended)))
        })
    }

    fn ending(&self, facts: &Facts, group: &FaultGroup, what: &FaultKind) -> Option<String> {
        let label = &group.description.label;
        let spec = what.service().and_then(|service| facts.roster.service(facts.roster.find(service)?));
        Some(match (what, spec.and_then(|spec| Some(spec.warmup?.from / spec.capacity))) {
            (FaultKind::Partition { .. } | FaultKind::OneWay { .. }, _) => format!("{label} heals"),
            (FaultKind::ServiceDown { .. }, Some(share)) => {
                format!("{label} ends: it starts cold, at {} of its capacity", percent(share))
            }
            (FaultKind::Crash { hosts, .. }, _) => format!("Restart of {}", self.names.hosts(hosts)),
            (FaultKind::Leave { .. }, _) => return None,
            _ => format!("{label} ends"),
        })
    }

    /// Returns when all hosts that a fault took a service from rejected their calls to it.
    fn protection(&self, facts: &Facts, group: &FaultGroup, outages: &[DownService]) -> Option<(Duration, String)> {
        let down: Vec<_> = outages.iter().filter(|down| group.faults.contains(&down.fault)).collect();
        let at = down.iter().map(|down| down.protected).collect::<Option<Vec<_>>>()?.into_iter().max()?;
        let services = list(&down.iter().map(|down| facts.roster.name(down.service)).collect::<Vec<_>>());
        let hosts: BTreeSet<_> = down.iter().flat_map(|down| down.hosts.iter().copied()).collect();
        let nearly = if hosts.len() >= 100 { "99 % of " } else { "" };
        let hosts = self.names.hosts(&hosts.into_iter().collect::<Vec<_>>());
        Some((at, format!("All protected: calls to {services} are rejected on {nearly}{hosts}")))
    }
}

/// A fault, when it began and when it ended.
type Span<'a> = (&'a Fault, Duration, Option<Duration>);

fn are_all_closed(facts: &Facts) -> bool {
    let mut breakers = facts.truth.live().flat_map(|host| facts.agents.paths(host));
    breakers.all(|(_, breaker)| !breaker.refuses() && breaker.state != StateKind::Ramping)
}

/// The most moments told.
const MOMENTS_MAX: usize = 30;
