//! Derives a server's recent response time from two readings of HAProxy's average.
//!
//! `rtime` is the mean of the first 512 responses, and then each response replaces a 512th of it. A repaired server
//! with few calls would seem slow for an hour. The change between two readings shows the responses between them, but
//! `rtime` has whole milliseconds, so one response is known only to half a second. Readings are therefore compared once
//! they differ by more than rounding, or are enough responses apart.
//!
//! A mean cannot show how many calls were slow, or tell a slow upload from a slow server. A server that is 100 ms
//! slower needs about ten calls to show one slow call.

use std::time::Duration;

/// A reading of `rtime`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Average {
    pub(super) responses: u64,
    pub(super) ms: u64,
}

impl Average {
    /// Returns the mean of the responses up to `now`, and moves there, once that mean is known.
    pub(super) fn advance(&mut self, now: Self) -> Option<Duration> {
        if now.responses < self.responses {
            // HAProxy was reloaded.
            *self = Self { responses: 0, ms: 0 };
        }
        if now.responses == self.responses {
            return None;
        }
        let diluted = self.responses.min(SAMPLES) as f64 / now.responses.min(SAMPLES) as f64;
        let decays = now.responses.max(SAMPLES) - self.responses.max(SAMPLES);
        let kept = diluted * (1.0 - 1.0 / SAMPLES as f64).powf(decays as f64);
        let ms = if self.ms.abs_diff(now.ms) > 1 {
            // The least that rounding allows, so that rounding makes no server slow.
            ((now.ms as f64 - 1.0 - kept * self.ms as f64) / (1.0 - kept)) as u64
        } else if kept <= KEPT_MAX {
            now.ms
        } else {
            return None;
        };
        *self = now;
        Some(Duration::from_millis(ms))
    }
}

/// `TIME_STATS_SAMPLES` in HAProxy's source.
const SAMPLES: u64 = 512;

/// After 32 responses, a millisecond of the average is 16 ms of their mean.
const KEPT_MAX: f64 = 0.94;

#[cfg(test)]
mod tests {
    use super::*;

    /// The means in milliseconds of 100 readings, each after `step` more responses.
    fn means(earlier: u64, earlier_ms: u64, step: usize, ms: u64) -> Vec<u128> {
        let mut last = Average { responses: earlier, ms: earlier_ms };
        let mut sum = earlier.min(SAMPLES) * earlier_ms;
        let readings = (earlier + 1..).map(|responses| {
            sum = sum + ms - if responses > SAMPLES { sum.div_ceil(SAMPLES) } else { 0 };
            Average { responses, ms: sum.div_ceil(responses.min(SAMPLES)) }
        });
        readings.step_by(step).take(100).filter_map(|now| last.advance(now)).map(|mean| mean.as_millis()).collect()
    }

    #[test]
    fn a_change_shows_long_before_the_average_has_followed() {
        for (earlier, step) in [(20, 1), (500, 3), (9_000, 1), (9_000, 10), (9_000, 2_000)] {
            for (earlier_ms, ms, expected) in [(5, 325, 100..=330), (325, 5, 0..=30), (80, 80, 80..=80)] {
                let means = means(earlier, earlier_ms, step, ms);
                assert!(
                    means.len() > 2 && means.iter().all(|mean| expected.contains(mean)),
                    "{earlier}, {step}: {means:?}"
                );
            }
        }
    }

    #[test]
    fn a_reload_starts_a_new_average() {
        let mut last = Average { responses: 9_000, ms: 300 };
        assert_eq!(last.advance(Average { responses: 0, ms: 0 }), None);
        assert_eq!(last.advance(Average { responses: 4, ms: 21 }), Some(Duration::from_millis(20)));
    }
}
