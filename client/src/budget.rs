//! How often the calls to one service may be tried again: for a tenth of them, and a few times more at the beginning.

use std::sync::atomic::{AtomicU64, Ordering};

/// What a service may be asked again, in thousandths of an attempt.
#[derive(Debug)]
pub(crate) struct RetryBudget(AtomicU64);

impl Default for RetryBudget {
    fn default() -> Self {
        Self(AtomicU64::new(BUDGET_MAX))
    }
}

impl RetryBudget {
    /// A call is made: a tenth of an attempt is saved for another.
    pub(crate) fn earn(&self) {
        let more = |left: u64| (left < BUDGET_MAX).then(|| (left + EARNED).min(BUDGET_MAX));
        // Full is as good as more.
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more).ok();
    }

    /// Whether one more attempt is paid for.
    pub(crate) fn spend(&self) -> bool {
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(ATTEMPT)).is_ok()
    }
}

/// Each call pays for a tenth of another attempt.
const EARNED: u64 = 100;
const ATTEMPT: u64 = 1_000;

/// Ten attempts: a rare call that fails can still be tried again.
const BUDGET_MAX: u64 = 10 * ATTEMPT;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenth_of_the_calls_may_be_tried_again_and_ten_more() {
        let budget = RetryBudget::default();
        let spent = (0..1_000).filter(|_| {
            budget.earn();
            budget.spend()
        });
        // The budget is full at the first call, which so saves nothing.
        assert_eq!(spent.count(), 10 + 99);
        assert!(!budget.spend());
    }
}
