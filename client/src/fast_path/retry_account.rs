//! Feeds a service's outcomes to its earned retries. The page's successes are read from their counters when needed.

use std::time::Duration;

use super::earned_retries::EarnedRetries;
use super::stripes::Sums;
use crate::wire::{CALL_US_MAX, CallReport, Outcome};

#[doc(hidden)]
#[derive(Debug, Default)]
pub struct RetryAccount {
    pub earned: EarnedRetries,
    /// The counters at the last read.
    seen: Sums,
    /// A moving average of the successes' latency.
    usual: Option<Duration>,
}

impl RetryAccount {
    pub(super) fn catch_up(&mut self, sums: Sums) {
        let news = sums.since(std::mem::replace(&mut self.seen, sums));
        if news.successes() > 0 {
            self.earned.succeeded(news.successes());
        }
        let timed = news.fast + news.slow;
        if let Some(mean) = news.fast_nanos.saturating_add(news.slow_nanos).checked_div(timed) {
            self.record_latency(Duration::from_nanos(mean), timed);
        }
    }

    pub fn record(&mut self, call: &CallReport) {
        match call.outcome {
            Outcome::Success => {
                self.earned.succeeded(1);
                if let Some(us) = call.duration_us {
                    self.record_latency(Duration::from_micros(us.min(CALL_US_MAX)), 1);
                }
            }
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled => self.earned.failed(),
            _ => {}
        }
    }

    #[must_use]
    pub fn is_quick(&self, took: Duration) -> bool {
        took <= QUICK.max(3 * self.usual.unwrap_or_default())
    }

    fn record_latency(&mut self, mean: Duration, calls: u64) {
        let weight = calls.min(AVERAGED_CALLS.into()) as u32;
        self.usual = Some((self.usual.unwrap_or(mean) * (AVERAGED_CALLS - weight) + mean * weight) / AVERAGED_CALLS);
    }
}

const QUICK: Duration = Duration::from_millis(250);
const AVERAGED_CALLS: u32 = 32;
