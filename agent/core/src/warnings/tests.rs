//! Tests when a warning begins and ends, and which service it names as the cause.

use proptest::prelude::*;

use super::*;
use crate::policy::{LatencyLimit, Quantile};

/// Plays a set of calls repeatedly, each of them once every 100 ms.
#[derive(Default)]
struct Calls {
    warnings: Warnings,
    now_ms: u64,
}

impl Calls {
    /// Plays `seconds` of calls, `caller > service: ms` each, and returns which warnings began and ended.
    fn play(&mut self, seconds: u64, calls: &[(&str, &str, u64)]) -> Vec<String> {
        let mut changes = Vec::new();
        for _ in 0..seconds * 10 {
            self.now_ms += 100;
            for (caller, service, ms) in calls {
                changes.extend(self.call(caller, service, *ms, false));
            }
        }
        changes
    }

    fn call(&mut self, caller: &str, service: &str, ms: u64, failed: bool) -> Vec<String> {
        let call = Observation {
            caller,
            service,
            took: Some(Duration::from_millis(ms)),
            usual: Duration::ZERO,
            failed,
            calls: 1,
        };
        let now = MonoTime::from_millis(self.now_ms);
        let mut changes = self.warnings.silenced(now);
        changes.extend(self.warnings.ended(now, &call));
        let shown = |change: WarningChange| match change.over {
            false => format!("{} because of {}", change.service, change.warning.first_cause),
            true => format!("{} is well", change.service),
        };
        changes.into_iter().map(shown).collect()
    }
}

/// `shop` calls `cart`, `cart` calls `stock` and `prices`; all is well.
fn shop() -> Calls {
    let mut calls = Calls::default();
    assert_eq!(calls.play(60, SHOP), Vec::<String>::new());
    calls
}

const SHOP: &[(&str, &str, u64)] =
    &[("cart", "stock", 5), ("cart", "prices", 5), ("cart", "coupons", 5), ("shop", "cart", 20), ("shop", "ads", 20)];

proptest! {
    #[test]
    fn latency_up_to_25_milliseconds_raises_no_warning(took in prop::collection::vec(0_u64..=25, 1..2_000)) {
        let mut calls = Calls::default();
        for ms in took {
            calls.now_ms += 50;
            prop_assert_eq!(calls.call("shop", "cart", ms, false), Vec::<String>::new());
        }
    }
}

#[test]
fn a_slow_service_is_warned_of_within_three_seconds_and_until_it_is_well() {
    let mut calls = shop();
    assert_eq!(calls.play(1, &[("shop", "ads", 100)]), Vec::<String>::new());
    assert_eq!(calls.play(2, &[("shop", "ads", 100)]), ["ads because of ads"]);
    assert_eq!(calls.play(60, &[("shop", "ads", 100)]), Vec::<String>::new());
    assert_eq!(calls.play(10, &[("shop", "ads", 20)]), ["ads is well"]);
}

#[test]
fn a_service_that_waits_for_another_one_names_it() {
    let mut calls = shop();
    let slow = [("cart", "stock", 500), ("cart", "prices", 5), ("cart", "coupons", 5), ("shop", "cart", 515)];
    assert_eq!(calls.play(10, &slow), ["stock because of stock", "cart because of stock"]);
}

#[test]
fn a_caller_that_is_slow_itself_accuses_nobody() {
    let mut calls = shop();
    let slow = [("cart", "stock", 100), ("cart", "prices", 100), ("cart", "coupons", 100), ("shop", "cart", 500)];
    assert_eq!(calls.play(10, &slow), ["cart because of cart"]);
}

#[test]
fn one_caller_of_three_accuses_nobody() {
    let mut calls = Calls::default();
    calls.play(60, &[("a", "stock", 5), ("b", "stock", 5), ("c", "stock", 5)]);
    let slow = [("a", "stock", 500), ("b", "stock", 5), ("c", "stock", 5)];
    assert_eq!(calls.play(10, &slow), Vec::<String>::new());
}

#[test]
fn a_service_that_fails_more_than_usual_is_warned_of() {
    let mut calls = Calls::default();
    let mut fail = |seconds: u64, every: u64| {
        let mut changes = Vec::new();
        for number in 0..seconds * 10 {
            calls.now_ms += 100;
            changes.extend(calls.call("shop", "cart", 5, number % every == 0));
        }
        changes
    };
    assert_eq!(fail(60, 5), Vec::<String>::new(), "one in five is usual there");
    assert_eq!(fail(10, 1), ["cart because of cart"]);
}

#[test]
fn warning_follows_a_change_from_failures_to_latency() {
    let mut calls = shop();
    for (ms, failed) in [(5, true), (800, false), (5, true)] {
        for _ in 0..100 {
            calls.now_ms += 100;
            calls.call("shop", "ads", ms, failed);
        }
        assert_eq!(calls.warnings.warning(MonoTime::from_millis(calls.now_ms), "ads").unwrap().failing, failed);
    }
}

#[test]
fn one_burst_is_one_piece_of_evidence() {
    let mut calls = shop();
    let burst: Vec<_> = (0..1_000).flat_map(|_| calls.call("shop", "ads", 5_000, false)).collect();
    assert_eq!(burst, Vec::<String>::new());
}

#[test]
fn a_warning_ends_when_nobody_calls() {
    let mut calls = shop();
    calls.play(10, &[("shop", "ads", 100)]);
    assert_eq!(calls.play(59, &[("shop", "cart", 20)]), Vec::<String>::new());
    assert_eq!(calls.play(2, &[("shop", "cart", 20)]), ["ads is well"]);
}

#[test]
fn slowdown_becomes_the_baseline_after_an_hour() {
    let mut calls = shop();
    assert_eq!(calls.play(3_500, &[("shop", "ads", 100)]), ["ads because of ads"]);
    assert_eq!(calls.play(3_500, &[("shop", "ads", 100)]), ["ads is well"]);
}

/// Warnings that begin in each of five nights, of eight hours with a call a minute that takes `ms`, and of which
/// `failing` in ten fail.
fn warnings_by_night(ms: u64, failing: u64) -> [usize; 5] {
    let mut calls = Calls::default();
    [0, 1, 2, 3, 4].map(|day| {
        let mut warnings = 0;
        // From noon to noon.
        for minute in 0..24 * 60 {
            // Not every night begins on time.
            let is_night = (10 * 60 - day * 7..18 * 60 + day * 7).contains(&minute);
            for _ in 0..if is_night { 1 } else { 20 } {
                calls.now_ms += if is_night { 60_000 } else { 3_000 };
                let changes =
                    calls.call("shop", "ads", if is_night { ms } else { 20 }, is_night && minute % 10 < failing);
                warnings += changes.iter().filter(|change| change.contains("because")).count();
            }
        }
        warnings
    })
}

#[test]
fn nightly_slowdown_or_partial_failure_warns_only_on_the_first_night() {
    assert_eq!(warnings_by_night(100, 0), [1, 0, 0, 0, 0]);
    assert_eq!(warnings_by_night(20, 5), [1, 0, 0, 0, 0]);
    assert!(warnings_by_night(20, 10).iter().all(|warnings| *warnings > 0), "an outage is never usual");
}

#[test]
fn there_is_a_limit_and_room_again_after_an_hour() {
    let mut calls = Calls::default();
    let names: Vec<String> = (0..=LINKS_MAX).map(|number| format!("s{number}")).collect();
    for name in &names {
        calls.call("shop", name, 5, false);
    }
    assert_eq!((calls.warnings.links, calls.warnings.services.len()), (LINKS_MAX, LINKS_MAX));
    calls.now_ms += 2 * 3_600_000;
    calls.call("shop", "new", 5, false);
    assert_eq!((calls.warnings.links, calls.warnings.services.len()), (1, 1));
}

#[test]
fn a_limit_of_the_policy_warns_for_as_long_as_it_is_exceeded() {
    let mut calls = shop();
    let exceeded = |is_critical| {
        let limit = LatencyLimit { quantile: Quantile::P95, at_most: Duration::from_millis(4) };
        Some(Exceeded { limit, is_critical, found: Duration::from_millis(5) })
    };
    let now = |calls: &Calls| MonoTime::from_millis(calls.now_ms);
    let began = calls.warnings.limit(now(&calls), "stock", exceeded(false)).unwrap();
    assert_eq!((began.over, began.warning.failing, &*began.warning.first_cause), (false, false, "stock"));
    assert_eq!(calls.warnings.limit(now(&calls), "stock", exceeded(false)), None, "that is known");
    assert_eq!(calls.play(60, SHOP), Vec::<String>::new(), "as usual it is, and too slow all the same");
    assert!(calls.warnings.is_warned("stock"));
    let worse = calls.warnings.limit(now(&calls), "stock", exceeded(true)).unwrap();
    assert!(worse.warning.exceeded.unwrap().is_critical);
    assert!(calls.warnings.limit(now(&calls), "stock", None).unwrap().over);
    assert!(!calls.warnings.is_warned("stock"));
    assert_eq!(calls.warnings.limit(now(&calls), "unknown", exceeded(true)), None);
}
