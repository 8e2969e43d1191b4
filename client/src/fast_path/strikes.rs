//! Counts how often a service's streams have broken early, by the rule in `agent/docs/internals/lines.md`.
//!
//! A deploy cuts many streams at once, so only a stream that began after the last strike can add one.

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Strikes {
    count: u8,
    last: Option<Instant>,
    /// Whether a caller has closed a stream since then.
    has_closed_one: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamEnd {
    BrokeEarly,
    /// It has ended cleanly, or lasted.
    Healthy,
    /// Its caller has left, as an SDK does after the last event.
    Closed,
}

impl Strikes {
    /// Whether a response no longer shows that a stream works.
    pub(crate) fn defer_outcomes(&self) -> bool {
        self.count >= 2
    }

    pub(crate) fn record(&mut self, now: Instant, began: Instant, end: StreamEnd) {
        match end {
            _ if Some(began) < self.last => {}
            StreamEnd::BrokeEarly => {
                *self = Self { count: self.count.saturating_add(1), last: Some(now), has_closed_one: false };
            }
            StreamEnd::Closed if !self.has_closed_one => self.has_closed_one = true,
            StreamEnd::Closed | StreamEnd::Healthy => self.count = 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::StreamEnd::{BrokeEarly, Closed, Healthy};
    use super::*;

    /// Each stream has the second in which it began. It ends half a second later.
    fn defers_after(streams: &[(u64, StreamEnd)]) -> bool {
        let (mut strikes, start) = (Strikes::default(), Instant::now());
        for &(second, end) in streams {
            let began = start + Duration::from_secs(second);
            strikes.record(began + Duration::from_millis(500), began, end);
        }
        strikes.defer_outcomes()
    }

    #[test]
    fn only_successive_streams_add_up() {
        assert!(!defers_after(&[(0, BrokeEarly); 100]));
        assert!(!defers_after(&[(0, BrokeEarly), (1, Healthy), (2, BrokeEarly)]));
        assert!(defers_after(&[(0, BrokeEarly), (1, BrokeEarly), (2, Closed)]));
        assert!(!defers_after(&[(0, BrokeEarly), (1, BrokeEarly), (2, Closed), (3, Closed)]));
    }
}
