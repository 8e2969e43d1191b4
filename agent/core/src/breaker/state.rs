//! The states of a breaker, each with exactly the data that exists in it.

use std::sync::Arc;
use std::time::Duration;

use crate::calls::counts::{Lineage, Tally};
use crate::reason::Operator;
use crate::recovery::ramp::Ramp;
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Calls flow and are counted.
    Closed,
    Open {
        /// When probing may begin (inclusive).
        until: MonoTime,
    },
    HalfOpen {
        /// When it ends without a verdict; `None` until the next probe, if all so far were cancelled.
        deadline: Option<MonoTime>,
        probes_in_flight: u64,
        /// Probes that have outlived their lease. Their callers still wait, but other probes may start.
        overdue: u64,
        /// Probes whose answers were ignored.
        answered: u64,
        /// The child whose failed probes are excused.
        blame: Blame,
        /// Completed probes.
        probes: Tally,
        /// The latency of the fastest successful probe.
        fastest: Option<Duration>,
        pace: Pace,
    },
    /// A cluster trip: all hosts reject calls, and then probe with a shared budget.
    ClusterTrip {
        /// When probing may begin (inclusive); `None` once it has.
        open_until: Option<MonoTime>,
    },
    /// A growing share of the calls is admitted and counted.
    Ramping(Box<Ramp>),
    /// An override: all calls are rejected.
    ForcedOpen(LocalOverride),
    /// An override: calls are allowed and not recorded.
    Disabled(LocalOverride),
    /// An override: calls are allowed and recorded.
    MetricsOnly {
        local_override: LocalOverride,
        /// Whether a notice was already sent that a condition holds.
        is_notified: bool,
    },
}

/// What a failed probe does in HalfOpen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// It reopens the breaker.
    Once,
    /// It starts a pause, because the probes are early ones.
    Early,
    /// Like `Early`, after a probe has failed. The next probe may start at this time.
    Paused(MonoTime),
}

/// The first child through which a probe failed, if any. One failing child must not keep its parent from recovering for
/// the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Blame(Option<u32>);

impl Blame {
    /// Whether to ignore a failed probe with this lineage. Only the first child to fail is excused.
    pub fn excuses(&mut self, lineage: Lineage) -> bool {
        let child = Some(lineage[0]).filter(|child| *child != 0);
        child.is_some() && *self.0.get_or_insert(lineage[0]) == lineage[0]
    }
}

/// The user, reason and expiry of an override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalOverride {
    pub uid: u32,
    pub reason: Option<Arc<str>>,
    /// When it ends; `None` if only another action ends it.
    pub until: Option<MonoTime>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Reject every call.
    ForceOpen(LocalOverride),
    /// Let every call through and record nothing.
    Disable(LocalOverride),
    /// Record and report, never reject.
    MetricsOnly(LocalOverride),
    /// Close now, and then work as usual.
    ForceClose(Option<Operator>),
    /// Like `ForceClose`, and also reset the backoff.
    Reset(Option<Operator>),
    /// The service is being deployed.
    Deploy(LocalOverride),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateKind {
    Closed,
    Open,
    HalfOpen,
    ForcedOpen,
    Disabled,
    MetricsOnly,
    Ramping,
}

impl LocalOverride {
    pub fn operator(&self) -> Operator {
        Operator { uid: self.uid, comment: self.reason.clone() }
    }
}

impl State {
    pub fn kind(&self) -> StateKind {
        match self {
            Self::Closed => StateKind::Closed,
            Self::Open { .. } | Self::ClusterTrip { open_until: Some(_) } => StateKind::Open,
            Self::HalfOpen { .. } | Self::ClusterTrip { open_until: None } => StateKind::HalfOpen,
            Self::Ramping(_) => StateKind::Ramping,
            Self::ForcedOpen(_) => StateKind::ForcedOpen,
            Self::Disabled(_) => StateKind::Disabled,
            Self::MetricsOnly { .. } => StateKind::MetricsOnly,
        }
    }

    pub fn local_override(&self) -> Option<&LocalOverride> {
        match self {
            Self::ForcedOpen(local_override)
            | Self::Disabled(local_override)
            | Self::MetricsOnly { local_override, .. } => Some(local_override),
            Self::Closed | Self::Open { .. } | Self::HalfOpen { .. } | Self::ClusterTrip { .. } | Self::Ramping(_) => {
                None
            }
        }
    }

    /// When rejected calls may be tried again, if known.
    pub fn open_until(&self) -> Option<MonoTime> {
        match self {
            Self::Open { until } => Some(*until),
            Self::ClusterTrip { open_until } => *open_until,
            Self::ForcedOpen(local_override) => local_override.until,
            Self::Closed | Self::HalfOpen { .. } | Self::Ramping(_) => None,
            Self::Disabled(_) | Self::MetricsOnly { .. } => None,
        }
    }
}

impl StateKind {
    /// Whether an operator has forced it open or disabled it. Such a host does not count as a caller in the cluster.
    pub fn is_overridden(self) -> bool {
        matches!(self, Self::ForcedOpen | Self::Disabled)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Open => "open",
            Self::HalfOpen => "half_open",
            Self::ForcedOpen => "forced_open",
            Self::Disabled => "disabled",
            Self::MetricsOnly => "metrics_only",
            Self::Ramping => "ramping",
        }
    }
}
