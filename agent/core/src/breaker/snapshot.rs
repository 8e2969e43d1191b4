//! The part of a breaker that survives a restart of the agent.
//!
//! An Open service stays Open for its remaining time, and is then probed. One that was probing or ramping is probed at
//! once, because that state may be stale. Windows are saved as sums, and restored as if all their calls had just ended.
//! A parent starts with an empty window, because a child's calls could not be removed from the sums.

use std::sync::Arc;
use std::time::Duration;

use super::Breaker;
use super::adaptive::BaselineSnapshot;
use super::state::{LocalOverride, State, StateKind};
use crate::calls::counts::Counts;
use crate::calls::durations::Durations;
use crate::calls::totals::Totals;
use crate::name::ServiceName;
use crate::reason::Reason;
use crate::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub service: ServiceName,
    pub state: SnapshotState,
    pub reason: Option<Arc<str>>,
    /// The number of consecutive trips that the backoff has counted.
    pub trips: u32,
    /// The number of consecutive failures.
    pub row: u64,
    /// The sums of its window; empty for a parent.
    pub window: Counts,
    pub totals: Totals,
    /// The baseline latency; empty if it is unknown.
    pub latency: Durations,
    /// The baseline failure rate, if the policy uses adaptive detection.
    pub baseline: Option<BaselineSnapshot>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotState {
    Closed,
    /// Some or all calls were rejected.
    Away {
        /// The remaining time in Open.
        left: Duration,
    },
    /// An override was in force.
    Overridden {
        state: StateKind,
        /// The operator who set it.
        uid: u32,
        comment: Option<Arc<str>>,
        /// The time remaining when it was saved; `None` if it does not expire.
        left: Option<Duration>,
    },
}

impl Snapshot {
    /// Ages the snapshot by the downtime `away`. Its counts are dropped if that is at least `window`.
    pub fn after(mut self, away: Duration, window: Option<Duration>) -> Self {
        match &mut self.state {
            SnapshotState::Closed => {}
            SnapshotState::Away { left } => *left = left.saturating_sub(away),
            SnapshotState::Overridden { left: Some(left), .. } if *left <= away => self.state = SnapshotState::Closed,
            SnapshotState::Overridden { left, .. } => *left = left.map(|left| left - away),
        }
        if window.is_some_and(|window| window <= away) {
            self.window = Counts::default();
        }
        self
    }
}

impl Breaker {
    pub fn trips(&self) -> u32 {
        self.backoff.steps
    }

    /// Restores a snapshot saved `away` ago. This is not a transition, so there is no notice.
    pub fn restore(&mut self, now: MonoTime, kept: &Snapshot, away: Duration) {
        if let (Some(baseline), Some(kept)) = (&mut self.baseline, &kept.baseline) {
            baseline.restore(kept, away);
        }
        let local_override = |uid: &u32, comment: &Option<_>, left: &Option<_>| LocalOverride {
            uid: *uid,
            reason: comment.clone(),
            until: left.map(|left| now + left),
        };
        self.state = match &kept.state {
            SnapshotState::Closed => State::Closed,
            SnapshotState::Away { left } => State::Open { until: now + *left },
            SnapshotState::Overridden { state, uid, comment, left } => match state {
                StateKind::Disabled => State::Disabled(local_override(uid, comment, left)),
                StateKind::MetricsOnly => {
                    State::MetricsOnly { local_override: local_override(uid, comment, left), is_notified: false }
                }
                _ => State::ForcedOpen(local_override(uid, comment, left)),
            },
        };
        self.generation = self.generation.wrapping_add(1);
        self.reason = kept.reason.clone().map(Reason::Before);
        let rejects = matches!(self.state, State::Open { .. } | State::ForcedOpen(_));
        self.cause = self.reason.clone().filter(|_| rejects).map(Box::new);
        self.backoff.restore(now, kept.trips, kept.state == SnapshotState::Closed);
        if kept.state == SnapshotState::Closed {
            kept.window.samples().for_each(|sample| self.window.record(now, sample));
            let successes = kept.window.total - kept.window.failed;
            self.traffic.restore(now, successes.try_into().unwrap_or(u32::MAX), kept.window.failed > kept.row);
            (self.streak.failures, self.streak.latest) = (kept.row, now);
        } else {
            self.tripped_at = Some(now);
        }
    }
}
