//! How many calls have been out for a while, told from two sums.
//!
//! Nobody keeps a list of the calls that go by the page: there is how many have begun, and how many have ended. Of those that
//! had begun at some moment, at least as many are still out as have not ended since. Where calls end all the time that finds
//! none, and there is nothing to find: what matters is a process that is killed while its calls hang.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// What is known of the calls to one service.
#[derive(Debug, Default)]
pub(crate) struct PendingCalls {
    /// How many had begun, and since when at least; from the oldest that may still be out.
    begun: VecDeque<(Instant, u64)>,
    reported: Option<LongRunning>,
}

/// So many calls have been out since then, at least.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LongRunning {
    pub(crate) calls: u64,
    pub(crate) since: Instant,
}

impl PendingCalls {
    /// Takes in how many calls have begun and ended by now. What is to be told, if it is news; no calls if all have ended that
    /// were told of.
    pub(crate) fn look(&mut self, now: Instant, begun: u64, ended: u64) -> Option<LongRunning> {
        while self.begun.front().is_some_and(|(_, begun)| *begun <= ended) {
            self.begun.pop_front();
        }
        let is_new = self.begun.back().is_none_or(|(at, before)| begun > *before && now - *at >= APART);
        if begun > ended && is_new {
            if self.begun.len() >= MOMENTS_MAX {
                // The oldest stays: it says for how long the service hangs.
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

/// Calls that have been out for so long are told of.
const LONG: Duration = Duration::from_secs(1);

/// Between two moments that are kept: what is told is as much too young.
const APART: Duration = Duration::from_millis(250);

/// Most moments kept of a service.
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
        /// Against a list of all calls, of which any may end first.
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
