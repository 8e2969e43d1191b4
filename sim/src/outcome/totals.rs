//! The totals of a run beside those of its [twin](super::twin).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::CallerFigures;
use crate::describe::{count, thousands};

/// The requests and calls of one run, from its first fault on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// The requests from outside, including those that are still waiting when the run ends.
    pub requests: u64,
    pub served: u64,
    /// The calls that were sent and failed, at any depth and including retries.
    pub failed_calls: u64,
}

/// The totals with and without breakerd.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct TwinTotals {
    pub with_breakerd: Totals,
    pub without_breakerd: Totals,
    /// The difference in served requests, in percentage points. It is negative if breakerd served fewer.
    pub difference_points: f64,
}

impl Totals {
    pub fn of(requests: u64, callers: &CallerFigures) -> Self {
        let failed_calls = callers.services.iter().map(|service| service.failed).sum();
        Self { requests, served: callers.total.requests - callers.total.lost, failed_calls }
    }
}

impl TwinTotals {
    pub fn new(with_breakerd: Totals, without_breakerd: Totals) -> Self {
        let difference = with_breakerd.served as f64 - without_breakerd.served as f64;
        let difference_points = 100.0 * difference / with_breakerd.requests.max(1) as f64;
        Self { with_breakerd, without_breakerd, difference_points }
    }

    /// Returns whether breakerd served over a point less than the twin.
    pub fn is_behind(&self) -> bool {
        self.difference_points < -MARGIN_POINTS
    }

    /// Describes the runs of a sweep. Returns `None` if there are none.
    pub fn summarize(runs: &[Self]) -> Option<String> {
        let behind = runs.iter().filter(|run| run.is_behind()).count();
        let ahead = runs.iter().filter(|run| run.difference_points > MARGIN_POINTS).count();
        let sum = |value: fn(&Self) -> f64| runs.iter().map(value).sum::<f64>();
        (!runs.is_empty()).then(|| {
            format!(
                "Of {} with a twin, breakerd served over a point less in {behind}, and over a point more in {ahead}. \
                 The mean difference is {:+.2} points. {} failed, against {} without a breaker.",
                count(runs.len() as f64, "run"),
                sum(|run| run.difference_points) / runs.len() as f64,
                count(sum(|run| run.with_breakerd.failed_calls as f64), "call"),
                thousands(sum(|run| run.without_breakerd.failed_calls as f64)),
            )
        })
    }
}

impl fmt::Display for TwinTotals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { with_breakerd, without_breakerd, difference_points } = self;
        write!(
            f,
            "{} of {} were served, against {} without a breaker ({difference_points:+.2} points); {} failed, against {}",
            thousands(with_breakerd.served as f64),
            count(with_breakerd.requests as f64, "request"),
            thousands(without_breakerd.served as f64),
            count(with_breakerd.failed_calls as f64, "call"),
            thousands(without_breakerd.failed_calls as f64),
        )
    }
}

const MARGIN_POINTS: f64 = 1.0;

#[cfg(test)]
mod tests {
    use super::*;

    fn serving(served: u64) -> TwinTotals {
        let twin = Totals { requests: 2_000, served: 1_500, failed_calls: 500 };
        TwinTotals::new(Totals { served, failed_calls: 30, ..twin }, twin)
    }

    #[test]
    fn a_run_is_behind_beyond_one_point() {
        assert_eq!([1_479, 1_480, 1_600].map(|served| serving(served).is_behind()), [true, false, false]);
        assert_eq!(
            serving(1_479).to_string(),
            "1,479 of 2,000 requests were served, against 1,500 without a breaker (-1.05 points); 30 calls failed, \
             against 500"
        );
    }

    #[test]
    fn a_summary_counts_the_runs_on_each_side() {
        assert_eq!(TwinTotals::summarize(&[]), None);
        assert_eq!(
            TwinTotals::summarize(&[1_400, 1_460, 1_520, 1_700].map(serving)).unwrap(),
            "Of 4 runs with a twin, breakerd served over a point less in 2, and over a point more in 1. The mean \
             difference is +1.00 points. 120 calls failed, against 2,000 without a breaker."
        );
    }
}
