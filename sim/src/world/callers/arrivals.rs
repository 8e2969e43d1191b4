//! A Poisson stream of requests on one host, whose rate follows the scenario's changes in demand.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use crate::plan::demand::DemandCurve;

pub(super) struct Arrivals {
    rate: f64,
    curve: DemandCurve,
    /// The stream's start on the host's clock, and in simulated time.
    began: (Instant, Duration),
    rng: StdRng,
    pub(super) next: Instant,
}

impl Arrivals {
    /// Starts a stream at the simulated time `now`.
    pub(super) fn new(rate: f64, curve: DemandCurve, now: Duration, seed: u64) -> Self {
        let began = Instant::now();
        let mut arrivals = Self { rate, curve, began: (began, now), rng: StdRng::seed_from_u64(seed), next: began };
        arrivals.advance();
        arrivals
    }

    /// Returns a seed for each request that is due. Those missed during a pause are skipped.
    pub(super) fn due(&mut self, now: Instant) -> Vec<u64> {
        let mut due = Vec::new();
        if now.saturating_duration_since(self.next) > STOPPED_MIN {
            self.next = now;
            self.advance();
        }
        while self.next <= now {
            due.push(self.rng.random());
            self.advance();
        }
        due
    }

    fn advance(&mut self) {
        let seconds = -(1.0 - self.rng.random::<f64>()).ln() / self.rate;
        let usual = Duration::try_from_secs_f64(seconds).unwrap_or(GAP_MAX);
        let at = self.began.1 + self.next.duration_since(self.began.0);
        self.next += self.curve.stretch(at, usual).unwrap_or(GAP_MAX).min(GAP_MAX);
    }
}

/// Longest time between two requests: longer than any run.
const GAP_MAX: Duration = Duration::from_secs(48 * 3_600);

/// A timer this late means that the host was paused; otherwise it is late by a millisecond.
const STOPPED_MIN: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_missed_during_a_pause_are_skipped() {
        let mut line = Arrivals::new(10.0, DemandCurve::default(), Duration::ZERO, 1);
        let woken = Instant::now() + Duration::from_secs(60);
        assert!(line.due(woken).is_empty());
        assert!(line.next > woken && line.next < woken + Duration::from_secs(3));
        // A timer that is late by the limit is only late.
        let just_late = line.next + STOPPED_MIN;
        assert!(!line.due(just_late).is_empty());
    }
}
