//! Tests of a host's spans against a plain list of its calls, and of how a peer report ages.

use std::time::Duration;

use proptest::prelude::*;

use super::{OwnSpans, Span, aged};

const GOOD: Span = Span { calls: 1, failed: 0 };
const FAILED: Span = Span { calls: 1, failed: 1 };
use crate::calls::spans::{SPANS, Spans, span};
use crate::time::MonoTime;

/// Calls with their times in milliseconds.
#[derive(Clone, Debug, Default)]
struct Naive(Vec<(u64, Span)>);

impl Naive {
    /// Sums the calls between `from` and `now`, both in milliseconds.
    fn since(&self, from: u64, now: u64) -> Span {
        let live = self.0.iter().filter(|(at, _)| (from..=now).contains(at));
        live.fold(Span::default(), |sum, (_, call)| sum + Span { calls: 1, failed: u32::from(*call == FAILED) })
    }
}

fn spans_of(naive: &Naive) -> OwnSpans {
    let mut own = OwnSpans::default();
    for (at, call) in &naive.0 {
        own.record(MonoTime::from_millis(*at), *call);
    }
    own
}

/// Generates calls in order, with gaps on the scale of every span.
fn any_calls() -> impl Strategy<Value = Naive> {
    let wait = prop_oneof![0_u64..3, 0_u64..100, 0_u64..3_000, 0_u64..100_000];
    let call = prop_oneof![Just(GOOD), Just(FAILED)];
    (0_u64..100_000, prop::collection::vec((wait, call), 0..60)).prop_map(|(start, steps)| {
        let mut at = start;
        Naive(
            steps
                .into_iter()
                .map(|(wait, call)| {
                    at += wait;
                    (at, call)
                })
                .collect(),
        )
    })
}

fn end_of(naive: &Naive) -> u64 {
    naive.0.last().map_or(0, |(at, _)| *at)
}

fn is_nested(spans: &Spans) -> bool {
    spans.windows(2).all(|pair| pair[0].calls <= pair[1].calls && pair[0].failed <= pair[1].failed)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn spans_match_a_list_of_calls_within_one_bucket(
        calls in any_calls(),
        wait in prop_oneof![Just(0), 0_u64..100, 0_u64..100_000],
    ) {
        let now = end_of(&calls) + wait;
        let own = spans_of(&calls);
        let counted = own.counted(MonoTime::from_millis(now));
        for (index, counted) in counted.iter().enumerate() {
            let width = 4_u64 << (2 * index);
            let newest = now / width;
            let surely = calls.since(newest.saturating_sub(3) * width, now);
            let at_most = calls.since(newest.saturating_sub(4) * width, now);
            prop_assert!((surely.calls..=at_most.calls).contains(&counted.calls), "{index}: {counted:?}");
            prop_assert!((surely.failed..=at_most.failed).contains(&counted.failed), "{index}: {counted:?}");
            prop_assert!(counted.failed <= counted.calls);
        }
        prop_assert!(is_nested(&counted));
    }

    #[test]
    fn reading_in_between_changes_nothing(calls in any_calls(), wait in 0_u64..100_000) {
        let now = MonoTime::from_millis(end_of(&calls) + wait);
        let own = spans_of(&calls);
        let before = own.clone();
        prop_assert_eq!(own.counted(now), own.counted(now));
        let _ = own.rate(now);
        prop_assert_eq!(own, before);
    }

    #[test]
    fn withdrawing_a_child_keeps_its_siblings_calls(
        calls in any_calls(),
        whose in prop::collection::vec(any::<bool>(), 60),
        wait in 0_u64..50_000,
    ) {
        let now = MonoTime::from_millis(end_of(&calls) + wait);
        let of = |child| {
            let mine = calls.0.iter().zip(&whose).filter(|(_, whose)| **whose == child);
            spans_of(&Naive(mine.map(|(call, _)| *call).collect()))
        };
        let mut parent = spans_of(&calls);
        parent.withdraw(now, &of(true));
        let (left, siblings) = (parent.counted(now), of(false).counted(now));
        // Bucket by bucket, so even the part of the oldest one is the same.
        prop_assert_eq!(left, siblings);
    }

    // If a parent is cleared after a child has added calls, the child later withdraws more than the parent has.
    #[test]
    #[ignore = "needs an optimized build"]
    fn withdrawing_unrecorded_calls_keeps_spans_consistent(mine in any_calls(), other in any_calls()) {
        let now = MonoTime::from_millis(end_of(&mine).max(end_of(&other)));
        let mut own = spans_of(&mine);
        let before = own.counted(now);
        own.withdraw(now, &spans_of(&other));
        let counted = own.counted(now);
        prop_assert!(is_nested(&counted));
        for (counted, before) in counted.iter().zip(&before) {
            prop_assert!(counted.calls <= before.calls && counted.failed <= counted.calls);
        }
    }

    #[test]
    fn aged_report_stays_nested_and_fades_to_nothing(
        calls in any_calls(),
        ages in prop::collection::vec(0_u64..70_000, 2),
    ) {
        let told = spans_of(&calls).counted(MonoTime::from_millis(end_of(&calls)));
        let sooner = aged(&told, Duration::from_millis(ages[0].min(ages[1])));
        let later = aged(&told, Duration::from_millis(ages[0].max(ages[1])));
        prop_assert!(is_nested(&sooner));
        for (index, (sooner, later)) in sooner.iter().zip(&later).enumerate() {
            prop_assert!(later.calls <= sooner.calls && sooner.calls <= told[index].calls);
            prop_assert!(later.failed <= sooner.failed && sooner.failed <= sooner.calls);
        }
        prop_assert_eq!(aged(&told, Duration::ZERO), told);
        prop_assert_eq!(aged(&told, span(SPANS - 1)), Spans::default());
    }
}

// A single call that is reported at once is known to be the newest, so it counts for exactly the length of each span.
#[test]
fn call_reported_at_once_counts_until_each_span_is_over() {
    let mut own = OwnSpans::default();
    own.record(MonoTime::from_millis(1_000_000), FAILED);
    let told = own.counted(MonoTime::from_millis(1_000_000));
    assert_eq!(told, [Span { calls: 1, failed: 1 }; SPANS]);
    for index in 0..SPANS {
        let until = span(index);
        assert_eq!(aged(&told, until.saturating_sub(Duration::from_millis(16)))[index], told[index]);
        assert_eq!(aged(&told, until)[index], Span::default());
    }
}

#[test]
fn aged_span_falls_back_to_shorter_spans_in_steps() {
    let mut told = [Span::default(); SPANS];
    told[1] = Span { calls: 100, failed: 10 };
    told[2..].fill(Span { calls: 400, failed: 130 });
    let after = |ms| aged(&told, Duration::from_millis(ms))[2];
    assert_eq!(after(191), told[2]);
    assert_eq!(after(192), told[1]);
    assert_eq!(after(239), told[1]);
    assert_eq!(after(240), told[0]);
}

// A real bucket never has 2^32 calls, but the code must not rely on that.
#[test]
fn span_counts_saturate() {
    let full = Span { calls: u32::MAX, failed: u32::MAX };
    let mut own = OwnSpans { pending: full, ..OwnSpans::default() };
    own.record(MonoTime::START, FAILED);
    own.record(MonoTime::from_millis(4), FAILED);
    assert_eq!(own.counted(MonoTime::from_millis(4)), [full; SPANS]);
    assert_eq!(own.rate(MonoTime::from_millis(4)), u32::MAX >> 28 << 28);
}

#[test]
fn time_that_goes_back_counts_into_the_newest_tick() {
    let mut own = OwnSpans::default();
    own.record(MonoTime::from_millis(10_000), GOOD);
    own.record(MonoTime::from_millis(5), FAILED);
    assert_eq!(own.counted(MonoTime::from_millis(5)), [Span { calls: 2, failed: 1 }; SPANS]);
    own.record(MonoTime::from_nanos(u64::MAX), GOOD);
    assert_eq!(own.counted(MonoTime::from_nanos(u64::MAX)), [Span { calls: 1, failed: 0 }; SPANS]);
}

/// The rate after calls every `every_ms`, `after_ms` from the first one.
fn rate_of(every_ms: u64, after_ms: u64) -> u32 {
    let start = 1_000_000;
    let mut own = OwnSpans::default();
    for at in (0..=after_ms).step_by(usize::try_from(every_ms).unwrap()) {
        own.record(MonoTime::from_millis(start + at), GOOD);
    }
    own.rate(MonoTime::from_millis(start + after_ms))
}

#[test]
fn rate_is_per_thousand_seconds_with_four_significant_bits() {
    assert_eq!(rate_of(60_000, 0), 15, "once a minute: 1 in 65.536 s");
    assert_eq!(rate_of(60_000, 200_000), 15);
    assert_eq!(rate_of(1_000, 200_000), 1_024);
    assert_eq!(rate_of(100, 200_000), 10_240);
    assert_eq!(OwnSpans::default().rate(MonoTime::from_millis(9)), 0);
}

#[test]
fn an_agent_that_has_just_started_does_not_seem_idle_for_a_minute() {
    for after_ms in [2_000, 5_000, 10_000, 20_000, 40_000] {
        let rate = rate_of(100, after_ms);
        assert!((5_000..=12_288).contains(&rate), "{rate} after {after_ms} ms at 10,000");
    }
}

#[test]
fn short_burst_is_averaged_over_at_least_a_second() {
    assert!(rate_of(1, 20) <= 16_384);
}

#[test]
fn own_spans_have_the_documented_size() {
    assert_eq!(size_of::<OwnSpans>(), 296);
}
