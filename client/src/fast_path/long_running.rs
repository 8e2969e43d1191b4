//! Derives the number of long-running calls from two counters.
//!
//! Page-admitted calls are not listed; only their starts and ends are counted. The starts up to some moment, minus all
//! ends so far, are a lower bound on the calls pending since then. The bound is zero while calls keep ending. That is
//! fine: the case that matters is a process that is killed while its calls hang.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Tracks the pending calls to one service.
#[derive(Debug, Default)]
pub(crate) struct PendingCalls {
    /// Snapshots of the start count, beginning with the oldest that may include a pending call.
    begun: VecDeque<(Instant, u64)>,
    reported: Option<LongRunning>,
}

/// At least `calls` calls have been pending since `since`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LongRunning {
    pub(crate) calls: u64,
    pub(crate) since: Instant,
}

impl PendingCalls {
    /// Takes the current totals and returns the estimate if it changed. Zero calls means that all reported calls have
    /// ended.
    pub(crate) fn look(&mut self, now: Instant, begun: u64, ended: u64) -> Option<LongRunning> {
        while self.begun.front().is_some_and(|(_, begun)| *begun <= ended) {
            self.begun.pop_front();
        }
        let is_new = self.begun.back().is_none_or(|(at, before)| begun > *before && now - *at >= APART);
        if begun > ended && is_new {
            if self.begun.len() >= MOMENTS_MAX {
                // Keep the oldest: it shows how long the service has been hanging.
                self.begun.remove(1);
            }
            self.begun.push_back((now, begun));
        }
        let long = self.begun.iter().rev().find(|(at, _)| now - *at >= LONG);
        let out = long.map(|(since, begun)| LongRunning { calls: begun - ended, since: *since });
        if out == self.reported {
            return None;
        }
        self.reported = out;
        Some(out.unwrap_or(LongRunning { calls: 0, since: now }))
    }
}

/// Calls pending for this long are reported.
const LONG: Duration = Duration::from_secs(1);

/// The interval between snapshots. A reported age can be too low by this much.
const APART: Duration = Duration::from_millis(250);

/// The most snapshots kept per service.
const MOMENTS_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn calls_that_hang_are_told_once_and_taken_back_when_they_end() {
        let (mut lasting, start) = (PendingCalls::default(), Instant::now());
        let mut look = |ms: u32, begun, ended| {
            lasting.look(start + ms * MS, begun, ended).map(|out| (out.calls, (out.since - start).as_millis()))
        };
        assert_eq!(look(0, 12, 10), None, "two have just begun");
        assert_eq!(look(999, 12, 10), None);
        assert_eq!(look(1_000, 12, 10), Some((2, 0)));
        assert_eq!(look(5_000, 12, 10), None, "the agent counts on by itself");
        assert_eq!(look(5_100, 13, 11), Some((1, 0)), "one has ended, and another begun");
        assert_eq!(look(5_200, 13, 13), Some((0, 5_200)));
        assert_eq!(look(9_000, 13, 13), None);
    }

    #[derive(Clone, Debug)]
    enum Step {
        Begin,
        End(usize),
        Wait(u32),
    }

    proptest! {
        /// Compares with a full list of calls, which may end in any order.
        #[test]
        fn never_more_are_told_than_are_out_for_so_long(
            steps in prop::collection::vec(
                prop_oneof![
                    3 => Just(Step::Begin), 2 => (0..9_usize).prop_map(Step::End), 3 => (0..900_u32).prop_map(Step::Wait),
                ],
                0..200,
            ),
        ) {
            let (mut lasting, mut now, mut out) = (PendingCalls::default(), Instant::now(), Vec::new());
            let (mut begun, mut ended) = (0, 0);
            for step in steps {
                match step {
                    Step::Begin => {
                        out.push(now);
                        begun += 1;
                    }
                    Step::End(which) if which < out.len() => {
                        out.remove(which);
                        ended += 1;
                    }
                    Step::End(_) => {}
                    Step::Wait(ms) => now += ms * MS,
                }
                if let Some(reported) = lasting.look(now, begun, ended) {
                    let really = out.iter().filter(|began| **began <= reported.since).count() as u64;
                    prop_assert!(reported.calls <= really, "{reported:?} of {really}");
                }
            }
        }
    }
}
