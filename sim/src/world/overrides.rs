//! The cluster-wide orders that operators have given, and what each of them allows a host to show.
//!
//! Hosts stamp orders with their own clocks. So the end of a timed order, and the sequence of two orders given at almost
//! the same time, are known only up to a margin: twice the skew that agents tolerate, if any clock is skewed.

use std::time::Duration;

use breaker_client::wire::Action;

use super::roster::PathId;
use crate::plan::{FaultKind, Scenario};

pub(crate) struct OverrideRegister {
    all: Vec<ClusterOverride>,
    margin: Duration,
}

/// One attempt to give an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterOverride {
    pub(crate) at: Duration,
    /// Where it was given.
    pub(crate) host: usize,
    pub(crate) path: PathId,
    pub(crate) action: Action,
    pub(crate) lasting: Option<Duration>,
    /// Without a reply, it may or may not have taken effect.
    pub(crate) reply: Option<Reply>,
}

/// An agent's answer to an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// It is recorded, even if some hosts have not confirmed it.
    Accepted,
    /// It must have no effect.
    Refused,
}

impl OverrideRegister {
    pub(crate) fn of(scenario: &Scenario) -> Self {
        let is_skewed = scenario.faults.iter().any(|fault| matches!(fault.what, FaultKind::ClockSkew { .. }));
        Self { all: Vec::new(), margin: if is_skewed { SKEW_TOLERATED * 2 + JITTER } else { JITTER } }
    }

    /// Records an order and returns its number.
    pub(crate) fn add(&mut self, cluster_override: ClusterOverride) -> usize {
        self.all.push(cluster_override);
        self.all.len() - 1
    }

    pub(crate) fn reply(&mut self, number: usize, reply: Reply) {
        if let Some(cluster_override) = self.all.get_mut(number) {
            cluster_override.reply = Some(reply);
        }
    }

    pub(crate) fn get(&self, number: usize) -> Option<&ClusterOverride> {
        self.all.get(number)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The orders on a path that were not refused, with their numbers, oldest first.
    pub(crate) fn on(&self, path: PathId) -> impl Iterator<Item = (usize, &ClusterOverride)> {
        self.all.iter().enumerate().filter(move |(_, cluster_override)| {
            cluster_override.path == path && cluster_override.reply != Some(Reply::Refused)
        })
    }

    /// Whether every host must rank `later` above `earlier`.
    pub(crate) fn supersedes(&self, later: &ClusterOverride, earlier: &ClusterOverride) -> bool {
        later.at > earlier.at + self.margin
    }

    /// Whether an order may still be in force by its duration.
    pub(crate) fn may_last(&self, cluster_override: &ClusterOverride, at: Duration) -> bool {
        cluster_override.action.holds()
            && cluster_override.lasting.is_none_or(|lasting| at <= cluster_override.at + lasting + self.margin)
    }

    /// Whether an order may leave the service without an override or deploy.
    pub(crate) fn may_be_over(&self, cluster_override: &ClusterOverride, at: Duration) -> bool {
        !cluster_override.action.holds()
            || cluster_override.lasting.is_some_and(|lasting| at + self.margin >= cluster_override.at + lasting)
    }
}

/// How far an agent's clock may differ from the median of its peers before it uses the median.
const SKEW_TOLERATED: Duration = Duration::from_secs(2);

/// Covers the time that a request takes, and the rounding of timers.
const JITTER: Duration = Duration::from_millis(500);
