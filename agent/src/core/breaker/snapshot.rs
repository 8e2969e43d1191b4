//! The part of a breaker that survives a restart of the agent.
//!
//! An Open service stays Open for its remaining time, and is then probed. One that was probing or ramping is probed at
//! once, because that state may be stale. Windows are saved as sums, and restored as if all their calls had just ended.
//! A parent starts with an empty window, because a child's calls could not be removed from the sums.

use std::sync::Arc;
use std::time::Duration;

use super::Breaker;
use super::adaptive::UsualSnapshot;
use super::state::{Hold, State, StateKind};
use crate::core::calls::counts::Counts;
use crate::core::calls::totals::Totals;
use crate::core::name::ServiceName;
use crate::core::reason::Reason;
use crate::core::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub service: ServiceName,
    pub place: SnapshotState,
    pub reason: Option<Arc<str>>,
    /// Consecutive openings that its backoff counts.
    pub openings: u32,
    pub row: u64,
    /// The sums of its window; empty for a parent.
    pub window: Counts,
    pub totals: Totals,
    /// The baseline failure rate, if the policy uses adaptive detection.
    pub usual: Option<UsualSnapshot>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotState {
    Closed,
    /// Some or all calls were refused.
    Away {
        /// The remaining time in Open.
        left: Duration,
    },
    /// An override was in force.
    Held {
        state: StateKind,
        /// The operator who set it.
        uid: u32,
        said: Option<Arc<str>>,
        /// The time remaining when it was saved; `None` if it does not expire.
        left: Option<Duration>,
    },
}

impl Snapshot {
    /// Ages the snapshot by the downtime `away`. Its counts are dropped if that is at least `window`.
    pub fn after(mut self, away: Duration, window: Option<Duration>) -> Self {
        match &mut self.place {
            SnapshotState::Closed => {}
            SnapshotState::Away { left } => *left = left.saturating_sub(away),
            SnapshotState::Held { left: Some(left), .. } if *left <= away => self.place = SnapshotState::Closed,
            SnapshotState::Held { left, .. } => *left = left.map(|left| left - away),
        }
        if window.is_some_and(|window| window <= away) {
            self.window = Counts::default();
        }
        self
    }
}

impl Breaker {
    pub fn openings(&self) -> u32 {
        self.backoff.steps
    }

    /// Restores a snapshot saved `away` ago. This is not a transition, so there is no notice.
    pub fn restore(&mut self, now: MonoTime, kept: &Snapshot, away: Duration) {
        if let (Some(usual), Some(kept)) = (&mut self.usual, &kept.usual) {
            usual.restore(kept, away);
        }
        let hold = |uid: &u32, said: &Option<_>, left: &Option<_>| Hold {
            uid: *uid,
            reason: said.clone(),
            until: left.map(|left| now + left),
        };
        self.state = match &kept.place {
            SnapshotState::Closed => State::Closed,
            SnapshotState::Away { left } => State::Open { until: now + *left },
            SnapshotState::Held { state, uid, said, left } => match state {
                StateKind::Disabled => State::Disabled(hold(uid, said, left)),
                StateKind::MetricsOnly => State::MetricsOnly { hold: hold(uid, said, left), is_notified: false },
                _ => State::ForcedOpen(hold(uid, said, left)),
            },
        };
        self.generation = self.generation.wrapping_add(1);
        self.reason = kept.reason.clone().map(Reason::Before);
        self.backoff.restore(now, kept.openings, kept.place == SnapshotState::Closed);
        if kept.place == SnapshotState::Closed {
            kept.window.samples().for_each(|sample| self.window.record(now, sample));
            (self.streak.failures, self.streak.latest) = (kept.row, now);
        } else {
            self.away_since = Some(now);
        }
    }
}
