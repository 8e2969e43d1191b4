//! Measures outages: when one host noticed, when nearly all hosts were rejecting calls, and how many calls failed.
//!
//! A service that a partition hides is down for the hosts that are cut off. The metrics are those of the first
//! `service_down`, or else of the first such partition. Services that go down in the same moment are one outage. The
//! callers are protected once they reject calls to the last of them. A caller counts as rejecting when its agent rejects
//! calls at any level of the path, or limits the service for overdue calls.

use std::time::Duration;

use crate::partition::{MEASURED_MAX, blocks_calls};
use crate::plan::{Fault, FaultKind};

use super::super::facts::{Facts, WorldEvent};
use super::super::roster::{PathId, Roster};
use super::{Part, nearly_all};

/// The outages of a run.
pub(super) struct Outages {
    down: Vec<DownService>,
}

/// A service that goes down for some or all of its callers.
pub(crate) struct DownService {
    pub(crate) fault: usize,
    pub(crate) service: PathId,
    /// The callers that lose it; once they are protected, those that were live then.
    pub(crate) hosts: Vec<usize>,
    /// Whether it belongs to the outage that the metrics are about.
    is_first: bool,
    begun: Option<Duration>,
    /// Whether it has ended and another fault has begun, which would explain any further trip.
    is_past: bool,
    first_trip: Option<Duration>,
    pub(crate) protected: Option<Duration>,
}

impl Outages {
    pub(super) fn new(faults: &[Fault], roster: &Roster) -> Self {
        let of_fault = |(index, fault): (usize, &Fault)| DownService::caused_by(index, &fault.what, roster);
        let is_outage = |(_, fault): &(usize, &Fault)| matches!(fault.what, FaultKind::ServiceDown { .. });
        let (outages, others): (Vec<_>, Vec<_>) = faults.iter().enumerate().partition(is_outage);
        let cuts = others.into_iter().map(of_fault).filter(|down| !down.is_empty()).take(MEASURED_MAX);
        let mut down: Vec<_> = outages.iter().copied().map(of_fault).chain(cuts).flatten().collect();
        let rank = |down: &DownService| {
            let fault = &faults[down.fault];
            (!is_outage(&(down.fault, fault)), fault.at)
        };
        let first = down.iter().map(rank).min();
        down.iter_mut().for_each(|down| down.is_first = Some(rank(down)) == first);
        Self { down }
    }

    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        match what {
            WorldEvent::Fault => {
                for down in self.down.iter_mut().filter(|down| !down.is_settled()) {
                    let Some((_, begun, ended)) = facts.truth.faults().nth(down.fault) else { continue };
                    down.begun = begun;
                    down.is_past = ended.and_then(|ended| facts.truth.next_fault_after(ended)).is_some();
                    down.update_milestones(facts, at);
                }
            }
            WorldEvent::Notice { path, .. } | WorldEvent::Limited { path, .. } => {
                let of_path = facts.roster.covers(*path);
                self.down
                    .iter_mut()
                    .filter(|down| of_path.contains(&down.service))
                    .for_each(|down| down.update_milestones(facts, at));
            }
            WorldEvent::HostChange { .. } => self.down.iter_mut().for_each(|down| down.update_milestones(facts, at)),
            WorldEvent::Host { .. }
            | WorldEvent::Report { .. }
            | WorldEvent::Granted { .. }
            | WorldEvent::Pinged { .. }
            | WorldEvent::Polled { .. }
            | WorldEvent::Replied { .. }
            | WorldEvent::Charged { .. }
            | WorldEvent::Sweep => {}
        }
    }

    pub(super) fn all(&self) -> &[DownService] {
        &self.down
    }

    fn first(&self) -> impl Iterator<Item = &DownService> {
        self.down.iter().filter(|down| down.is_first)
    }

    pub(super) fn first_trip(&self) -> Option<Duration> {
        self.first().filter_map(|down| Some(down.first_trip?.saturating_sub(down.begun?))).min()
    }

    /// Returns the time until nearly all hosts rejected calls to the last of the services.
    pub(super) fn time_to_protection(&self, roster: &Roster) -> Option<Duration> {
        let protected = |down: &DownService| down.protected.filter(|_| roster.is_enforced(down.service));
        let each = self.first().map(|down| Some(protected(down)?.saturating_sub(down.begun?)));
        each.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    pub(super) fn doomed_calls(&self, facts: &Facts, now: Duration) -> Option<f64> {
        let doomed: Vec<usize> = self.first().filter_map(|down| down.doomed(facts, now)).collect();
        (!doomed.is_empty()).then(|| doomed.into_iter().sum::<usize>() as f64)
    }
}

impl DownService {
    /// Returns the services that a fault takes from their callers.
    fn caused_by(fault: usize, what: &FaultKind, roster: &Roster) -> Vec<Self> {
        let of = |service: PathId| {
            let name = roster.name(service);
            let is_down = matches!(what, FaultKind::ServiceDown { service, .. } if service == name);
            let callers = roster.callers(service).keys().copied();
            let hosts: Vec<_> = callers.filter(|host| is_down || blocks_calls(what, *host, name)).collect();
            (is_down || !hosts.is_empty()).then_some(Self {
                fault,
                service,
                hosts,
                is_first: false,
                begun: None,
                is_past: false,
                first_trip: None,
                protected: None,
            })
        };
        match what {
            FaultKind::ServiceDown { service, .. } => roster.find(service).and_then(of).into_iter().collect(),
            FaultKind::Partition { .. } | FaultKind::OneWay { .. } => {
                roster.services().filter_map(|(service, _)| of(service)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn is_settled(&self) -> bool {
        self.is_past || self.protected.is_some() && self.first_trip.is_some()
    }

    fn update_milestones(&mut self, facts: &Facts, at: Duration) {
        let Some(begun) = self.begun.filter(|_| !self.is_settled()) else { return };
        let live: Vec<usize> = self.hosts.iter().copied().filter(|host| facts.truth.is_live(*host)).collect();
        if live.iter().any(|host| facts.has_tripped(*host, self.service)) {
            self.first_trip.get_or_insert(at);
        }
        let of_them = live.iter().filter(|host| facts.is_protected(**host, self.service, begun)).count();
        if self.protected.is_none() && nearly_all(Part { of_them, all: live.len() }) {
            (self.protected, self.hosts) = (Some(at), live);
        }
    }

    /// Counts the failed calls made before nearly all hosts rejected calls or the service came back.
    fn doomed(&self, facts: &Facts, now: Duration) -> Option<usize> {
        let from = self.begun?;
        let ended = facts.truth.faults().nth(self.fault).and_then(|(.., ended)| ended).unwrap_or(now);
        let until = self.protected.unwrap_or(ended);
        let failed = facts.ledger.failed(self.service);
        Some(failed.iter().filter(|call| call.to >= from && call.from <= until).count())
    }
}
