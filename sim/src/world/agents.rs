//! The agents' states, reconstructed from their observers: each breaker's state and cluster trip, whether a host
//! considers itself deaf or sick, and what it has heard.
//!
//! Every state change gets a sequence number. A caller notes the number when it asks. If the number is the same when
//! the answer arrives, the agent decided in that state, whatever the clocks say.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, HostNotice, Notice, Transition};
use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::digest::Phase;
use breaker_agent::core::policy::Rate;

use super::roster::PathId;

#[derive(Default)]
pub(crate) struct AgentStates {
    hosts: BTreeMap<usize, AgentState>,
}

#[derive(Default)]
pub(crate) struct AgentState {
    /// The last incarnation seen.
    pub(crate) incarnation: u64,
    /// Since when it says it is deaf.
    pub(crate) isolated_since: Option<Duration>,
    /// Since when it says it is sick.
    pub(crate) outlier_since: Option<Duration>,
    paths: BTreeMap<PathId, BreakerState>,
}

#[derive(Clone, Debug)]
pub(crate) struct BreakerState {
    /// What the agent does with calls.
    pub(crate) state: StateKind,
    pub(crate) since: Duration,
    /// The number of that change.
    pub(crate) changes: u64,
    /// The host's participation in a cluster trip, if it is in one.
    pub(crate) participation: Option<Participation>,
    /// When Open ends at the latest, as it was said.
    pub(crate) open_until: Duration,
    /// How long Open was said to last.
    pub(crate) open_for: Duration,
    /// The last recorded time at which the breaker was in a local trip.
    pub(crate) last_local_trip: Option<Duration>,
    /// Probes it said it granted.
    pub(crate) claimed: u64,
    /// The share of the calls it lets go while it ramps, and since when.
    pub(crate) share: Option<(Rate, Duration)>,
}

/// A host's participation in a cluster trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Participation {
    pub(crate) number: u64,
    /// How far it has come.
    pub(crate) phase: Phase,
    /// Since when it is in that phase.
    pub(crate) since: Duration,
    /// When it was entered.
    pub(crate) entered: Duration,
    /// Whether the host entered on its peers' reports, without evidence from its own calls.
    pub(crate) on_peer_reports: bool,
}

impl Default for BreakerState {
    fn default() -> Self {
        Self {
            state: StateKind::Closed,
            since: Duration::ZERO,
            changes: 0,
            participation: None,
            open_until: Duration::ZERO,
            open_for: Duration::ZERO,
            last_local_trip: None,
            claimed: 0,
            share: None,
        }
    }
}

impl BreakerState {
    /// Whether the breaker rejects all calls, apart from probes.
    pub(crate) fn rejects(&self) -> bool {
        match self.state {
            StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen => true,
            StateKind::Closed | StateKind::Ramping | StateKind::Disabled | StateKind::MetricsOnly => false,
        }
    }

    /// Returns the number of the cluster trip that the breaker is in.
    pub(crate) fn number(&self) -> Option<u64> {
        self.participation.map(|participation| participation.number)
    }

    /// Whether the breaker is in a local trip, or has been in one since `from`.
    pub(crate) fn tripped_locally_since(&self, from: Duration) -> bool {
        self.is_tripped_locally() || self.last_local_trip.is_some_and(|last| last >= from)
    }

    /// Whether the breaker is in a local trip: Open or HalfOpen outside a cluster trip.
    fn is_tripped_locally(&self) -> bool {
        self.participation.is_none() && matches!(self.state, StateKind::Open | StateKind::HalfOpen)
    }

    fn changed(&mut self, at: Duration, transition: &Transition) {
        if self.is_tripped_locally() {
            self.last_local_trip = Some(at);
        }
        (self.state, self.since) = (transition.to, at);
        self.share = None;
        if matches!(transition.to, StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly) {
            // A host takes no part in a cluster trip during an override.
            self.participation = None;
        }
        self.changes += 1;
        if let (StateKind::Open, Some(for_)) = (transition.to, transition.retry_after) {
            (self.open_until, self.open_for) = (at + for_, for_);
        }
    }

    fn stepped(&mut self, at: Duration, notice: &ClusterNotice) {
        let is_tripped_locally = self.is_tripped_locally();
        match *notice {
            ClusterNotice::Entered { number, from, on_peer_reports, .. } => {
                if is_tripped_locally {
                    self.last_local_trip = Some(at);
                }
                if from.is_some() {
                    self.open_until = at + self.open_for;
                }
                self.participation =
                    Some(Participation { number, phase: Phase::Open, since: at, entered: at, on_peer_reports });
            }
            ClusterNotice::HalfOpen { .. } => {
                if let Some(participation) = &mut self.participation {
                    (participation.phase, participation.since) = (Phase::HalfOpen, at);
                }
            }
            ClusterNotice::Probe { .. } | ClusterNotice::ExtraProbe { .. } => self.claimed += 1,
            ClusterNotice::Left { .. } => self.participation = None,
            ClusterNotice::Probed { .. } => {}
        }
    }
}

impl AgentStates {
    /// Resets a host's state when its agent starts.
    pub(crate) fn begin(&mut self, host: usize) {
        self.hosts.insert(host, AgentState::default());
    }

    pub(crate) fn host(&self, host: usize) -> Option<&AgentState> {
        self.hosts.get(&host)
    }

    pub(crate) fn at(&self, host: usize, path: PathId) -> Option<&BreakerState> {
        self.host(host)?.paths.get(&path)
    }

    /// Returns a breaker's state, or the default if it was never observed.
    pub(crate) fn of(&self, host: usize, path: PathId) -> BreakerState {
        self.at(host, path).cloned().unwrap_or_default()
    }

    pub(crate) fn rejects(&self, host: usize, path: PathId) -> bool {
        self.at(host, path).is_some_and(BreakerState::rejects)
    }

    pub(crate) fn number(&self, host: usize, path: PathId) -> Option<u64> {
        self.at(host, path)?.number()
    }

    /// All breakers of a host that were ever heard of.
    pub(crate) fn paths(&self, host: usize) -> impl Iterator<Item = (PathId, &BreakerState)> {
        self.host(host).into_iter().flat_map(|host| &host.paths).map(|(path, breaker)| (*path, breaker))
    }

    pub(crate) fn seen(&mut self, host: usize, incarnation: u64) {
        self.hosts.entry(host).or_default().incarnation = incarnation;
    }

    pub(crate) fn notice(&mut self, at: Duration, host: usize, path: PathId, notice: &Notice) {
        let breaker = self.hosts.entry(host).or_default().paths.entry(path).or_default();
        match notice {
            Notice::Changed(transition) => breaker.changed(at, transition),
            Notice::Cluster(notice) => breaker.stepped(at, notice),
            Notice::Share { share, .. } => breaker.share = Some((*share, at)),
            Notice::Exceeded(_) => {}
        }
    }

    pub(crate) fn host_notice(&mut self, at: Duration, host: usize, notice: HostNotice) {
        let agent = self.hosts.entry(host).or_default();
        match notice {
            HostNotice::Isolated(isolated) => agent.isolated_since = isolated.then_some(at),
            HostNotice::Outlier(outlier) => agent.outlier_since = outlier.then_some(at),
        }
    }
}
