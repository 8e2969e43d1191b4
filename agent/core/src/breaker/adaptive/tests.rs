//! Tests of adaptive detection: which failures trip, which do not, and what the baseline learns from them.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// A service that is called ten times a second.
struct Service {
    baseline: FailureBaseline,
    now: MonoTime,
    sensitivity: Sensitivity,
    is_deployed: bool,
    rng: StdRng,
}

impl Service {
    fn new(seed: u32) -> Self {
        Self {
            baseline: FailureBaseline::default(),
            now: MonoTime::START,
            sensitivity: Sensitivity::default(),
            is_deployed: false,
            rng: StdRng::seed_from_u64(seed.into()),
        }
    }

    /// A service with a baseline of `failing` failures per thousand calls.
    fn known(failing: u32) -> Self {
        let mut service = Self::new(failing);
        assert_eq!(service.calls(200_000, failing), None);
        service
    }

    /// Returns the number of failures after which the service trips if it dies now.
    fn dead(&self) -> u64 {
        let mut baseline = self.baseline.clone();
        (1..200)
            .find(|_| {
                baseline.note(self.now, Span { calls: 1, failed: 1 }, self.sensitivity, self.is_deployed).is_some()
            })
            .expect("it is dead")
    }

    /// As `calls`, but several times as fast, because consecutive successes are reported together.
    fn usual_calls(&mut self, calls: u32, failing: u32) {
        let mut left = calls;
        while left > 0 {
            // The number of successes before a failure has a geometric distribution.
            let drawn = self.rng.random::<f64>().ln() / (1.0 - f64::from(failing) / 1_000.0).ln();
            let successes = (drawn.abs() as u32).min(left - 1).min(6_000);
            self.now = self.now + Duration::from_millis(100) * (successes + 1);
            self.baseline.note(self.now, Span { calls: successes, failed: 0 }, self.sensitivity, false);
            let last = Span { calls: 1, failed: u32::from(successes == drawn.abs() as u32) };
            if self.baseline.note(self.now, last, self.sensitivity, false).is_some() {
                return;
            }
            left -= successes + 1;
        }
    }

    /// Makes calls that fail at `failing` per thousand. Returns the number of failures until it trips.
    fn calls(&mut self, calls: u32, failing: u32) -> Option<u64> {
        (0..calls).find_map(|_| {
            self.now = self.now + Duration::from_millis(100);
            let failed = self.rng.random_range(0..1_000) < failing;
            match self.baseline.note(
                self.now,
                Span { calls: 1, failed: failed.into() },
                self.sensitivity,
                self.is_deployed,
            )? {
                Reason::Unusual { failures, .. } => Some(failures),
                other => panic!("{other}"),
            }
        })
    }
}

const SIX_HOURS: u32 = 6 * 36_000;

#[test]
fn dead_service_needs_more_failures_to_trip_at_a_higher_baseline() {
    let needed = [0, 10, 50, 200].map(|baseline| Service::known(baseline).calls(100, 1_000).expect("it is dead"));
    assert!(needed.is_sorted() && needed[0] == 3 && needed[3] < 25, "{needed:?}");
}

#[test]
#[ignore = "needs an optimized build"]
fn raised_failure_rate_trips_and_usual_rate_does_not() {
    for baseline in [0, 10, 50, 200] {
        let mut service = Service::known(baseline);
        assert_eq!(service.calls(500_000, baseline), None, "half a day of usual calls, {baseline} in a thousand");
        assert!(service.calls(2_000, baseline * 2 + 150).is_some(), "{baseline} in a thousand");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn deploy_trips_on_two_failures_but_rarely_on_usual_ones() {
    for baseline in [0, 10, 50, 200] {
        let mut service = Service::known(baseline);
        let before = service.dead();
        service.is_deployed = true;
        let needed = service.dead();
        assert!(
            needed <= before && (baseline > 0 || needed == 2),
            "{needed} instead of {before}, {baseline} in a thousand"
        );
        let false_trips = (0..100).filter(|_| {
            // Each deploy lasts ten minutes, with over an hour of usual calls between them.
            let tripped = service.calls(6_000, baseline).is_some();
            service.is_deployed = false;
            service.usual_calls(60_000, baseline);
            service.is_deployed = true;
            tripped
        });
        assert!(false_trips.count() <= 2, "{baseline} in a thousand");
    }
}

#[test]
fn one_failure_trips_where_the_policy_says_so_for_deploys() {
    let mut service = Service::known(0);
    service.sensitivity = Sensitivity { deploy_failures: 1, ..Sensitivity::default() };
    assert_eq!(service.dead(), 3);
    service.is_deployed = true;
    assert_eq!(service.dead(), 1);
}

#[test]
#[ignore = "needs an optimized build"]
fn nightly_failures_are_usual_only_at_night() {
    let mut service = Service::new(1);
    let (mut trips, mut by_day) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        assert_eq!(service.calls(SIX_HOURS, 1), None, "a day");
        by_day.push(service.dead());
        assert_eq!(service.calls(SIX_HOURS, 1), None, "a day");
        let false_trips = (0..SIX_HOURS * 2 / 100).filter(|_| {
            let tripped = service.calls(100, 150).is_some();
            if tripped {
                service.baseline.learn_false_trip(service.now);
            }
            tripped
        });
        trips.push(false_trips.count());
    }
    assert!(trips[0] < 5 && trips[1..] == [0; 3], "{trips:?}");
    assert!(by_day[0] <= 4 && by_day[3] <= 5, "{by_day:?}");
}

#[test]
fn failure_baseline_survives_a_restart_for_a_day() {
    let service = Service::known(10);
    let mut next = FailureBaseline::default();
    next.restore(&service.baseline.kept(service.now), Duration::from_secs(60));
    assert!(next.is_known());
    let failing = |baseline: &FailureBaseline, now| baseline.failing(now).unwrap().ppm();
    assert!(failing(&next, MonoTime::START).abs_diff(failing(&service.baseline, service.now)) <= 1_000);
    let away = |hours: u64| {
        let mut next = FailureBaseline::default();
        next.restore(&service.baseline.kept(service.now), Duration::from_secs(hours * 3_600));
        next.is_known()
    };
    assert_eq!([20, 30].map(away), [true, false], "a day later it is forgotten");
}

#[test]
fn two_failures_never_trip() {
    let mut service = Service::known(0);
    for _ in 0..100 {
        assert_eq!(service.calls(2, 1_000), None);
        assert_eq!(service.calls(100, 0), None);
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn harmless_failure_bursts_are_learned_as_usual() {
    let mut service = Service::known(0);
    let burst = |service: &mut Service| {
        let tripped = service.calls(12, 1_000).is_some();
        if tripped {
            service.baseline.learn_false_trip(service.now);
        }
        service.baseline.begin_anew();
        service.calls(36_000, 0);
        tripped
    };
    let tripped: Vec<bool> = (0..40).map(|_| burst(&mut service)).collect();
    assert!(tripped[0] && tripped.iter().filter(|tripped| **tripped).count() < 8, "{tripped:?}");
    assert!(service.calls(200, 1_000).is_some(), "a dead service is found all the same");
}

#[test]
fn batch_of_successes_establishes_the_baseline() {
    let mut baseline = FailureBaseline::default();
    baseline.note(MonoTime::START, Span { calls: 1_000_000, failed: 0 }, Sensitivity::default(), false);
    assert!(baseline.is_known());
    assert_eq!(baseline.rate(MonoTime::START).ppm(), RARE_PPM);
}
