//! Tests how the probes of several hosts are combined, and when the next one is due.

use super::*;

fn at(ms: u64) -> MonoTime {
    MonoTime::from_millis(ms)
}

fn published(highest: u32, failed: u32, good: u32) -> Probes {
    Probes { claimed: 0, highest, failed, failures: failed, good, fastest_us: None }
}

#[test]
fn duplicate_or_late_probe_report_changes_nothing() {
    let mut book = ProbeBudget::default();
    book.learn(at(10), &published(5, 3, 1));
    let once = book.clone();
    book.learn(at(20), &published(5, 3, 1));
    book.learn(at(30), &published(2, 1, 2));
    assert_eq!(book, once);
}

#[test]
fn pause_between_probes_grows_by_half_up_to_a_limit() {
    let mut book = ProbeBudget::default();
    assert_eq!(book.due(at(7)), at(7));
    for (sent, wait) in [(1, 50), (2, 75), (3, 112), (7, 400), (PROBES_MAX, 400)] {
        book.learn(at(1_000), &published(sent, 0, 0));
        assert_eq!(book.due(at(7)).since(at(1_000)).as_millis(), wait, "after {sent}");
    }
    assert_eq!(book.due(at(5_000)), at(5_000), "HalfOpen began later here");
}

#[test]
fn next_probe_waits_after_a_failure_but_not_a_success() {
    let mut book = ProbeBudget::default();
    assert_eq!(book.claim(at(0), 9), 1);
    assert_eq!(book.returned(9), Some(1));
    assert_eq!(book.returned(9), None);
    book.succeeded(1, None);
    assert_eq!(book.pool([].iter()), 1);
    assert_eq!(book.due(at(0)), at(0));
    assert_eq!(book.claim(at(50), 10), 2);
    book.failed(2);
    assert_eq!(book.pool([].iter()), 0);
    assert_eq!(book.due(at(0)), at(125));
}

#[test]
fn a_success_counts_only_above_the_last_failure_anybody_has_heard_of() {
    let mut book = ProbeBudget::default();
    book.learn(at(0), &published(4, 0, 0));
    book.claim(at(1), 1);
    book.succeeded(5, None);
    assert_eq!(
        book.pool([published(4, 0, 2), published(4, 3, 2)].iter()),
        3,
        "two of one that knows as much, and the own one"
    );
    book.learn(at(2), &published(4, 3, 2));
    assert_eq!(
        book.pool([published(4, 0, 2), published(4, 3, 2)].iter()),
        3,
        "two of one that knows as much, and the own one"
    );
    book.learn(at(3), &published(6, 6, 0));
    assert_eq!(book.pool([published(4, 3, 2)].iter()), 0);
    book.succeeded(5, None);
    assert_eq!(book.published().good, 0);
}

#[test]
fn impossible_probe_numbers_are_ignored() {
    let mut book = ProbeBudget::default();
    book.learn(at(0), &published(PROBES_MAX + 1, 0, 0));
    book.learn(at(0), &published(0, PROBES_MAX + 1, 0));
    assert_eq!(book, ProbeBudget::default());
    book.learn(at(0), &published(PROBES_MAX, 0, 0));
    assert_eq!(book.next(), PROBES_MAX + 1);
}

#[test]
fn every_tenth_of_a_second_twice_as_many_hosts_may_probe() {
    let mut book = ProbeBudget::default();
    let waits = |book: &ProbeBudget| (0..9).map(|rank| book.wait_of(rank).as_millis()).collect::<Vec<_>>();
    assert_eq!(waits(&book), [0, 100, 200, 200, 300, 300, 300, 300, 400]);
    let probe = book.claim(at(0), 1);
    book.succeeded(probe, None);
    book.pool([].into_iter());
    assert_eq!(waits(&book), [0, 20, 40, 40, 60, 60, 60, 60, 80], "after a success they come at once");
}
