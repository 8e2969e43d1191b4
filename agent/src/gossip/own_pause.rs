//! Detects pauses of this agent. A paused host wakes up to a socket full of old news.
//!
//! Gossip takes several turns a second. A turn that is over a second late means that the process barely ran, so the
//! messages in its queues and socket are of unknown age. All input is then dropped for a moment.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::core::time::MonoTime;
use crate::counters::Counters;

/// Shared by all tasks of gossip.
#[derive(Debug)]
pub(super) struct OwnPause {
    counters: Arc<Counters>,
    state: Mutex<PauseState>,
}

/// Whether the input that arrives now can be trusted to be recent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InputAge {
    Fresh,
    /// This agent was paused, so the input is of unknown age.
    Stale,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PauseState {
    /// When the last turn was taken; `None` while none is expected.
    turned: Option<MonoTime>,
    /// Input before this time may have been buffered during the pause.
    stale_until: MonoTime,
    /// The length of the last pause.
    absence: Duration,
}

impl OwnPause {
    pub(super) fn new(counters: Arc<Counters>) -> Self {
        Self { counters, state: Mutex::default() }
    }

    /// Records a turn of gossip.
    pub(super) fn turn(&self, now: MonoTime) -> InputAge {
        let input_age = self.look(now);
        self.lock().turned = Some(now);
        input_age
    }

    /// The length of the last pause, until [`OwnPause::rest`] clears it.
    pub(super) fn absence(&self) -> Duration {
        self.lock().absence
    }

    /// Suspends detection until the next turn.
    pub(super) fn rest(&self) {
        let mut state = self.lock();
        (state.turned, state.absence) = (None, Duration::ZERO);
    }

    pub(super) fn look(&self, now: MonoTime) -> InputAge {
        let mut state = self.lock();
        if let Some(late) = state.notice(now) {
            self.counters.gossip_away.one();
            tracing::warn!(?late, "the agent was paused; messages received in the meantime are dropped");
        }
        state.input_age(now)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, PauseState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PauseState {
    /// Records a pause and returns its length if the next turn is overdue.
    fn notice(&mut self, now: MonoTime) -> Option<Duration> {
        let late = now.since(self.turned?).saturating_sub(super::TURN_MAX);
        if late < AWAY_MIN {
            return None;
        }
        self.turned = Some(now);
        self.stale_until = now + STALE_AFTER;
        self.absence = late;
        Some(late)
    }

    fn input_age(&self, now: MonoTime) -> InputAge {
        if now < self.stale_until { InputAge::Stale } else { InputAge::Fresh }
    }
}

/// The delay that counts as a pause: far above scheduling delays on a busy host, and well below the three seconds after
/// which peers stop counting us.
pub(super) const AWAY_MIN: Duration = Duration::from_secs(1);

/// How long input is dropped after a pause. Draining a full socket buffer takes about 30 ms.
pub(super) const STALE_AFTER: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> MonoTime {
        MonoTime::from_millis(millis)
    }

    #[test]
    fn input_is_briefly_stale_after_a_late_turn() {
        let last = u64::try_from((super::super::TURN_MAX + AWAY_MIN).as_millis()).unwrap();
        let own_pause = OwnPause::new(Arc::default());
        assert_eq!(own_pause.turn(at(0)), InputAge::Fresh);
        assert_eq!(own_pause.turn(at(last - 1)), InputAge::Fresh);
        let late = last - 1 + last;
        assert_eq!(own_pause.look(at(late)), InputAge::Stale);
        assert_eq!(own_pause.absence(), AWAY_MIN);
        assert_eq!(own_pause.turn(at(late)), InputAge::Stale, "what was queued is of unknown age, whoever asks");
        assert_eq!(own_pause.look(at(late + 99)), InputAge::Stale);
        assert_eq!(own_pause.look(at(late + 100)), InputAge::Fresh);
    }

    #[test]
    fn where_no_turn_is_expected_none_is_late() {
        let own_pause = OwnPause::new(Arc::default());
        assert_eq!(own_pause.look(at(99_000)), InputAge::Fresh);
        own_pause.turn(at(99_000));
        own_pause.rest();
        assert_eq!(own_pause.turn(at(199_000)), InputAge::Fresh);
    }
}
