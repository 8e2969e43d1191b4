//! What of a breaker outlives the agent, and how the next life goes on from it.
//!
//! A service that was Open stays Open for the time that was left, and is then probed. One that was probed or ramping is probed at
//! once: what held for it may be over. Windows are kept as sums, which then count as if all their calls had just ended. A service
//! with others below it begins a new window, because nobody could take the calls of one of those out again.

use std::sync::Arc;
use std::time::Duration;

use super::Breaker;
use super::state::{Hold, State, StateKind};
use super::usual::UsualSnapshot;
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
    /// Its window; nothing in it where others are below it.
    pub window: Counts,
    pub totals: Totals,
    /// What was usual, where its policy judges by that.
    pub usual: Option<UsualSnapshot>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotState {
    Closed,
    /// They were refused, or only some went.
    Away {
        /// For how long they were still to be refused.
        left: Duration,
    },
    /// An operator had spoken.
    Held {
        state: StateKind,
        /// Who, and why; the end counts from when it was kept.
        uid: u32,
        said: Option<Arc<str>>,
        /// For how long it still held; `None` until another word.
        left: Option<Duration>,
    },
}

impl Snapshot {
    /// The same after the agent was away for so long. What is older than `window` is no longer in it.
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

    /// Takes the place of one that was kept so long ago. Nothing is told: nothing has happened.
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
                StateKind::MetricsOnly => State::MetricsOnly { hold: hold(uid, said, left), is_told: false },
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
