//! Pages of made-up runs.

use super::*;
use crate::outcome::Moment;
use crate::series::{Band, HostState, Lane, Series};

const HOSTILE: &str = "payments/<b>";

/// A minute of a service that is down for a third of it, seen by two isolated hosts.
fn outcome(demand: f64) -> Outcome {
    let each = |down: f64, up: f64| (0..600).map(|bin| if (200..400).contains(&bin) { down } else { up }).collect();
    let service = ServiceSeries {
        name: HOSTILE.to_owned(),
        succeeded: each(0.0, demand),
        failed: each(2.0, 0.0),
        rejected: each(demand - 2.0, 0.0),
        offered: each(2.0, demand),
        capacity: each(0.0, 240.0),
        queue_delay: each(0.0, 40.0),
    };
    let lane = |letter| {
        let state = |letter, is_isolated| HostState { letter, is_isolated };
        let states = vec![(0.0, state('C', false)), (20.0, state(letter, true)), (45.0, state('C', false))];
        Lane { zone: Some("<b>".to_owned()), states }
    };
    let series = Series {
        step_s: 0.1,
        services: vec![service],
        more_services: 1,
        bands: vec![Band { from_s: 20.0, to_s: 40.0, label: format!("Outage of {HOSTILE}") }],
        lanes: vec![lane('O'), lane('C')],
    };
    let timeline = vec![Moment { at_s: 20.0, text: HOSTILE.to_owned() }];
    Outcome { hosts: 4, sim_seconds: 60.0, summary: HOSTILE.to_owned(), timeline, series, ..Outcome::default() }
}

#[test]
fn a_page_is_whole_and_fetches_nothing() {
    let page = page(&outcome(200.0));
    assert!(page.starts_with("<!DOCTYPE html>") && page.ends_with("</html>\n"));
    assert_eq!(
        ["<svg", "</svg>", "class=\"fault\""].map(|tag| page.matches(tag).count()),
        [3; 3],
        "calls, queue, hosts"
    );
    for outside in ["src=", "href=", "<script", "url(", "@import"] {
        assert!(!page.contains(outside), "{outside}");
    }
    // The one address there is names a vocabulary.
    assert_eq!(page.matches("http").count(), page.matches("http://www.w3.org/2000/svg").count());
    assert!(page.contains("Not shown: 1 more service.") && page.contains("Not shown: 2 more hosts."));
}

#[test]
fn an_isolated_host_shows_whether_it_rejects() {
    let page = page(&outcome(200.0));
    let stripe = format!("fill=\"{}\"/>", lanes::ISOLATED);
    let isolated: Vec<_> = page.lines().filter(|line| line.contains(&stripe)).collect();
    assert!(isolated.len() == 2 && isolated[0].ends_with(">O</text>") && isolated[1].ends_with(">C</text>"), "{page}");
}

#[test]
fn names_mean_nothing_to_a_browser() {
    let text = || HOSTILE.to_owned();
    let medians = Medians { names: vec![text()], groups: vec![(text(), vec![(text(), vec![text()])])] };
    let compared = ComparisonPage { title: text(), headline: text(), medians, notes: vec![text()] };
    for page in [page(&outcome(200.0)), comparison(&compared, &[outcome(200.0)])] {
        assert!(page.contains("payments/&lt;b&gt;") && !page.contains("<b>"));
    }
}

#[test]
fn the_modes_of_a_comparison_have_the_same_scale() {
    let medians = Medians { names: vec!["one".to_owned(), "other".to_owned()], groups: Vec::new() };
    let page = comparison(&ComparisonPage { medians, ..ComparisonPage::default() }, &[outcome(200.0), outcome(900.0)]);
    assert_eq!(page.matches(">900</text>").count(), 2);
}

#[test]
fn a_large_capacity_does_not_flatten_the_calls() {
    let page = page(&outcome(10.0));
    assert!(page.contains(">10</text>") && page.contains("above the scale"), "{page}");
}

#[test]
fn a_run_without_series_or_with_odd_numbers_has_a_page() {
    assert!(!page(&Outcome::default()).contains("NaN"));
    let mut odd = outcome(200.0);
    odd.series.services[0].offered = vec![f64::NAN, f64::INFINITY, -1.0, 1e300];
    odd.series.services[0].failed.clear();
    let page = page(&odd);
    assert!(!page.contains("NaN") && !page.contains("inf"), "{page}");
}
