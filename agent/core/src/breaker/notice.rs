//! Notices: events about a breaker, its cluster trips, and the host itself.

use std::time::Duration;

use super::state::StateKind;
use crate::judgement::Judgement;
use crate::policy::Rate;
use crate::reason::Reason;
use crate::recovery::ramp::StepCause;
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transition {
    pub at: MonoTime,
    pub from: StateKind,
    pub to: StateKind,
    pub reason: Reason,
    pub retry_after: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The breaker's state changed.
    Changed(Transition),
    /// The share of its ramp changed.
    Share { share: Rate, why: StepCause },
    /// The breaker is in MetricsOnly, and a condition holds that would have tripped it.
    Exceeded(Reason),
    /// An event of its cluster trip.
    Cluster(ClusterNotice),
}

impl Notice {
    /// Returns the transition, if it opens the breaker.
    pub fn trip(&self) -> Option<&Transition> {
        match self {
            Self::Changed(change) if change.to == StateKind::Open => Some(change),
            _ => None,
        }
    }
}

/// An event of a cluster trip. If it changes how calls are admitted, a [`Notice::Changed`] follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterNotice {
    /// The service entered a cluster trip, possibly from another one. `on_peer_reports` means that none of the host's
    /// own calls had failed.
    Entered { number: u64, from: Option<u64>, how: WayIn, on_peer_reports: bool, judged: Judgement },
    /// The Open phase is over, and claimed probes may be sent.
    HalfOpen { number: u64 },
    /// A probe was claimed and granted on this host.
    Probe { number: u64, probe: u32 },
    /// A probe was granted on a turn that this host has kept. It takes nothing from the cluster's budget.
    ExtraProbe { number: u64 },
    /// A probe of this host came to an end.
    Probed { number: u64, probe: u32, good: bool },
    /// The service left the cluster trip.
    Left { number: u64, reason: Reason },
}

/// How a host entered a cluster trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WayIn {
    /// The host decided by its own judgement, and knows of no earlier host.
    Started,
    /// The host decided by its own judgement, after other hosts.
    Joined,
    /// The host followed enough peers that are in the cluster trip.
    Adopted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostNotice {
    /// The host now hears fewer than half of its peers (`true`), or enough of them again.
    Isolated(bool),
    /// The host's calls now fail where those of its peers succeed (`true`), or no longer do.
    Outlier(bool),
}
