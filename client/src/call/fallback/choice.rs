//! Ranks alternative services by their chance of success per unit of latency.
//!
//! That order minimizes the expected time when they are tried in sequence. The chance of success is unknown, so it is
//! sampled from recent outcomes (Thompson sampling): a clearly worse service is rarely tried first, and a little-known
//! one gets a chance. Outcomes decay with each call and with time, so a service that was down is tried again.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

/// The statistics of each alternative, and the random generator.
pub(super) struct Ranking(Mutex<(Vec<AlternativeStats>, StdRng)>);

#[derive(Clone, Copy, Default)]
struct AlternativeStats {
    good: f64,
    bad: f64,
    /// Recent latency, in seconds.
    took: f64,
    at: Option<Instant>,
}

impl Ranking {
    /// Creates a ranking with no history.
    pub(super) fn among(alternatives: usize, seed: u64) -> Self {
        Self(Mutex::new((vec![AlternativeStats::default(); alternatives], StdRng::seed_from_u64(seed))))
    }

    /// Returns the indices of all alternatives, best first.
    pub(super) fn order(&self, now: Instant) -> Vec<usize> {
        let (known, rng) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Assume that an untried service, or one that was slow long ago, is as fast as the fastest.
        let timed = known.iter().map(|known| known.took).filter(|took| *took > 0.0);
        let fastest = timed.min_by(f64::total_cmp).unwrap_or(LEAST);
        let worth = known.iter().map(|known| {
            let took = if known.took > 0.0 { fastest + (known.took - fastest) * known.left(now) } else { fastest };
            known.drawn(now, rng) / took.max(LEAST)
        });
        let mut order: Vec<(usize, f64)> = worth.enumerate().collect();
        order.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        order.into_iter().map(|(index, _)| index).collect()
    }

    /// Records the outcome of a call to one alternative.
    pub(super) fn note(&self, index: usize, now: Instant, took: Duration, is_good: bool) {
        let (known, _) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(known) = known.get_mut(index) else { return };
        let kept = known.left(now) * DECAY;
        (known.good, known.bad) = (known.good * kept, known.bad * kept);
        *(if is_good { &mut known.good } else { &mut known.bad }) += 1.0;
        let took = took.as_secs_f64().max(LEAST);
        known.took = match known.took {
            // Failing fast must not improve the latency.
            before if !is_good && took < before.max(LEAST_FAILED) => before,
            0.0 => took,
            // Cap the effect of a single hung call.
            before => before * DECAY + took.min(before * 10.0) * (1.0 - DECAY),
        };
        known.at = Some(now);
    }
}

impl AlternativeStats {
    /// Returns the weight that past outcomes still have, from 0 to 1.
    fn left(&self, now: Instant) -> f64 {
        let idle = self.at.map_or(0.0, |at| now.saturating_duration_since(at).as_secs_f64());
        0.5_f64.powf(idle / HALF_LIFE.as_secs_f64())
    }

    /// Samples a chance of success. Of `good + bad + 1` sorted uniform numbers, the one at index `good` has the
    /// required Beta distribution.
    fn drawn(&self, now: Instant, rng: &mut StdRng) -> f64 {
        let left = self.left(now);
        let (good, bad) = ((self.good * left).round() as usize, (self.bad * left).round() as usize);
        let mut numbers: Vec<f64> = (0..=good + bad).map(|_| rng.random()).collect();
        *numbers.select_nth_unstable_by(good, f64::total_cmp).1
    }
}

/// Each outcome multiplies the weight of earlier ones by this, so the last twenty or so decide.
const DECAY: f64 = 0.95;

/// The half-life of an unused alternative's history.
const HALF_LIFE: Duration = Duration::from_secs(30);

/// The latency floor in seconds: anything faster ranks the same.
const LEAST: f64 = 1e-4;

/// A failure faster than this, in seconds, does not affect the latency estimate.
const LEAST_FAILED: f64 = 0.1;

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls the top-ranked alternative 1,000 times, ten times a second, and counts the picks of the second half.
    fn asked(answers: impl Fn(usize, u64) -> (bool, u64)) -> Vec<u64> {
        let (choice, mut now) = (Ranking::among(3, 7), Instant::now());
        let mut asked = vec![0; 3];
        for call in 0..1_000 {
            now += Duration::from_millis(100);
            let first = choice.order(now)[0];
            let (is_good, ms) = answers(first, call);
            choice.note(first, now, Duration::from_millis(ms), is_good);
            asked[first] += u64::from(call >= 500);
        }
        asked
    }

    #[test]
    fn nobody_is_forgotten_in_an_order() {
        let choice = Ranking::among(5, 1);
        let mut order = choice.order(Instant::now());
        order.sort_unstable();
        assert_eq!(order, [0, 1, 2, 3, 4]);
        assert_eq!(Ranking::among(0, 1).order(Instant::now()), Vec::<usize>::new());
    }

    #[test]
    fn fastest_healthy_service_is_tried_first() {
        let down = asked(|index, _| (index == 1, 10));
        assert!(down[1] > 450, "{down:?}");
        let slow = asked(|index, _| (true, [100, 100, 10][index]));
        assert!(slow[2] > 450, "{slow:?}");
    }

    #[test]
    fn quick_failures_do_not_rank_a_service_first() {
        let failing = asked(|index, _| (index == 2, [0, 1, 20][index]));
        assert!(failing[2] > 400, "{failing:?}");
    }

    #[test]
    fn service_regains_its_rank_after_one_hang() {
        let hung = asked(|index, call| (true, if index == 0 && call == 100 { 5_000 } else { [10, 100, 100][index] }));
        assert!(hung[0] > 400, "{hung:?}");
    }

    #[test]
    fn ranking_moves_from_a_failing_to_a_recovered_service() {
        let turned = asked(|index, call| (index == usize::from(call >= 300), 10));
        assert!(turned[1] > 400, "{turned:?}");
    }
}
