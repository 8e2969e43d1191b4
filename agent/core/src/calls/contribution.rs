//! Records what one child has added to the window of an ancestor, so that it can be removed again.
//!
//! Paths are judged deepest first. When a child trips, its outcomes leave its ancestors' windows, so that one dead
//! instance cannot open the whole service. For a time window the contribution is a second window of the same shape; in
//! a count window each sample records its lineage. The child's part of the ancestor's failure streak is counted too.
//! When the ancestor resets its window or its streak, that part of the contribution is reset with it.

use super::counts::{Sample, Streak};
use super::spans::OwnSpans;
use super::window::TimeWindow;
use crate::policy::{Policy, WindowShape};
use crate::time::MonoTime;

/// A child's part in what its ancestor has counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contribution {
    pub window: Option<TimeWindow>,
    /// The ancestor's streak and window serials, with the child's failures in that streak.
    pub streak: Streak,
    /// The child's part of the spans that the ancestor reports to peers.
    pub spans: Option<Box<OwnSpans>>,
}

impl Contribution {
    /// Records a call that the ancestor has just counted, given the ancestor's streak and policy.
    pub fn record(&mut self, now: MonoTime, sample: Sample, ancestor: Streak, policy: &Policy) {
        if self.streak.window_serial != ancestor.window_serial {
            self.window = None;
        }
        let before = if self.streak.serial == ancestor.serial { self.streak.failures } else { 0 };
        self.streak = Streak { failures: before + u64::from(sample.extends_streak()), ..ancestor };
        if let WindowShape::Time { bucket, buckets } = policy.window {
            let kinds = policy.conditions.kinds.len();
            self.window.get_or_insert_with(|| TimeWindow::new(bucket, buckets, kinds)).record(now, sample);
        }
    }

    /// Removes a descendant's contribution to the same ancestor.
    pub fn forget(&mut self, now: MonoTime, below: &Self) {
        if let (Some(mine), Some(theirs)) = (&mut self.spans, &below.spans) {
            mine.withdraw(now, theirs);
        }
        if let (Some(mine), Some(theirs)) = (&mut self.window, &below.window)
            && self.streak.window_serial == below.streak.window_serial
        {
            mine.subtract(now, theirs);
        }
        if self.streak.serial == below.streak.serial {
            self.streak.failures = self.streak.failures.saturating_sub(below.streak.failures);
        }
    }
}
