//! What is heard of one service: each peer's rate and newest testimony, and the numbers of its openings.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Channel;
use crate::core::digest::{Phase, Stay, Testimony};
use crate::core::name::HostId;
use crate::core::time::{Moment, MonoTime};

/// What is heard of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceReports {
    spoken: BTreeMap<HostId, PeerReport>,
    /// The numbers of its openings.
    pub numbers: OpeningNumbers,
    /// Whether it is in the queue of those that were quiet, the oldest of which are forgotten.
    pub(super) is_in_line: bool,
}

/// What one peer says of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerReport {
    /// How often it calls, in calls per 1,000 s; 0 if it does not say.
    pub rate: u32,
    told: Option<Box<LatestTestimony>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatestTestimony {
    /// What was told last.
    pub testimony: Testimony,
    pub made: Moment,
    validity: Validity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Validity {
    /// Until it is withdrawn.
    Holds,
    /// Told by alerts alone, which nobody withdraws.
    Alerted,
    /// The peer speaks of the service no more; kept so that what is older and comes late is known to be older.
    Withdrawn,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpeningNumbers {
    /// The highest this host has left.
    pub left: u64,
    /// The highest ever heard.
    pub highest: u64,
    /// The highest that somebody says is closed.
    pub closed: u64,
    /// The one that an operator has closed here by hand, if none was left since.
    pub closed_by_hand: Option<u64>,
    closed_here: Option<MonoTime>,
}

/// What is over here, and says nothing of how a service is now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cutoff {
    /// The highest opening this host has left.
    pub left_number: u64,
    /// How long ago it closed the last one; forever if it closed none.
    pub closed_ago: Duration,
}

impl Cutoff {
    /// Nothing is over.
    pub const NONE: Self = Self { left_number: 0, closed_ago: Duration::MAX };
}

impl ServiceReports {
    /// What all peers say.
    pub fn spoken(&self) -> impl Iterator<Item = (&HostId, &PeerReport)> {
        self.spoken.iter()
    }

    /// What all peers testify, heard or not.
    pub fn testimonies(&self) -> impl Iterator<Item = &LatestTestimony> {
        self.spoken.values().filter_map(PeerReport::testimony)
    }

    /// Whether a testimony of this host is kept, though it may be withdrawn.
    pub(super) fn knows(&self, host: &HostId) -> bool {
        self.spoken.get(host).is_some_and(|spoken| spoken.told.is_some())
    }

    /// Takes in a testimony. Whether it was news.
    pub(super) fn hear(&mut self, host: &HostId, made: Moment, testimony: &Testimony, way: Channel) -> bool {
        let validity = if way == Channel::Alert { Validity::Alerted } else { Validity::Holds };
        let mut told = LatestTestimony { testimony: testimony.clone(), made, validity };
        match self.spoken.get_mut(host).and_then(|spoken| spoken.told.as_mut()) {
            Some(known) if known.order() >= told.order() => {
                if known.order() == told.order() {
                    known.made = known.made.min(made);
                }
                if known.validity == Validity::Alerted {
                    known.validity = told.validity;
                }
                false
            }
            Some(known) => {
                if known.validity == Validity::Holds {
                    told.validity = Validity::Holds;
                }
                **known = told;
                true
            }
            None => {
                self.spoken.entry(host.clone()).or_default().told = Some(Box::new(told));
                true
            }
        }
    }

    /// Returns how many testimonies went.
    pub(super) fn withdraw(&mut self, now: MonoTime, host: &HostId) -> usize {
        if let Some(told) = self.spoken.get_mut(host).and_then(|spoken| spoken.told.as_mut()) {
            told.validity = Validity::Withdrawn;
        }
        self.sweep(now)
    }

    /// Drops what was withdrawn so long ago that nothing older can still come, and what only an alert ever told. Returns
    /// how many testimonies went.
    pub(super) fn sweep(&mut self, now: MonoTime) -> usize {
        let mut gone = 0;
        for spoken in self.spoken.values_mut() {
            let over = |told: &mut Box<LatestTestimony>| match told.validity {
                Validity::Holds => false,
                Validity::Alerted => told.made.age(now) > ALERTED_FOR,
                Validity::Withdrawn => told.made.age(now) > LATE_MAX,
            };
            gone += usize::from(spoken.told.take_if(over).is_some());
        }
        self.clean();
        gone
    }

    pub(super) fn calls_at(&mut self, host: &HostId, rate: u32) {
        match self.spoken.get_mut(host) {
            Some(spoken) => spoken.rate = rate,
            None if rate > 0 => drop(self.spoken.insert(host.clone(), PeerReport { rate, told: None })),
            None => {}
        }
        self.clean();
    }

    /// Returns how many testimonies went.
    pub(super) fn forget(&mut self, host: &HostId) -> usize {
        self.spoken.remove(host).map_or(0, |spoken| usize::from(spoken.told.is_some()))
    }

    /// Whether nobody says anything of it any more.
    pub(super) fn is_quiet(&self) -> bool {
        self.spoken.is_empty()
    }

    fn clean(&mut self) {
        self.spoken.retain(|_, spoken| spoken.rate > 0 || spoken.told.is_some());
    }
}

impl PeerReport {
    /// Its testimony, if it has one that holds.
    pub fn testimony(&self) -> Option<&LatestTestimony> {
        self.told.as_deref().filter(|told| told.validity != Validity::Withdrawn)
    }
}

impl LatestTestimony {
    fn order(&self) -> (u64, u64) {
        (self.testimony.incarnation, self.testimony.digest.sequence)
    }
}

impl OpeningNumbers {
    /// Somebody tells of its stay.
    pub fn told(&mut self, stay: &Stay) {
        self.hear(stay.number);
        if stay.phase == Phase::Closed {
            self.closed = self.closed.max(stay.number);
        }
    }

    /// Somebody is or was in this one.
    pub fn hear(&mut self, number: u64) {
        self.highest = self.highest.max(number);
    }

    /// This host has closed this one.
    pub fn close(&mut self, now: MonoTime, number: u64) {
        self.leave(number);
        self.closed_here = Some(now);
    }

    /// An operator has closed all of them by hand, which says nothing about the service.
    pub fn close_by_hand(&mut self, now: MonoTime) {
        if self.highest > 0 {
            self.close(now, self.highest);
            self.closed_by_hand = Some(self.highest);
        }
    }

    /// What is over by now.
    pub fn cutoff(&self, now: MonoTime) -> Cutoff {
        let closed_ago = self.closed_here.map_or(Cutoff::NONE.closed_ago, |at| now.since(at));
        Cutoff { left_number: self.left, closed_ago }
    }

    /// This host has left this one.
    pub fn leave(&mut self, number: u64) {
        self.hear(number);
        self.left = self.left.max(number);
        self.closed_by_hand = None;
    }
}

/// How much later than made a testimony may still arrive, by a few relays and the repair of the state plane.
const LATE_MAX: Duration = Duration::from_secs(10);

/// For how long an alert is believed that the state plane never confirms: a host in trouble with 200 services needs
/// fifty seconds to write them all.
const ALERTED_FOR: Duration = Duration::from_secs(60);
