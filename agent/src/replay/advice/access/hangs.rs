//! Recognizes a hung service in a log without durations.
//!
//! Live, a caller that leaves counts as a timeout if it had waited unusually long. Without durations, the only evidence
//! is that callers keep leaving and none gets a response.

use super::Logged;
use crate::proxies::attempt::Attempt;

/// The calls without a duration whose callers left.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Untimed {
    pub(super) left: u64,
    /// Those of them that count as timeouts.
    pub(super) hung: u64,
}

/// Turns long runs of callers that left into timeouts, and returns their number. `calls` are in order.
pub(super) fn mark(calls: &mut [Logged]) -> u64 {
    let has_left = |call: &Logged| call.last.attempt == Attempt::CallerLeft && call.took_ms == 0;
    let mut hung = 0;
    for run in calls.split_mut(|call| call.last.attempt != Attempt::CallerLeft && !call.has_failed()) {
        let left: Vec<&mut Logged> = run.iter_mut().filter(|call| has_left(call)).collect();
        let span_ms = left.first().zip(left.last()).map_or(0, |(first, last)| last.began_ms - first.began_ms);
        if left.len() >= RUN_CALLS_MIN && span_ms >= RUN_SECONDS_MIN * 1_000 {
            hung += left.len() as u64;
            for call in left {
                call.last.attempt = Attempt::TimedOut;
            }
        }
    }
    hung
}

/// Impatient callers rarely leave this many times in a row. Chosen by feel.
pub(super) const RUN_CALLS_MIN: usize = 10;

/// A browser that leaves a page cancels many calls, but all at once.
pub(super) const RUN_SECONDS_MIN: u64 = 3;
