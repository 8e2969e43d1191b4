//! Accounts of made-up runs.

use super::*;
use crate::metric::METRICS;
use crate::outcome::{Moment, SideOutcome};

fn outcome() -> Outcome {
    Outcome { mode: "gossip".to_owned(), summary: "no breaker tripped".to_owned(), ..Outcome::default() }
}

#[test]
fn only_the_figures_of_the_run_are_shown_with_units() {
    let metrics =
        [("first_trip_ms", Some(75.0)), ("recovered_ms", None), ("probes", Some(0.0)), ("overshoot", Some(1.25))];
    let metrics = metrics.map(|(name, value)| (name.to_owned(), value)).into();
    let rows: Vec<_> = figures::of(&metrics).into_iter().flat_map(|(_, rows)| rows).collect();
    let expected = [("time until the down service tripped", "75 ms"), ("peak load in recovery", "125 % of capacity")];
    assert_eq!(rows, expected.map(|(label, value)| (label, value.to_owned())));
}

#[test]
fn every_figure_is_a_metric() {
    for figure in figures::GROUPS.iter().flat_map(|(_, figures)| *figures) {
        assert!(METRICS.iter().any(|metric| metric.name == figure.metric), "{}", figure.metric);
        assert!(figure.label.len() <= LABEL_WIDTH, "{}", figure.label);
    }
}

#[test]
fn a_failed_check_has_a_line_of_its_own() {
    assert_eq!(checks(&outcome()), "Checks of the agents: 0 of 0 invariants held.");
    let failed = Outcome { unexpected: vec!["probes was 3, expected at most 1".to_owned()], ..outcome() };
    let expected = "Failed 1 check: 0 of 0 invariants held.\n\nFailed checks\n  probes was 3, expected at most 1\n";
    assert!(Account(&failed).to_string().contains(expected));
}

#[test]
fn the_headline_says_what_happened_to_the_callers() {
    for (requests, lost, expected) in [
        (0, 0, "No request was made."),
        (5_000, 0, "Callers lost none of 5,000 requests."),
        (5_000, 1, "Callers lost 1 of 5,000 requests (<0.1 %)."),
        (5_000, 1_250, "Callers lost 1,250 of 5,000 requests (25 %)."),
    ] {
        let mut outcome = outcome();
        outcome.callers.total = RequestFigures { requests, lost, ..RequestFigures::default() };
        assert_eq!(headline(&outcome), format!("{expected} No breaker tripped."));
    }
}

#[test]
fn an_account_fits_in_80_columns() {
    let side =
        SideOutcome { name: "n".repeat(64), failed_calls: u64::MAX, peak_load: Some(1e6), ..SideOutcome::default() };
    let partition =
        |sides| PartitionOutcome { at_s: 1.0, healed_s: Some(2.0), overlaps: true, until_s: 86_400.0, sides };
    let outcome = Outcome {
        scenario: "x".repeat(64),
        sim_seconds: 86_399.999,
        timeline: vec![Moment { at_s: 0.0, text: "word ".repeat(50) }],
        partitions: (1..=8).map(|sides| partition(vec![side.clone(); sides])).collect(),
        metrics: METRICS.iter().map(|metric| (metric.name.to_owned(), Some(86_400_000.0))).collect(),
        ..outcome()
    };
    let page = Account(&outcome).to_string();
    assert!(page.lines().all(|line| line.chars().count() <= PAGE), "{page}");
}
