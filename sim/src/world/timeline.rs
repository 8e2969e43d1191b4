//! Builds a run's timeline: its faults, the first trip after each, protection and recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;
use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::reason::Reason;

use crate::describe::{Description, Names, list, percent, time};
use crate::outcome::Moment;
use crate::plan::application::Application;
use crate::plan::{Fault, FaultKind, Mode};
use crate::series::Band;

use super::facts::{Facts, WorldEvent};
use super::metrics::{DownService, FULL_SHARE, Milestones};
use super::roster::PathId;
use super::trips::opened_by;

/// Collects the moments of a run.
pub(super) struct Timeline {
    names: Names,
    /// Faults that differ only in their service are told as one.
    groups: Vec<FaultGroup>,
    moments: Vec<(Duration, String)>,
    /// How many faults had begun at the last trip that was noted.
    faults_at_trip: Option<usize>,
    /// The hosts that have rejected calls since all breakers were last closed.
    opened: BTreeSet<usize>,
    ever_tripped: BTreeSet<usize>,
    /// The paths that were limited without a trip.
    limited: BTreeSet<PathId>,
    /// The applications that ran out of workers, in that order.
    exhausted: Vec<String>,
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
            let (fault, mut description) = (&alike[0], names.fault(&alike[0].what, &list(&services)));
            let is_earlier_cut = |other: &Fault| other.what.is_partition() && other.is_active(fault.at);
            if fault.what.is_partition() && faults[..first].iter().any(is_earlier_cut) {
                description.detail = format!("apart from what is already cut, {}", description.detail);
            }
            groups.push(FaultGroup { faults: first..first + alike.len(), description });
        }
        let (opened, ever_tripped, limited, exhausted) = Default::default();
        Self { names, groups, moments: Vec::new(), faults_at_trip: None, opened, ever_tripped, limited, exhausted }
    }

    pub(super) fn names(&self) -> &Names {
        &self.names
    }

    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        match what {
            WorldEvent::Notice { host, path, notice: Notice::Changed(changed), .. } => {
                if opened_by(changed).is_some() {
                    let begun = facts.truth.faults().filter(|(_, begun, _)| begun.is_some()).count();
                    let is_first = self.faults_at_trip.replace(begun) != Some(begun);
                    if is_first || self.opened.is_empty() {
                        let (host, service) = (self.names.hosts(&[*host]), facts.roster.name(*path));
                        let trip = if is_first && self.opened.is_empty() { "First trip" } else { "Another trip" };
                        self.note(at, format!("{trip}: {host} opens {service}: {}", changed.reason));
                    }
                    self.ever_tripped.insert(*host);
                }
                self.opened.extend(facts.agents.rejects(*host, *path).then_some(*host));
                if matches!(changed.reason, Reason::Overloaded(_)) {
                    self.limit(facts, at, (*host, *path), &changed.reason.to_string());
                }
            }
            WorldEvent::Limited { host, path, reason } => self.limit(facts, at, (*host, *path), reason),
            WorldEvent::Sweep if !self.opened.is_empty() && are_all_closed(facts) => {
                let live = std::mem::take(&mut self.opened).into_iter().filter(|host| facts.truth.is_live(*host));
                let hosts: Vec<_> = live.collect();
                if hosts.is_empty() {
                    return;
                }
                self.note(at, format!("Breakers are closed again on {}", self.names.hosts(&hosts)));
            }
            _ => {}
        }
    }

    fn limit(&mut self, facts: &Facts, at: Duration, (host, path): (usize, PathId), reason: &str) {
        if self.limited.len() < LIMITS_MAX && self.limited.insert(path) {
            let (host, service) = (self.names.hosts(&[host]), facts.roster.name(path));
            let limits = if facts.roster.policy(path).enforce.ppm() > 0 { "limits" } else { "would limit" };
            self.note(at, format!("First limit: {host} {limits} calls to {service}: {reason}"));
        }
    }

    pub(super) fn pool_exhausted(&mut self, at: Duration, host: usize, application: &Application) {
        let name = &application.name;
        if !self.exhausted.contains(name) {
            self.exhausted.push(name.clone());
            self.note(at, format!("Pool exhausted: {name} has no free worker on {}", self.names.hosts(&[host])));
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
            all.extend(ended.filter(|ended| *ended > begun).zip(self.ending(facts, group, fault)));
        }
        all.extend(self.moments.iter().cloned());
        all.extend(self.groups.iter().flat_map(|group| self.protection(facts, group, milestones.outages)));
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
        // Only the first fault of each kind is told, as in the metrics.
        let protected = |is_outage: bool, noun: &str| {
            let mut losses = self.spans(facts).filter(|(group, (fault, ..))| {
                fault.what.is_partition() != is_outage && group.losses(milestones.outages).next().is_some()
            });
            let (group, (_, begun, _)) = losses.next()?;
            let all = group.losses(milestones.outages).map(|down| down.protected).collect::<Option<Vec<_>>>()?;
            let first = if losses.next().is_some() { "first " } else { "" };
            Some(format!("{} into the {first}{noun}", time(all.into_iter().max()?.saturating_sub(begun))))
        };
        let is_enforced = milestones.outages.iter().all(|down| facts.roster.is_enforced(down.service));
        let were = if is_enforced { "were" } else { "would, with full enforcement, have been" };
        let reaction = match (facts.roster.mode, protected(true, "outage"), protected(false, "partition")) {
            (Mode::Oracle, ..) => "the oracle decided on every call".to_owned(),
            (Mode::Unguarded, ..) => "no breaker guarded the calls".to_owned(),
            (mode, ..) if !mode.has_agents() => format!("each host decided by the rule {}", mode.as_str()),
            (_, Some(outage), None) if !self.limited.is_empty() => format!("callers {were} protected {outage}"),
            _ if tripped.is_empty() && facts.ledger.total(|bin| bin.rejected) > 0.0 => {
                "no breaker tripped by itself, but commands or limits rejected calls".to_owned()
            }
            _ if tripped.is_empty() => "no breaker tripped".to_owned(),
            (_, Some(outage), Some(cut)) => format!("callers {were} protected {outage} and {cut}"),
            (_, Some(outage), None) => format!("callers {were} protected {outage}"),
            (_, None, Some(cut)) => format!("the callers that were cut off {were} protected {cut}"),
            (_, None, None) => format!("breakers tripped on {}", self.names.hosts(&tripped)),
        };
        let reaction = match self.exhausted.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            [] => reaction,
            names => format!("{reaction}; {} ran out of workers", list(names)),
        };
        let last = if self.groups.len() > 1 { "the last fault of a service" } else { "the fault" };
        let oracle = milestones.oracle_recovered.filter(|took| !took.is_zero() && facts.roster.mode != Mode::Oracle);
        let oracle = oracle.map(|took| format!(" (an oracle needs {})", time(took))).unwrap_or_default();
        match (milestones.back, milestones.recovered) {
            (_, Some(took)) if milestones.has_relapsed => {
                format!("{reaction}, but the first recovery, {} after {last}, did not last", time(took))
            }
            (_, Some(Duration::ZERO)) => format!("{reaction}, and demand was served as soon as {last} ended"),
            (_, Some(took)) => format!("{reaction}, and recovery took {} after {last}{oracle}", time(took)),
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

    fn ending(&self, facts: &Facts, group: &FaultGroup, fault: &Fault) -> Option<String> {
        let (label, what) = (&group.description.label, &fault.what);
        let spec = what.service().and_then(|service| facts.roster.service(facts.roster.find(service)?));
        Some(match (what, spec.and_then(|spec| Some(spec.warmup?.from / spec.capacity))) {
            _ if what.is_partition() => format!("{label} from {} heals", time(fault.at)),
            (FaultKind::ServiceDown { .. }, Some(share)) => {
                format!("{label} ends: it starts cold, at {} of its capacity", percent(share))
            }
            (FaultKind::Crash { hosts, .. }, _) => format!("Restart of {}", self.names.hosts(hosts)),
            (FaultKind::Leave { .. }, _) => return None,
            _ => format!("{label} ends"),
        })
    }

    /// Returns when the hosts that a fault took services from rejected their calls, for each such set of hosts.
    fn protection(&self, facts: &Facts, group: &FaultGroup, outages: &[DownService]) -> Vec<(Duration, String)> {
        let mut by_hosts: BTreeMap<&[usize], Vec<&DownService>> = BTreeMap::new();
        group.losses(outages).for_each(|down| by_hosts.entry(&down.hosts).or_default().push(down));
        let moment = |(hosts, down): (&[usize], Vec<&DownService>)| {
            let at = down.iter().map(|down| down.protected).collect::<Option<Vec<_>>>()?.into_iter().max()?;
            let is_enforced = down.iter().all(|down| facts.roster.is_enforced(down.service));
            let (label, are) = if is_enforced {
                ("All protected", "are")
            } else {
                ("All tripped", "would, with full enforcement, be")
            };
            let services = list(&down.iter().map(|down| facts.roster.name(down.service)).collect::<Vec<_>>());
            let nearly = if hosts.len() >= 100 { "99 % of " } else { "" };
            Some((at, format!("{label}: calls to {services} {are} rejected on {nearly}{}", self.names.hosts(hosts))))
        };
        by_hosts.into_iter().filter_map(moment).collect()
    }
}

impl FaultGroup {
    /// Returns the services that these faults take from callers.
    fn losses<'a>(&'a self, outages: &'a [DownService]) -> impl Iterator<Item = &'a DownService> {
        outages.iter().filter(|down| self.faults.contains(&down.fault))
    }
}

/// A fault, when it began and when it ended.
type Span<'a> = (&'a Fault, Duration, Option<Duration>);

fn are_all_closed(facts: &Facts) -> bool {
    let mut breakers = facts.truth.live().flat_map(|host| facts.agents.paths(host));
    breakers.all(|(_, breaker)| !breaker.rejects() && breaker.state != StateKind::Ramping)
}

/// The most services whose first limit is told.
const LIMITS_MAX: usize = 3;

/// The most moments told.
const MOMENTS_MAX: usize = 30;

#[cfg(test)]
mod tests {
    use super::super::tests::{Fixture, fault, run};
    use super::super::{FaultEdge, HostChange};
    use super::*;
    use crate::plan::{Cuts, Down, Endpoint};

    fn told(fixture: &Fixture) -> Vec<String> {
        fixture.finish().timeline.into_iter().map(|moment| moment.text).collect()
    }

    #[test]
    fn protection_names_the_live_hosts_that_lost_each_service() {
        let second = vec![Endpoint::Host(1), Endpoint::Host(2), Endpoint::Service("b".to_owned())];
        let cut = FaultKind::Partition { groups: vec![vec![Endpoint::Host(0)], second], cuts: Cuts::All };
        let fixture = Fixture::of(&run(3, &["a", "b"], vec![fault(1, 9, cut)]));
        fixture.lives(2, HostChange::Crashed).until(1_000).fault(0, FaultEdge::Begins);
        fixture.until(2_000).changes(0, "b", StateKind::Open).until(3_000).changes(1, "a", StateKind::Open);
        let expected = ["All protected: calls to b are rejected on h0", "All protected: calls to a are rejected on h1"];
        assert_eq!(told(&fixture)[1..], expected);
    }

    #[test]
    fn a_later_outage_does_not_protect_from_an_earlier_one() {
        let down = || FaultKind::ServiceDown { service: "a".to_owned(), mode: Down::Refuse };
        let fixture = Fixture::of(&run(1, &["a"], vec![fault(1, 2, down()), fault(10, 20, down())]));
        fixture.until(1_000).fault(0, FaultEdge::Begins).until(2_000).fault(0, FaultEdge::Ends);
        fixture.until(10_000).fault(1, FaultEdge::Begins).until(11_000).changes(0, "a", StateKind::Open);
        assert_eq!(fixture.metric("first_trip_ms"), None);
        assert_eq!(told(&fixture).iter().filter(|text| text.starts_with("All protected")).count(), 1);
    }

    #[test]
    fn time_without_demand_is_no_recovery() {
        let down = FaultKind::ServiceDown { service: "a".to_owned(), mode: Down::Refuse };
        let fixture = Fixture::of(&run(1, &["a"], vec![fault(1, 2, down)]));
        fixture.until(1_000).fault(0, FaultEdge::Begins).until(2_000).fault(0, FaultEdge::Ends);
        fixture.until(10_000).rejects(0, "a").until(30_000);
        assert_eq!(fixture.metric("recovered_ms"), None);
        assert_eq!(fixture.finish().warnings[0], "demand was not fully served again after the last fault");
    }

    #[test]
    fn faults_that_differ_only_in_their_service_are_told_once() {
        let down =
            |service: &str| fault(1, 2, FaultKind::ServiceDown { service: service.to_owned(), mode: Down::Hang });
        let fixture = Fixture::of(&run(1, &["a", "b"], vec![down("a"), down("b")]));
        fixture.until(1_000).fault(0, FaultEdge::Begins).fault(1, FaultEdge::Begins);
        assert_eq!(told(&fixture), ["Outage of a and b: calls hang"]);
    }
}
