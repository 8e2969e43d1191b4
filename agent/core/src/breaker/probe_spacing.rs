//! Keeps failed probes to a third of a host's calls that cannot wait.
//!
//! Early and cluster-wide probes are due on a timer. A host that calls less often would send every call as a probe, so
//! that no fallback ever ran. Each failed probe is therefore followed by two rejections. A busy host has made those
//! long before its next probe is due.
//!
//! A call that comes back at the time of its retry hint has waited, and may probe. If that timing was chance, later
//! calls are rejected to make up for it.

use std::time::Duration;

use super::Breaker;
use super::state::{Pace, State};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeSpacing {
    /// The rejections that are still due if the latest probes fail.
    owed: u32,
    /// When one of those probes failed.
    failed_at: Option<MonoTime>,
    /// Whether a rejection has given a retry hint since then.
    is_hinted: bool,
}

impl ProbeSpacing {
    pub fn began(&mut self) {
        if self.failed_at.take().is_some() {
            self.owed = if self.is_hinted { self.owed.min(REJECTIONS_PER_PROBE) } else { 0 };
        }
        self.owed = self.owed.saturating_add(REJECTIONS_PER_PROBE);
    }

    pub fn rejected(&mut self, calls: u32) {
        self.owed = self.owed.saturating_sub(calls);
        self.is_hinted |= calls > 0;
    }

    /// Records a probe that has ended without a verdict, or whose failure is excused.
    pub fn withdrawn(&mut self) {
        self.owed = self.owed.saturating_sub(REJECTIONS_PER_PROBE);
    }

    pub fn failed(&mut self, now: MonoTime) {
        (self.failed_at, self.is_hinted) = (Some(now), false);
    }
}

impl Breaker {
    /// Whether a call that cannot wait is rejected although a probe may be due. That never outlasts `recovery_timeout`.
    #[inline]
    pub fn spaces_probes(&self, now: MonoTime) -> bool {
        let is_early = match self.state {
            State::HalfOpen { pace: Pace::Paused(until), .. } => {
                self.early.applies() && !(self.spacing.is_hinted && now.since(until) < PUNCTUAL)
            }
            State::ClusterTrip { open_until: None } => true,
            _ => false,
        };
        // A failure in a short outage says nothing about a much later call.
        let is_current = |at: MonoTime| {
            now.since(at) < self.policy.recovery_timeout
                && (now.since(at) < SHORT_OUTAGE || at.since(self.tripped_at()) >= SHORT_OUTAGE)
        };
        is_early
            && self.switches.probe_spacing
            && self.spacing.owed > 0
            && self.spacing.failed_at.is_some_and(is_current)
            && now.since(self.tripped_at()) >= SHORT_OUTAGE
    }
}

const REJECTIONS_PER_PROBE: u32 = 2;

/// How long after its retry hint a call still counts as having waited for it.
const PUNCTUAL: Duration = Duration::from_millis(50);

/// Probes are not spaced in this first part of an outage, because a restart is often over by then.
const SHORT_OUTAGE: Duration = Duration::from_secs(5);
