//! The expectations that a line of a trace may state, and the limits on its values.

/// The printed fields of a result, except those that repeat the input.
pub(super) const EXPECTABLE: &[&str] =
    &["allowed", "state", "total", "failed", "slow", "failure_rate_pct", "retry_after_ms", "reason"];

/// Longest line of a trace in bytes: many times what a step needs.
pub(super) const LINE_MAX: usize = 64 * 1024;

/// Most repeats of one step: some seconds of work.
pub(super) const REPEAT_MAX: u64 = 10_000_000;

/// Latest time of a step: a hundred years fit in the core's nanoseconds with room for every wait.
pub(super) const AT_MS_MAX: u64 = 100 * 366 * 24 * 60 * 60 * 1_000;
