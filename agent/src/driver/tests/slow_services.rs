//! Calls that take seconds are no incident, unless they have become much slower.

use std::ops::Range;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::core::outage::IncidentsOf;
use crate::history::incidents::merge_hosts;

/// The start times of steady calls, in milliseconds.
fn steady(rate: usize, seconds: Range<u64>) -> impl Iterator<Item = u64> {
    (seconds.start * 1_000..seconds.end * 1_000).step_by(1_000 / rate)
}

/// Reports successful calls as they end. `latency` gets the start of each.
fn has_incident(starts: impl Iterator<Item = u64>, mut latency: impl FnMut(u64) -> u64) -> bool {
    let mut calls: Vec<_> = starts.map(|start| (start + latency(start), start)).collect();
    calls.sort_unstable();
    let mut fixture = Fixture::new();
    let (mut client, mut now) = (fixture.connect(Some(USER)), 0);
    for (end, start) in calls {
        fixture.pass(Duration::from_millis(end - std::mem::replace(&mut now, end)));
        let call = CallReport::success().took(Duration::from_millis(end - start));
        fixture.ask(&mut client, Request::ReportBatch { entries: vec![entry(S, call, 1)] });
    }
    !merge_hosts(std::iter::once(fixture.driver.recorder.incidents(fixture.now, IncidentsOf::All)), &[]).is_empty()
}

#[test]
fn service_that_is_slow_from_the_start_has_no_incident() {
    for (seed, fast) in (0..8).zip([400..2_000, 2..5].into_iter().cycle()) {
        let mut rng = StdRng::seed_from_u64(seed);
        let latency =
            |_| if rng.random_bool(0.3) { rng.random_range(fast.clone()) } else { rng.random_range(8_000..16_000) };
        assert!(!has_incident(steady(4, 0..90), latency), "seed {seed}");
    }
}

#[test]
fn small_drift_is_no_incident_but_a_slowdown_is() {
    let after = |ms| has_incident(steady(3, 0..100), |start| if start < 60_000 { 1_900 } else { ms });
    assert_eq!([2_100, 4_000, 20_000].map(after), [false, true, true]);
}

#[test]
fn long_calls_at_the_end_of_a_burst_are_no_incident() {
    for seed in 0..8 {
        let mut rng = StdRng::seed_from_u64(seed);
        let latency =
            |_| if rng.random_bool(0.05) { rng.random_range(5_000..20_000) } else { rng.random_range(300..1_200) };
        let starts = steady(3, 0..100).chain(steady(50, 100..106)).chain(steady(3, 135..150));
        assert!(!has_incident(starts, latency), "seed {seed}");
    }
}

#[test]
fn partial_slowdown_of_a_quiet_service_is_an_incident() {
    assert!(has_incident(steady(1, 0..120), |start| if start < 60_000 || start % 3_000 == 0 { 20 } else { 2_700 }));
}
