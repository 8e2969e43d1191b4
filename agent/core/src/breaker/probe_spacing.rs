//! Keeps failed probes to a third of a host's calls that cannot wait.
//!
//! Early and cluster-wide probes are due on a timer. A host that calls less often would send every call as a probe, so
//! that no fallback ever ran. Each failed probe is therefore followed by two rejections. A busy host has made those
//! long before its next probe is due.

use std::time::Duration;

use super::Breaker;
use super::state::{Pace, State};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeSpacing {
    /// The rejections that are still due if the latest probes fail.
    owed: u32,
    /// When one of them failed.
    failed_at: Option<MonoTime>,
}

impl ProbeSpacing {
    pub fn began(&mut self) {
        let earlier = if self.failed_at.take().is_some() { 0 } else { self.owed };
        self.owed = earlier.saturating_add(REJECTIONS_PER_PROBE);
    }

    pub fn rejected(&mut self, calls: u32) {
        self.owed = self.owed.saturating_sub(calls);
    }

    /// Records a probe that has ended without a verdict, or whose failure is excused.
    pub fn withdrawn(&mut self) {
        self.rejected(REJECTIONS_PER_PROBE);
    }

    pub fn failed(&mut self, now: MonoTime) {
        self.failed_at = Some(now);
    }
}

impl Breaker {
    /// Whether a call that cannot wait is rejected although a probe may be due. That never outlasts `recovery_timeout`.
    #[inline]
    pub fn spaces_probes(&self, now: MonoTime) -> bool {
        let is_early = match self.state {
            State::HalfOpen { pace: Pace::Paused(_), .. } => self.early.applies(),
            State::ClusterOpening { open_until: None } => true,
            _ => false,
        };
        is_early
            && self.spacing.owed > 0
            && self.spacing.failed_at.is_some_and(|at| now.since(at) < self.policy.recovery_timeout)
            && now.since(self.tripped_at()) >= SHORT_OUTAGE
    }
}

const REJECTIONS_PER_PROBE: u32 = 2;

/// A restart is often over within this time, so every call may find out.
const SHORT_OUTAGE: Duration = Duration::from_secs(5);
