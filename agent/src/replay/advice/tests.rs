//! Advice on logs of ten calls a second.

use std::ops::Range;
use std::time::Duration;

use super::*;

/// A log of four minutes. `call` gives each call's status and duration in milliseconds, by its number.
fn log(call: impl Fn(u64) -> (u16, u64)) -> ServiceCalls {
    let line = |number: u64| {
        let (status, took_ms) = call(number);
        let ended = 1_776_852_000.0 + (number * 100 + took_ms) as f64 / 1_000.0;
        let took = took_ms as f64 / 1_000.0;
        format!("{{\"msec\":{ended:.3},\"status\":{status},\"request_time\":{took:.3}}}\n")
    };
    Access::read((0..2_400).map(line).collect::<String>().as_bytes()).unwrap().services.remove(0)
}

/// Calls that end in this way for a span of seconds, and otherwise succeed.
fn trouble(seconds: Range<u64>, ending: (u16, u64)) -> ServiceCalls {
    log(|number| if seconds.contains(&(number / 10)) { ending } else { (200, 20) })
}

fn config(policy: &str) -> Config {
    Config::load(&format!("circuit_breaker: {policy}"), "test.yaml").unwrap()
}

fn advice(calls: &ServiceCalls, present: Option<&str>) -> Advice {
    let (service, yours) = (ServiceName::parse("pay").unwrap(), config(present.unwrap_or("{}")));
    let mut candidates = Candidate::layered(&Config::default(), &service);
    candidates.extend(present.map(|_| Candidate::yours(&yours)));
    Advice::of(&ScoredCalls::new(&service, calls, &yours, None).into(), &candidates, &mut |_| {})
}

fn played(policy: &str, calls: &ServiceCalls) -> (BadCalls, Verdict) {
    played_in_pool(policy, calls, None)
}

fn played_in_pool(policy: &str, calls: &ServiceCalls, workers: Option<u32>) -> (BadCalls, Verdict) {
    let config = config(policy);
    let scored = ScoredCalls::new(&ServiceName::parse("pay").unwrap(), calls, &config, workers);
    (scored.bad, Verdict::of(&config, &scored, &mut |_| {}))
}

const DOWN: (u16, u64) = (503, 20);

#[test]
#[ignore = "needs an optimized build"]
fn the_default_thresholds_stay_after_long_outages_of_any_length() {
    for seconds in [60, 80] {
        let advice = advice(&trouble(30..30 + seconds, DOWN), Some("{degraded_mode: off}"));
        assert_eq!((advice.best, advice.change()), (Some(YOURS), None), "{advice:?}");
        for (policy, Verdict { failed, spared, trips, .. }) in advice.verdicts {
            assert_eq!((failed + spared, trips), (seconds * 10, 1), "{policy}");
        }
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn one_call_more_or_less_in_an_outage_changes_the_cost_little() {
    let cost = |calls: u64| {
        played("{}", &log(|number| if (300..300 + calls).contains(&number) { DOWN } else { (200, 20) })).1.cost
    };
    let costs = [100, 103, 106, 109].map(cost);
    assert!(costs.iter().all(|cost| (cost - costs[0]).abs() < SAVED_CALLS_MIN), "{costs:?}");
}

#[test]
fn timeouts_that_outlast_the_permit_lease_trip_the_breaker() {
    let (_, verdict) = played("{}", &trouble(30..240, (504, 60_000)));
    assert!(verdict.trips == 1 && verdict.spared > 1_000, "{verdict:?}");
}

#[test]
#[ignore = "needs an optimized build"]
fn the_present_policy_stays_unless_another_is_clearly_better() {
    let calls = trouble(30..40, DOWN);
    assert_eq!(advice(&calls, Some("{failure_threshold: 4}")).best, Some(YOURS));
    assert_eq!(advice(&calls, Some("{recovery_timeout: 1m}")).change(), Some("{detection: adaptive}"));
}

#[test]
fn a_saving_must_be_large_and_certain() {
    let verdict = |cost, cost_error| Verdict { cost, cost_error, ..Verdict::default() };
    assert!(is_clearly_better(&verdict(90.0, 3.0), &verdict(100.0, 3.0), 0));
    assert!(!is_clearly_better(&verdict(91.0, 0.0), &verdict(100.0, 0.0), 0));
    assert!(!is_clearly_better(&verdict(90.0, 3.0), &verdict(100.0, 4.0), 0));
    assert!(!is_clearly_better(&verdict(2.0, 0.0), &verdict(4.0, 0.0), 0));
    assert!(is_clearly_better(&verdict(9_090.0, 0.0), &verdict(9_100.0, 0.0), 9_000));
}

/// A wait of 20 s with equal jitter lasts 15 s on average, so that about 150 calls are lost after each trip.
#[test]
fn every_trip_is_averaged_over_jitter() {
    let calls = log(|number| if (300..310).contains(&(number % 1_200)) { DOWN } else { (200, 20) });
    let (_, jittered) = played("{recovery_timeout: 20s, ramp: off}", &calls);
    assert_eq!((jittered.trips, jittered.false_trips), (2, 2));
    assert!((280..=320).contains(&jittered.lost) && (8.0..25.0).contains(&jittered.cost_error), "{jittered:?}");
    let (_, exact) = played("{recovery_timeout: 20s, ramp: off, backoff: {jitter: none}}", &calls);
    assert_eq!((exact.failed, exact.lost, exact.cost, exact.cost_error), (20, 400, 820.0, 0.0));
}

#[test]
#[ignore = "needs an optimized build"]
fn an_outage_is_never_answered_with_no_breaker() {
    let failures = |calls: u64, gap_ms: u64| {
        ServiceCalls::made("pay", (0..calls).map(|call| (call * gap_ms, Duration::ZERO, true)))
    };
    for calls in
        [trouble(220..240, DOWN), trouble(30..31, DOWN), failures(300, 100), failures(3, 100), failures(50, 600_000)]
    {
        // Further candidates could only make a breaker look better.
        let (service, yours) = (ServiceName::parse("pay").unwrap(), config("{recovery_timeout: 1m}"));
        for candidate in [Candidate::layered(&Config::default(), &service).remove(0), Candidate::yours(&yours)] {
            let (name, scored) = (candidate.name, ScoredCalls::new(&service, &calls, &yours, None));
            assert!(
                Advice::of(&scored.into(), &[candidate], &mut |_| {}).best.is_some(),
                "{} failed, {name}",
                calls.failed
            );
        }
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn scattered_failures_need_no_breaker_and_a_harmless_one_stays() {
    let calls = log(|number| if number % 50 == 49 { DOWN } else { (200, 20) });
    assert_eq!(advice(&calls, None).best, None);
    assert_eq!(advice(&calls, Some("{}")).best, Some(YOURS));
    assert_eq!(advice(&calls, Some("{failure_threshold: 1}")).change(), Some("{}"));
}

#[test]
#[ignore = "needs an optimized build"]
fn shadow_mode_is_scored_as_if_enforced() {
    let calls = trouble(30..40, DOWN);
    assert_eq!(played("{enforce: 0%}", &calls), played("{}", &calls));
}

#[test]
#[ignore = "needs an optimized build"]
fn throttled_and_slow_calls_are_bad_as_the_policy_defines_them() {
    let none = BadCalls::default();
    let (throttled, slow) = (trouble(30..60, (429, 20)), trouble(30..60, (200, 3_000)));
    let (bad, verdict) = played("{}", &throttled);
    assert!(bad == BadCalls { throttled: 300, ..none } && verdict.spared > verdict.lost, "{verdict:?}");
    assert_eq!(played("{}", &slow).0, none);
    let (bad, verdict) = played("{failure_criteria: {slow_call_rate: 50%, slow_call_duration: 2s}}", &slow);
    assert!(bad == BadCalls { slow: 300, ..none } && verdict.spared > verdict.lost, "{verdict:?}");
}

#[test]
fn a_caller_who_waited_long_is_a_timeout() {
    let (bad, verdict) = played("{}", &trouble(30..90, (499, 5_000)));
    assert_eq!(bad, BadCalls { abandoned: 600, ..BadCalls::default() });
    assert!(verdict.spared > 400 && (verdict.trips, verdict.false_trips) == (1, 0), "{verdict:?}");
}

#[test]
fn a_caller_who_left_early_is_neither_failed_nor_lost() {
    let calls = log(|number| match number {
        0..300 => (200, 20),
        300..310 => DOWN,
        _ => (499, 5),
    });
    let (bad, verdict) = played("{recovery_timeout: 1m}", &calls);
    assert_eq!((bad.total(), verdict.trips, verdict.spared, verdict.lost), (10, 1, 0, 0));
}

#[test]
fn the_pool_s_size_decides_what_a_slowdown_loses() {
    // For a minute, 600 calls take 6 s each. A pool of 32 lets 24 to 28 of them run at once.
    let calls = trouble(60..120, (200, 6_000));
    let lost = |policy, workers| played_in_pool(policy, &calls, workers).1.lost;
    assert!((320..=360).contains(&lost("{}", Some(32))), "{}", lost("{}", Some(32)));
    assert!(lost("{}", Some(200)) <= 10, "only the sixth second looks like a total hang");
    assert_eq!(lost("{adaptive_concurrency: off}", Some(32)), 0);
    assert!(lost("{}", None) > 10, "the assumed pool is too small");
}

#[test]
fn a_call_that_waits_briefly_for_a_worker_is_not_lost() {
    let calls = log(|number| (200, if (600..603).contains(&number) { 600 } else { 20 }));
    assert_eq!(played_in_pool("{}", &calls, Some(3)).1.lost, 0);
}

#[test]
fn the_waiting_saved_is_that_of_the_avoided_calls() {
    let (_, verdict) = played("{recovery_timeout: 20s, backoff: {jitter: none}}", &trouble(30..40, (503, 200)));
    assert!(verdict.spared > 80 && verdict.waiting_saved_ms == Some(verdict.spared * 200), "{verdict:?}");
    let untimed = Access::read(&b"{\"msec\":1776852000.001,\"status\":503}\n"[..]).unwrap().services.remove(0);
    assert_eq!(played("{}", &untimed).1.waiting_saved_ms, None);
}

#[test]
fn the_policy_s_timeout_loses_slow_answers_and_shortens_failures() {
    let calls = log(|number| match number % 800 {
        400 => (200, 1_500),
        600 => (504, 5_000),
        _ => (200, 20),
    });
    let (_, verdict) = played("{timeout: 1s}", &calls);
    assert_eq!((verdict.lost, verdict.failed, verdict.waiting_saved_ms), (3, 3, Some(12_000)));
}

#[test]
fn a_few_failures_change_no_policy() {
    let calls = ServiceCalls::made("pay", (0..15).map(|call| (call * 100, Duration::ZERO, true)));
    let advice = advice(&calls, Some("{failure_threshold: 50}"));
    assert_eq!((advice.withheld, advice.change()), (Some(NoAdvice::FewFailures), None));
}
