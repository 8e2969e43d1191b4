//! Backoff for restarting gossip, and the rate limit for outnumbering another agent with our name.
//!
//! This module does no I/O: `now` is an argument.

use std::collections::VecDeque;
use std::time::Duration;

use crate::core::time::MonoTime;

/// Recent crashes and name clashes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Restarts {
    deaths_in_a_row: u32,
    outnumbered: VecDeque<MonoTime>,
}

impl Restarts {
    /// Returns the backoff after an incarnation that ran for `lived`.
    pub(crate) fn after_death(&mut self, lived: Duration) -> Duration {
        if lived >= HEALTHY_UPTIME {
            self.deaths_in_a_row = 0;
        }
        let doublings = self.deaths_in_a_row.min(16);
        self.deaths_in_a_row += 1;
        (PAUSE_MIN * 2_u32.pow(doublings)).min(PAUSE_MAX)
    }

    /// Whether a name clash has recurred after we raised our incarnation.
    pub(crate) fn is_clashing(&self, now: MonoTime) -> bool {
        self.outnumbered.iter().filter(|at| now.since(**at) < CLASH_FOR).count() > 1
    }

    /// Returns whether we may raise our incarnation now, and records it if so.
    pub(crate) fn outnumber(&mut self, now: MonoTime) -> bool {
        self.outnumbered.retain(|at| now.since(*at) < CLASH_FOR);
        let may = self.outnumbered.len() < OUTNUMBERED_PER_MINUTE;
        if may {
            self.outnumbered.push_back(now);
        }
        may
    }
}

/// An incarnation that runs this long resets the backoff.
const HEALTHY_UPTIME: Duration = Duration::from_secs(60);

/// The first backoff: long enough for a burst of bad input to pass, and well under the second in which peers miss us.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// The longest backoff. Each incarnation costs peers an entry in their member lists for up to ten minutes.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// How long a name clash is remembered.
const CLASH_FOR: Duration = Duration::from_secs(60);

/// Two agents of one name would otherwise outnumber each other as fast as gossip carries it.
const OUTNUMBERED_PER_MINUTE: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_death_in_a_row_doubles_the_pause_up_to_its_limit() {
        let mut restarts = Restarts::default();
        let pauses: Vec<_> = (0..40).map(|_| restarts.after_death(Duration::ZERO)).collect();
        assert_eq!(pauses[..3], [PAUSE_MIN, PAUSE_MIN * 2, PAUSE_MIN * 4]);
        assert!(pauses.is_sorted());
        assert_eq!(pauses[39], PAUSE_MAX);
    }

    #[test]
    fn a_healthy_life_is_followed_by_a_short_pause() {
        let mut restarts = Restarts::default();
        for _ in 0..5 {
            restarts.after_death(HEALTHY_UPTIME - Duration::from_nanos(1));
        }
        assert_eq!(restarts.after_death(HEALTHY_UPTIME), PAUSE_MIN);
    }

    #[test]
    fn a_namesake_is_outnumbered_three_times_in_any_minute() {
        let mut restarts = Restarts::default();
        let may: Vec<_> = (0..4).map(|s| restarts.outnumber(MonoTime::from_millis(s * 1_000))).collect();
        assert_eq!(may, [true, true, true, false]);
        assert!(
            restarts.is_clashing(MonoTime::from_millis(60_999)) && !restarts.is_clashing(MonoTime::from_millis(61_000))
        );
        assert!(!restarts.outnumber(MonoTime::from_millis(59_999)));
        assert!(restarts.outnumber(MonoTime::from_millis(60_000)));
        assert!(!restarts.outnumber(MonoTime::from_millis(60_000)));
    }
}
