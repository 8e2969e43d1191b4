//! This host's participation in one cluster trip, from its entry until the breaker closes. Each cluster trip has a
//! number that all hosts share.
//!
//! Evidence can start a cluster trip, but only time and then probes end it. The breaker is Open until its time is over,
//! and HalfOpen until enough probes of the whole cluster have succeeded; then it ramps. A closed trip is still reported
//! for a while, because peers may need its probe results. A failed probe does not start a new trip.
//!
//! Open ends on all hosts together: a host that enters later waits only for the remaining time.
//!
//! **Invariant:** a [`ClusterTrip`] never changes its number. A host that moves to another trip creates a new one.

use std::time::Duration;

use super::own_probes::OwnProbes;
use crate::breaker::Breaker;
use crate::breaker::notice::WayIn;
use crate::breaker::state::Blame;
use crate::digest::{Participation, Phase};
use crate::judgement::Judgement;
use crate::reason::Reason;
use crate::recovery::probe_order::ProbeOrder;
use crate::recovery::probes::ProbeBudget;
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterTrip {
    pub entering: TripEntry,
    pub order: ProbeOrder,
    pub probes: ProbeBudget,
    pub own: OwnProbes,
    /// The child whose failed probes are excused on this host.
    pub blame: Blame,
    /// When the first host entered it.
    began: MonoTime,
    /// When this host closed the trip, if it has.
    closed: Option<MonoTime>,
}

/// How and why a host enters a cluster trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TripEntry {
    pub number: u64,
    pub how: WayIn,
    /// How many of the judged callers are in it.
    pub hosts: u32,
    pub judged: Judgement,
    /// Whether none of the host's own calls had failed.
    pub on_peer_reports: bool,
    /// How long ago the first peer entered it.
    pub been: Duration,
    /// The other pools whose trip was needed to reach the judgement.
    pub tripped_pools: u32,
}

/// A host's participation in a cluster trip, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterTripView {
    /// The cluster trip, and how long it has been in its phase.
    pub participation: Participation,
    /// Whether none of the host's own calls had failed on entry.
    pub on_peer_reports: bool,
    /// The judgement on entry.
    pub entered_by: Judgement,
    /// How long until its phase ends, if known.
    pub ends_in: Option<Duration>,
}

impl ClusterTrip {
    pub fn enter(now: MonoTime, entering: TripEntry, order: ProbeOrder) -> Self {
        let began = now.before(entering.been);
        Self {
            entering,
            order,
            probes: ProbeBudget::default(),
            own: OwnProbes::default(),
            blame: Blame::default(),
            began,
            closed: None,
        }
    }

    /// The time since the first host entered it.
    pub fn been(&self, now: MonoTime) -> Duration {
        now.since(self.began)
    }

    pub fn number(&self) -> u64 {
        self.entering.number
    }

    pub fn is_closed(&self) -> bool {
        self.closed.is_some()
    }

    /// When this host stops reporting the trip; `None` until it is closed.
    pub fn reported_until(&self) -> Option<MonoTime> {
        self.closed.map(|at| at + REPORTED_FOR)
    }

    /// Returns the participation as it is sent to peers.
    pub fn published(&self, now: MonoTime, breaker: &Breaker) -> Participation {
        let (phase, since) = match (self.closed, breaker.state().open_until()) {
            (Some(closed), _) => (Phase::Closed, closed),
            (None, Some(_)) => (Phase::Open, breaker.since()),
            (None, None) => (Phase::HalfOpen, breaker.since()),
        };
        Participation { number: self.number(), phase, age: now.since(since), probes: self.probes.published() }
    }

    pub fn view(&self, now: MonoTime, breaker: &Breaker) -> ClusterTripView {
        let until = breaker.state().open_until().filter(|_| !self.is_closed());
        ClusterTripView {
            participation: self.published(now, breaker),
            on_peer_reports: self.entering.on_peer_reports,
            entered_by: self.entering.judged,
            ends_in: until.map(|until| until.since(now)),
        }
    }

    pub fn close(&mut self, now: MonoTime) {
        self.closed = Some(now);
    }
}

impl TripEntry {
    pub fn reason(&self) -> Reason {
        let Judgement { failed, calls, failing_hosts, callers, span, .. } = self.judged;
        match self.how {
            _ if self.tripped_pools > 0 => {
                Reason::FleetHastened { failed, calls, pools: self.tripped_pools, is_cluster_trip: true }
            }
            WayIn::Started | WayIn::Joined => {
                // With too few failures, the rate was not the cause: a quorum of hosts had tripped on their own.
                let failed = if failed < self.judged.failed_needed { 0 } else { failed };
                Reason::ClusterOpened { number: self.number, failed, calls, failing_hosts, callers, span }
            }
            WayIn::Adopted => Reason::ClusterAdopted { number: self.number, hosts: self.hosts, callers },
        }
    }
}

/// How long a closed trip is reported: twenty gossip rounds, so that no peer has to repeat its probes.
const REPORTED_FOR: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests;
