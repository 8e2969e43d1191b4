//! Measures each side of a partition, from the cut until the next fault that begins once it has healed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::describe::Names;
use crate::outcome::{PartitionOutcome, SideOutcome};
use crate::partition::{self, MEASURED_MAX, SIDES_MAX};
use crate::plan::{Fault, FaultKind};
use crate::series::BIN;

use super::super::facts::{CallEvent, Facts, WorldEvent};
use super::super::ledger::bin_of;
use super::super::roster::{PathId, Roster};
use super::agreement::{agree, trip_state};
use super::recovery::{SECOND, Want, bins_long, first_full, unsettled_bins, whole_bins};

/// The measured partitions of a run.
pub(super) struct Partitions(Vec<Partition>);

struct Partition {
    fault: usize,
    begun: Option<Duration>,
    healed: Option<Duration>,
    /// When a later fault ended the measurement.
    until: Option<Duration>,
    side_of: BTreeMap<usize, usize>,
    sides: Vec<Side>,
    /// Whether all hosts agreed at the end of the last bin.
    is_agreed: bool,
}

#[derive(Default)]
struct Side {
    hosts: Vec<usize>,
    first_trip: Option<Duration>,
    failed: u64,
    rejected: u64,
    needless: f64,
    /// When one of its breakers last changed between closed, a local trip and a cluster trip.
    changed: Duration,
    /// That time, as of when all hosts came to agree.
    agreed: Duration,
    /// Its demand in each bin since the heal.
    wants: Vec<Want>,
    loads: BTreeMap<PathId, Load>,
    peak_load: Option<f64>,
}

/// A side's calls to one service in the last second.
#[derive(Default)]
struct Load {
    in_this_bin: f64,
    /// The calls and the capacity of each finished bin.
    bins: VecDeque<(f64, f64)>,
}

impl Partitions {
    pub(super) fn new(faults: &[Fault], roster: &Roster) -> Self {
        let of = |(index, fault): (usize, &Fault)| Partition::new(index, &fault.what, roster.hosts());
        Self(faults.iter().enumerate().filter_map(of).take(MEASURED_MAX).collect())
    }

    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        for partition in self.0.iter_mut().filter(|partition| partition.until.is_none()) {
            partition.see(facts, at, what);
        }
    }

    pub(super) fn see_call(&mut self, host: usize, what: CallEvent) {
        for partition in self.0.iter_mut().filter(|partition| partition.begun.is_some() && partition.until.is_none()) {
            if let Some(side) = partition.side_of.get(&host) {
                partition.sides[*side].see_call(partition.healed, what);
            }
        }
    }

    pub(super) fn outcomes(&self, facts: &Facts, names: &Names, end: Duration) -> Vec<PartitionOutcome> {
        self.0.iter().filter_map(|partition| partition.outcome(facts, names, end)).collect()
    }
}

impl Partition {
    fn new(fault: usize, what: &FaultKind, hosts: usize) -> Option<Self> {
        let mut groups = Some(partition::sides(what, hosts)).filter(|groups| !groups.is_empty())?;
        if groups.len() > SIDES_MAX {
            let mut rest = groups.split_off(SIDES_MAX - 1).concat();
            rest.sort_unstable();
            groups.push(rest);
        }
        let members = groups.iter().enumerate().flat_map(|(side, hosts)| hosts.iter().map(move |host| (*host, side)));
        let side_of = members.collect();
        let sides = groups.into_iter().map(|hosts| Side { hosts, ..Side::default() }).collect();
        Some(Self { fault, begun: None, healed: None, until: None, side_of, sides, is_agreed: false })
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        match what {
            WorldEvent::Fault => self.follow_faults(facts, at),
            WorldEvent::Notice { host, path, before, .. } if self.begun.is_some() => {
                let Some(side) = self.side_of.get(host).map(|side| &mut self.sides[*side]) else { return };
                let breaker = facts.agents.of(*host, *path);
                if trip_state(before) != trip_state(&breaker) {
                    side.changed = at;
                }
                // A call that the partition has swallowed may time out after the heal.
                let is_caused = self.healed.is_none_or(|healed| at <= healed + facts.roster.timeout(*path));
                if breaker.rejects() && is_caused {
                    side.first_trip.get_or_insert(at);
                }
            }
            WorldEvent::Sweep if self.healed.is_some() => self.end_bin(facts, at),
            _ => {}
        }
    }

    fn follow_faults(&mut self, facts: &Facts, at: Duration) {
        let Some((_, begun, healed)) = facts.truth.faults().nth(self.fault) else { return };
        if begun != self.begun {
            let rejects = |host: &usize| facts.agents.paths(*host).any(|(_, breaker)| breaker.rejects());
            for side in &mut self.sides {
                side.first_trip = side.hosts.iter().any(rejects).then_some(at);
            }
        }
        (self.begun, self.healed) = (begun, healed);
        self.until = healed.and_then(|healed| facts.truth.next_fault_after(healed));
    }

    fn end_bin(&mut self, facts: &Facts, at: Duration) {
        let was_agreed = std::mem::replace(&mut self.is_agreed, facts.roster.paths().all(|path| agree(facts, path)));
        for side in &mut self.sides {
            if self.is_agreed && !was_agreed {
                side.agreed = side.changed;
            }
            side.end_bin(facts, at);
        }
    }

    fn outcome(&self, facts: &Facts, names: &Names, end: Duration) -> Option<PartitionOutcome> {
        let (begun, (fault, ..)) = (self.begun?, facts.truth.faults().nth(self.fault)?);
        let ms = |time: Duration| time.as_secs_f64() * 1_000.0;
        let unsettled = unsettled_bins(&facts.roster, facts.roster.services().map(|(service, _)| service));
        let settled = bin_of(self.until.unwrap_or(end)).saturating_sub(unsettled);
        let of_side = |side: &Side| {
            let is_cut =
                |service: &&str| side.hosts.iter().any(|host| partition::blocks_calls(&fault.what, *host, service));
            let services = facts.roster.services().map(|(service, _)| facts.roster.name(service));
            let (cut, reached): (Vec<_>, Vec<_>) = services.partition(is_cut);
            SideOutcome {
                name: names.short(&side.hosts),
                hosts: side.hosts.clone(),
                reaches: reached.into_iter().map(str::to_owned).collect(),
                cut_from: cut.into_iter().map(str::to_owned).collect(),
                has_callers: side.hosts.iter().any(|host| facts.roster.lines(*host).next().is_some()),
                first_trip_ms: side.first_trip.map(|trip| ms(trip - begun)),
                failed_calls: side.failed,
                rejected_calls: side.rejected,
                needless_rejections: side.needless.round() as u64,
                agreed_ms: self.healed.filter(|_| self.is_agreed).map(|healed| ms(side.agreed.saturating_sub(healed))),
                recovered_ms: self
                    .healed
                    .and_then(|healed| side.recovered(settled.saturating_sub(whole_bins(healed))))
                    .map(ms),
                peak_load: side.peak_load,
            }
        };
        Some(PartitionOutcome {
            at_s: begun.as_secs_f64(),
            healed_s: self.healed.map(|healed| healed.as_secs_f64()),
            overlaps: facts.truth.faults().enumerate().any(|(index, (other, ..))| {
                index != self.fault
                    && other.what.is_partition()
                    && (other.is_active(fault.at) || fault.is_active(other.at))
            }),
            until_s: self.until.unwrap_or(end).as_secs_f64(),
            sides: self.sides.iter().map(of_side).collect(),
        })
    }
}

impl Side {
    fn see_call(&mut self, healed: Option<Duration>, what: CallEvent) {
        match what {
            CallEvent::Failed => self.failed += 1,
            CallEvent::Rejected { needless } => {
                self.rejected += 1;
                self.needless += needless;
            }
            CallEvent::Sent { service } if healed.is_some() => {
                self.loads.entry(service).or_default().in_this_bin += 1.0;
            }
            CallEvent::Sent { .. } => {}
            CallEvent::Closed { came, is_served } => {
                let Some(bin) = healed.and_then(|healed| bin_of(came).checked_sub(whole_bins(healed))) else { return };
                self.wants.resize(self.wants.len().max(bin + 1), Want::default());
                self.wants[bin].demand += 1.0;
                self.wants[bin].served += f64::from(is_served);
            }
        }
    }

    fn end_bin(&mut self, facts: &Facts, at: Duration) {
        for (service, load) in &mut self.loads {
            let bin = facts.ledger.bins(*service).get(bin_of(at).saturating_sub(1));
            let capacity = bin.map_or(0.0, |bin| bin.capacity * BIN.as_secs_f64());
            load.bins.push_back((std::mem::take(&mut load.in_this_bin), capacity));
            if load.bins.len() < SECOND {
                continue;
            }
            if load.bins.iter().all(|(_, capacity)| *capacity > 0.0) {
                let (calls, capacity) = load.bins.iter().fold((0.0, 0.0), |sum, bin| (sum.0 + bin.0, sum.1 + bin.1));
                self.peak_load = Some(self.peak_load.unwrap_or_default().max(calls / capacity));
            }
            load.bins.pop_front();
        }
    }

    /// Returns the time from the heal until its demand is served, within the first `bins`.
    fn recovered(&self, bins: usize) -> Option<Duration> {
        let mut wants = self.wants.clone();
        wants.resize(bins, Want::default());
        first_full(&wants).map(bins_long).filter(|_| !self.wants.is_empty())
    }
}

#[cfg(test)]
mod tests;
