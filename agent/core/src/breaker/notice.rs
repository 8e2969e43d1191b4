//! Notices: events about a breaker, its openings, and the host itself.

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
    /// Its state changed.
    Changed(Transition),
    /// The share of its ramp changed.
    Share { share: Rate, why: StepCause },
    /// It only measures, and a condition was crossed that would have tripped it.
    Exceeded(Reason),
    /// An event of its opening.
    Cluster(ClusterNotice),
}

impl Notice {
    /// The transition, if the breaker opens by it.
    pub fn trip(&self) -> Option<&Transition> {
        match self {
            Self::Changed(change) if change.to == StateKind::Open => Some(change),
            _ => None,
        }
    }
}

/// An event of an opening. If it changes how calls are admitted, a [`Notice::Changed`] follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterNotice {
    /// The service entered an opening, possibly from another. `on_hearsay` means that none of the host's own calls had
    /// failed.
    Entered { number: u64, from: Option<u64>, how: WayIn, on_peer_reports: bool, judged: Judgement },
    /// Its time in Open is over: claimed probes may go.
    HalfOpen { number: u64 },
    /// A probe was claimed and granted on this host.
    Probe { number: u64, probe: u32 },
    /// A probe was granted on a turn that this host has kept. It takes nothing from the cluster's budget.
    ExtraProbe { number: u64 },
    /// A probe of this host came to an end.
    Probed { number: u64, probe: u32, good: bool },
    /// It left the opening.
    Left { number: u64, reason: Reason },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WayIn {
    /// The host decided by its own judgement, and knows of no earlier host.
    Started,
    /// The host decided by its own judgement, after other hosts.
    Joined,
    /// The host followed enough peers that are in the opening.
    Adopted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostNotice {
    /// It hears fewer than half of the others, or enough again.
    Isolated(bool),
    /// It fails where others do not, or does no longer.
    Outlier(bool),
}
