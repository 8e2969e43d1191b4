//! The retry budget of one service: a tenth of its calls, plus a small initial allowance.
//!
//! It holds ten retries. The agent suspends it while the service is in clear trouble:
//!
//! - The breaker rejects or limits calls.
//! - The breaker tolerates failures that have reached the threshold for a trip.
//! - The service has a warning, as when over a third of its calls have been unusually slow or have failed.

use std::sync::atomic::{AtomicU64, Ordering};

/// The retries left, in thousandths of an attempt.
#[derive(Debug)]
pub(crate) struct RetryBudget(AtomicU64);

impl Default for RetryBudget {
    fn default() -> Self {
        Self(AtomicU64::new(BUDGET_MAX))
    }
}

impl RetryBudget {
    /// Credits a tenth of a retry for one call.
    pub(crate) fn earn(&self) {
        let more = |left: u64| (left < BUDGET_MAX).then(|| (left + EARNED).min(BUDGET_MAX));
        // Fails only if the budget is already full.
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, more).ok();
    }

    pub(crate) fn has_retry(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= ATTEMPT
    }

    /// Spends one retry, and returns whether the budget covered it.
    pub(crate) fn spend(&self) -> bool {
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(ATTEMPT)).is_ok()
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
        // The budget starts full, so the first call earns nothing.
        assert_eq!(spent.count(), 10 + 99);
        assert!(!budget.spend());
    }
}
