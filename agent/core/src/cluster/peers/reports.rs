//! Peer reports on one service: each peer's rate and newest report, and the trip numbers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Channel;
use crate::digest::{Participation, PeerReport, Phase};
use crate::name::HostId;
use crate::time::{Moment, MonoTime};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceReports {
    reports: BTreeMap<HostId, ServiceReport>,
    pub numbers: TripNumbers,
    /// Whether it is in the eviction queue of services without reports.
    pub(super) is_queued: bool,
}

/// One peer's rate and latest report for one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceReport {
    /// The peer's call rate, in calls per 1,000 s; 0 if it publishes none.
    pub rate: u32,
    latest: Option<Box<LatestReport>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatestReport {
    pub peer_report: PeerReport,
    pub made: Moment,
    validity: Validity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Validity {
    /// The report is valid until it is withdrawn.
    Holds,
    /// Received only by alerts, which are never withdrawn.
    Alerted,
    /// A tombstone, kept so that an older report that arrives late is recognised.
    Withdrawn,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TripNumbers {
    /// The number of the highest cluster trip that this host has left.
    pub left: u64,
    /// The highest trip number that this host has seen.
    pub highest: u64,
    /// The number of the highest cluster trip that a peer reports as closed.
    pub closed: u64,
    /// The trip that this host left without probes, by an operator's action or for lack of calls. `None` once it has
    /// left another.
    pub left_unprobed: Option<u64>,
    closed_here: Option<MonoTime>,
}

/// The boundary before which evidence is stale on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cutoff {
    /// The highest cluster trip this host has left.
    pub left_number: u64,
    /// How long ago this host last closed a cluster trip; `Duration::MAX` if it never has.
    pub closed_ago: Duration,
}

impl Cutoff {
    /// Excludes no evidence.
    pub const NONE: Self = Self { left_number: 0, closed_ago: Duration::MAX };
}

impl ServiceReports {
    /// Returns each peer's report.
    pub fn reports(&self) -> impl Iterator<Item = (&HostId, &ServiceReport)> {
        self.reports.iter()
    }

    /// Returns all reports that are not withdrawn, including those of silent peers.
    pub fn peer_reports(&self) -> impl Iterator<Item = &LatestReport> {
        self.reports.values().filter_map(ServiceReport::peer_report)
    }

    /// Whether a report of this host is kept, though it may be withdrawn.
    pub(super) fn knows(&self, host: &HostId) -> bool {
        self.reports.get(host).is_some_and(|report| report.latest.is_some())
    }

    /// Stores a report. Returns whether it was new.
    pub(super) fn receive(&mut self, host: &HostId, made: Moment, peer_report: &PeerReport, way: Channel) -> bool {
        let validity = if way == Channel::Alert { Validity::Alerted } else { Validity::Holds };
        let mut latest = LatestReport { peer_report: peer_report.clone(), made, validity };
        match self.reports.get_mut(host).and_then(|report| report.latest.as_mut()) {
            Some(known) if known.order() >= latest.order() => {
                if known.order() == latest.order() {
                    known.made = known.made.min(made);
                }
                if known.validity == Validity::Alerted {
                    known.validity = latest.validity;
                }
                false
            }
            Some(known) => {
                if known.validity == Validity::Holds {
                    latest.validity = Validity::Holds;
                }
                **known = latest;
                true
            }
            None => {
                self.reports.entry(host.clone()).or_default().latest = Some(Box::new(latest));
                true
            }
        }
    }

    /// Returns how many reports were removed.
    pub(super) fn withdraw(&mut self, now: MonoTime, host: &HostId) -> usize {
        if let Some(latest) = self.reports.get_mut(host).and_then(|report| report.latest.as_mut()) {
            latest.validity = Validity::Withdrawn;
        }
        self.sweep(now)
    }

    /// Drops expired tombstones and unconfirmed alerts. Returns how many reports were removed.
    pub(super) fn sweep(&mut self, now: MonoTime) -> usize {
        let mut gone = 0;
        for report in self.reports.values_mut() {
            let over = |latest: &mut Box<LatestReport>| match latest.validity {
                Validity::Holds => false,
                Validity::Alerted => latest.made.age(now) > ALERTED_FOR,
                Validity::Withdrawn => latest.made.age(now) > LATE_MAX,
            };
            gone += usize::from(report.latest.take_if(over).is_some());
        }
        self.clean();
        gone
    }

    pub(super) fn calls_at(&mut self, host: &HostId, rate: u32) {
        match self.reports.get_mut(host) {
            Some(report) => report.rate = rate,
            None if rate > 0 => drop(self.reports.insert(host.clone(), ServiceReport { rate, latest: None })),
            None => {}
        }
        self.clean();
    }

    /// Returns how many reports were removed.
    pub(super) fn forget(&mut self, host: &HostId) -> usize {
        self.reports.remove(host).map_or(0, |report| usize::from(report.latest.is_some()))
    }

    /// Whether no peer reports on it any more.
    pub(super) fn is_quiet(&self) -> bool {
        self.reports.is_empty()
    }

    fn clean(&mut self) {
        self.reports.retain(|_, report| report.rate > 0 || report.latest.is_some());
    }
}

impl ServiceReport {
    /// Its report, unless withdrawn.
    pub fn peer_report(&self) -> Option<&LatestReport> {
        self.latest.as_deref().filter(|latest| latest.validity != Validity::Withdrawn)
    }
}

impl LatestReport {
    fn order(&self) -> (u64, u64) {
        (self.peer_report.incarnation, self.peer_report.digest.sequence)
    }
}

impl TripNumbers {
    /// Records a peer's participation in a cluster trip.
    pub fn record_participation(&mut self, participation: &Participation) {
        self.receive(participation.number);
        if participation.phase == Phase::Closed {
            self.closed = self.closed.max(participation.number);
        }
    }

    /// Records that a cluster trip with this number exists.
    pub fn receive(&mut self, number: u64) {
        self.highest = self.highest.max(number);
    }

    /// Records that this host closed a cluster trip.
    pub fn close(&mut self, now: MonoTime, number: u64) {
        self.leave(number);
        self.closed_here = Some(now);
    }

    /// Records that an operator closed all known cluster trips. That is no evidence of recovery.
    pub fn close_by_hand(&mut self, now: MonoTime) {
        if self.highest > 0 {
            self.close(now, self.highest);
            self.left_unprobed = Some(self.highest);
        }
    }

    /// Records that this host left a cluster trip for lack of calls.
    pub fn leave_unused(&mut self, number: u64) {
        self.leave(number);
        self.left_unprobed = Some(number);
    }

    pub fn cutoff(&self, now: MonoTime) -> Cutoff {
        let closed_ago = self.closed_here.map_or(Cutoff::NONE.closed_ago, |at| now.since(at));
        Cutoff { left_number: self.left, closed_ago }
    }

    /// Records that this host left a cluster trip.
    pub fn leave(&mut self, number: u64) {
        self.receive(number);
        self.left = self.left.max(number);
        self.left_unprobed = None;
    }
}

/// The longest delay of a report, through a few relays and the repair of the state plane.
const LATE_MAX: Duration = Duration::from_secs(10);

/// How long an alert counts unless the state plane confirms it. A host with 200 failing services needs fifty seconds to
/// publish them all.
const ALERTED_FOR: Duration = Duration::from_secs(60);
