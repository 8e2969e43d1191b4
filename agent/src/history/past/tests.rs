//! Nothing is lost between the rows, nothing outlives its row, and hosts add up.

use proptest::prelude::*;

use super::*;

fn calls(calls: u64) -> Figures {
    Figures { calls, ..Figures::default() }
}

/// Calls in a row of stretches.
fn sum(past: &Past, now: u64, row: usize) -> u64 {
    let of_row = |stretch: &Stretch| stretch.lasting_ms == STRETCHES[row].0;
    past.stretches(now).filter(of_row).map(|stretch| stretch.figures.calls).sum()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn each_row_has_all_that_happened_in_its_time_also_after_a_restart(
        steps in prop::collection::vec((0..200_000_000_u64, 0..100_u64), 1..60),
    ) {
        let (mut past, mut now, mut all, mut happened) = (Past::default(), 1 << 40, 0, Vec::new());
        for (wait, more) in steps {
            (now, all) = (now + wait, all + more);
            past.note(now, calls(all));
            happened.push((now, more));
        }
        let restored = Past::restored(&past.saved().unwrap_or_default());
        for (row, (length, most)) in STRETCHES.iter().enumerate() {
            let is_within = |at: u64| now / length - at / length < *most;
            let expected = happened.iter().filter(|(at, _)| is_within(*at)).map(|(_, calls)| calls).sum::<u64>();
            prop_assert_eq!((sum(&past, now, row), sum(&restored, now, row)), (expected, expected));
            prop_assert!(past.rows[row].len() as u64 <= *most);
        }
    }
}

#[test]
fn weeks_are_made_of_days_where_none_were_kept() {
    let (mut past, day) = (Past::default(), STRETCHES[2].0);
    let monday = 20_000 / 7 * 7;
    (0..10).for_each(|ago| past.note((monday + ago) * day, calls(ago + 1)));
    let mut saved = past.saved().unwrap();
    saved.stretches.retain(|(row, ..)| *row < 3);
    let restored = Past::restored(&saved);
    assert_eq!(sum(&restored, (monday + 9) * day, 3), 7, "all that the days still tell");
    assert_eq!(restored.rows[3].len(), 2);
}

#[test]
fn a_service_that_is_tracked_anew_counts_from_nothing() {
    let mut past = Past::default();
    past.note(1, calls(10));
    past.note(2, calls(3));
    assert_eq!(sum(&past, 2, 0), 13);
}
