//! Tests that no row of the history loses counts or keeps them too long, and that the rows of several hosts add up.

use proptest::prelude::*;

use super::*;

fn calls(calls: u64) -> Figures {
    Figures { calls, ..Figures::default() }
}

/// Calls in a row of stretches.
fn sum(history: &Series, now: u64, row: usize) -> u64 {
    let of_row = |stretch: &Stretch| stretch.lasting_ms == STRETCHES[row].0;
    history.stretches(now).filter(of_row).map(|stretch| stretch.figures.calls).sum()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn each_row_has_all_that_happened_in_its_time_also_after_a_restart(
        steps in prop::collection::vec((0..200_000_000_u64, 0..100_u64), 1..60),
    ) {
        let (mut history, mut now, mut all, mut happened) = (Series::default(), 1 << 40, 0, Vec::new());
        for (wait, more) in steps {
            (now, all) = (now + wait, all + more);
            history.note(now, calls(all));
            happened.push((now, more));
        }
        let mut restored = Series::default();
        for (part, bytes) in history.parts().iter().enumerate().filter(|(_, bytes)| !bytes.is_empty()) {
            restored.restore_part(part, bytes).unwrap();
        }
        for (row, (length, most)) in STRETCHES.iter().enumerate() {
            let is_within = |at: u64| now / length - at / length < *most;
            let expected = happened.iter().filter(|(at, _)| is_within(*at)).map(|(_, calls)| calls).sum::<u64>();
            prop_assert_eq!((sum(&history, now, row), sum(&restored, now, row)), (expected, expected));
            prop_assert!(history.finished_buckets(row).len() < *most as usize + SPARE_BUCKETS);
        }
    }
}

#[test]
fn weeks_are_made_of_days_where_none_were_kept() {
    let days = (20_003..20_010).map(|day| (2, day, calls(1).numbers()));
    let history = Series::from(FirstFormat { before: calls(7).numbers(), stretches: days.collect() });
    assert_eq!(sum(&history, 20_009 * STRETCHES[2].0, 3), 7);
    assert_eq!(history.finished_buckets(3).len(), 1, "the days span two weeks");
}

#[test]
fn a_wrong_clock_hides_history_and_erases_none() {
    let (day, five_minutes) = (STRETCHES[2].0, STRETCHES[0].0);
    let (mut history, mut now, mut all) = (Series::default(), 20_000 * day, 0);
    for _ in 0..40 * day / five_minutes {
        (now, all) = (now + five_minutes, all + 1);
        history.note(now, calls(all));
    }
    let shown = |history: &Series| [0, 1, 2, 3].map(|row| sum(history, now, row));
    let before = shown(&history);
    history.note(now - 400 * day, calls(all + 1));
    assert_eq!(sum(&history, now - 400 * day, 3), 1);
    history.note(now + 400 * day, calls(all + 2));
    history.note(now, calls(all + 3));
    assert_eq!(shown(&history), before.map(|calls| calls + 1));
}

#[test]
fn a_service_that_is_tracked_anew_counts_from_nothing() {
    let mut history = Series::default();
    history.note(1, calls(10));
    history.note(2, calls(3));
    assert_eq!(sum(&history, 2, 0), 13);
}

#[test]
fn throttled_calls_from_before_an_upgrade_are_not_failures_of_the_present_period() {
    let (mut history, now) = (Series::default(), 1 << 40);
    history.note(now, calls(100));
    let later = now + STRETCHES[0].0;
    history.note(later, Figures { failed: 40, ..calls(100) });
    history.note(later, Figures { failed: 41, ..calls(105) });
    let present = history.stretches(later).find(|stretch| stretch.ago == 0).unwrap().figures;
    assert_eq!((present.calls, present.failed), (5, 1));
}
