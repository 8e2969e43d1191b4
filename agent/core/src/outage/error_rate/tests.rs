//! Episodes in random calls with a known failure rate.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::calls::spans::{OwnSpans, SPANS, Span, span};

/// Returns, for each second, the second in which the current episode began.
fn starts(seed: u64, per_second: u64, seconds: u64, share: impl Fn(u64) -> f64) -> Vec<Option<u64>> {
    let (mut rate, mut rng, mut ended) = (ErrorRate::default(), StdRng::seed_from_u64(seed), 0);
    let second = |second: u64| {
        for call in 0..per_second {
            let now = MonoTime::from_millis(second * 1_000 + call * 1_000 / per_second);
            ended += 1;
            if rng.random_bool(share(second)) {
                rate.record(now, now, "failure", ended, 1);
            }
        }
        rate.review(MonoTime::from_millis((second + 1) * 1_000), ended, &[]);
        rate.episode().map(|episode| episode.onset.at.since(MonoTime::START).as_secs())
    };
    (0..seconds).map(second).collect()
}

#[test]
fn a_constant_error_rate_is_healthy() {
    for share in [0.01, 0.03, 0.08, 0.12, 0.15] {
        for per_second in [1, 5, 50] {
            let seconds: usize =
                (0..20).map(|seed| starts(seed, per_second, 600, |_| share).iter().flatten().count()).sum();
            assert!(seconds < 120, "{seconds} of 12,000 s at {share} and {per_second} calls a second");
        }
    }
}

#[test]
fn a_partial_failure_has_one_start_and_ends() {
    for (usual, share) in [(0.0, 0.2), (0.03, 0.3), (0.12, 0.5), (0.0, 1.0)] {
        for seed in 0..10 {
            let found = starts(seed, 50, 200, |second| if (60..160).contains(&second) { share } else { usual });
            assert!(found[65].is_some_and(|start| start.abs_diff(60) <= 1), "{share}, seed {seed}: {found:?}");
            assert!(found[65..160].iter().all(|start| *start == found[65]), "{share}, seed {seed}: {found:?}");
            assert!(found[165..].iter().all(Option::is_none), "{share}, seed {seed}: {found:?}");
        }
    }
}

#[test]
fn a_slow_climb_does_not_become_the_usual_rate() {
    for seconds in [180, 7_200] {
        let found = starts(1, 15, seconds, |second| 0.4 * second as f64 / seconds as f64);
        assert!(found[found.len() * 2 / 3..].iter().all(Option::is_some), "over {seconds} s");
    }
}

#[test]
fn only_a_low_rate_becomes_usual_after_an_hour() {
    for (share, is_failing) in [(0.14, false), (0.4, true)] {
        let found = starts(1, 50, 4_000, |second| if second < 60 { 0.0 } else { share });
        assert_eq!((found[3_000].is_some(), found[3_999].is_some()), (true, is_failing), "{share}");
    }
}

#[test]
fn pooled_calls_confirm_an_episode_only_on_a_host_that_shares_it() {
    for (calls, is_failing) in [(3, true), (100, false)] {
        let (mut rate, now) = (ErrorRate::default(), MonoTime::from_millis(20_000));
        rate.record(now, now, "failure", calls, 1);
        let (own, all) = (CallCount { calls, failed: 1 }, CallCount { calls: 300, failed: 100 });
        rate.review(now, calls, &[PooledSpan { length: Duration::from_secs(16), own, all }]);
        assert_eq!(rate.episode().is_some(), is_failing, "{calls} calls");
    }
}

#[test]
fn a_peers_incident_confirms_new_failures_but_not_usual_ones() {
    for (clean_calls, is_failing) in [(60, true), (0, false)] {
        let mut rate = ErrorRate::default();
        for failure in 1..=8 {
            let now = MonoTime::from_millis(failure * 1_000);
            rate.record(now, now, "failure", clean_calls + failure * 7, 1);
            rate.review(now, clean_calls + failure * 7, &[]);
        }
        assert!(rate.episode().is_none());
        rate.join_peer(clean_calls + 56);
        assert_eq!(rate.episode().is_some(), is_failing);
    }
}

#[test]
fn an_episode_includes_the_sparse_failures_before_the_run_that_confirms_it() {
    let mut rate = ErrorRate::default();
    for call in [41, 47, 53, 59, 65, 71].into_iter().chain(81..90) {
        let now = MonoTime::from_millis(call * 300);
        rate.record(now, now, "failure", call, 1);
        rate.review(now, call, &[]);
    }
    assert_eq!(rate.episode().unwrap().onset.before, CallCount { calls: 40, failed: 0 });
}

/// Three new hosts share twelve calls a second. Returns the first second after which one has an episode.
fn noticed_in_cluster(seed: u64, seconds: u64, share: impl Fn(u64) -> f64) -> Option<u64> {
    let (mut hosts, mut rng) = (<[(ErrorRate, OwnSpans, u64); 3]>::default(), StdRng::seed_from_u64(seed));
    (0..seconds).find(|second| {
        for call in 0..12 {
            let now = MonoTime::from_millis(second * 1_000 + call * 83);
            let ((rate, spans, ended), fails) = (&mut hosts[rng.random_range(0..3)], rng.random_bool(share(*second)));
            *ended += 1;
            spans.record(now, Span { calls: 1, failed: fails.into() });
            if fails {
                rate.record(now, now, "failure", *ended, 1);
            }
        }
        let now = MonoTime::from_millis((second + 1) * 1_000);
        let seen = hosts.each_ref().map(|(_, spans, _)| spans.counted(now));
        let count = |Span { calls, failed }| CallCount { calls: calls.into(), failed: failed.into() };
        hosts.iter_mut().zip(seen).filter(|((rate, ..), _)| !rate.is_quiet()).any(|((rate, _, ended), own)| {
            let all = |index: usize| count(seen[0][index] + seen[1][index] + seen[2][index]);
            let pool = |index| PooledSpan { length: span(index), own: count(own[index]), all: all(index) };
            rate.review(now, *ended, &[SPANS - 3, SPANS - 2, SPANS - 1].map(pool));
            rate.episode().is_some()
        })
    })
}

#[test]
fn the_earlier_calls_of_peers_show_that_failures_are_new() {
    let share = |second| if second < 10 { 0.0 } else { 0.2 };
    let noticed = (0..100).filter_map(|seed| noticed_in_cluster(seed, 30, share)).count();
    assert!(noticed >= 97, "{noticed} of 100");
}

#[test]
fn a_constant_error_rate_is_healthy_in_a_new_cluster() {
    for share in [0.01, 0.03, 0.05, 0.08] {
        let noticed = (0..100).filter_map(|seed| noticed_in_cluster(seed, 120, |_| share)).count();
        assert!(noticed <= 2, "{noticed} of 100 at {share}");
    }
}
