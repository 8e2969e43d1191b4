//! Tests how views are scored, by showing the world true and false views of scripted calls.

use std::ops::Range;

use breaker_client::views::{IncidentSummary, ServiceSummary, Verdict};
use breaker_client::wire::{Cost, Incident, IncidentReport};

use super::*;
use crate::plan::{Down, Fault, FaultKind};
use crate::world::FaultEdge;
use crate::world::calls::AttemptOutcome;
use crate::world::tests::{Fixture, fault, run};

const TROUBLE: Range<u64> = 20..100;

/// Makes 20 calls a second for 160 s, of which `failing` fail. `look` runs in each second.
fn play(faults: &[Fault], failing: impl Fn(u64) -> u64, look: impl Fn(&Fixture, u64)) -> Score {
    let fixture = Fixture::of(&run(2, &["a"], faults.to_vec()));
    let injects = faults.iter().any(|fault| matches!(fault.what, FaultKind::ServiceErrors { .. }));
    let failure = if injects { AttemptOutcome::Made } else { AttemptOutcome::Failed };
    for second in 0..160 {
        let now = fixture.until(second * 1_000).now();
        for (index, fault) in faults.iter().enumerate() {
            if fault.at == now {
                fixture.fault(index, FaultEdge::Begins);
            } else if fault.at + fault.lasts.unwrap() == now {
                fixture.fault(index, FaultEdge::Ends);
            }
        }
        for call in 0..20 {
            fixture.call(call as usize % 2, "a", if call < failing(second) { failure } else { AttemptOutcome::Good });
        }
        look(&fixture, second);
    }
    let state = fixture.world.lock();
    state.views.judge(&state.facts)
}

fn trouble(what: FaultKind, failing: u64, look: impl Fn(&Fixture, u64)) -> Score {
    play(&[fault(TROUBLE.start, TROUBLE.end, what)], |second| if TROUBLE.contains(&second) { failing } else { 0 }, look)
}

fn outage(look: impl Fn(&Fixture, u64)) -> Score {
    trouble(FaultKind::ServiceDown { service: "a".to_owned(), mode: Down::Refuse }, 20, look)
}

fn errors(rate: f64) -> FaultKind {
    FaultKind::ServiceErrors { service: "a".to_owned(), rate, mode: Down::Refuse }
}

fn coverage(answered: u64) -> Coverage {
    Coverage { hosts: 2, answered, ..Coverage::default() }
}

fn show(fixture: &Fixture, row: ServiceSummary) {
    let services = vec![ServiceSummary { service: "a".to_owned(), ..row }];
    fixture.world.viewed_services(
        0,
        fixture.now(),
        &ServicesView { coverage: coverage(2), services, ..Default::default() },
    );
}

/// Shows a verdict during a period, and `healthy` otherwise.
fn verdict_in(period: Range<u64>, verdict: Verdict) -> impl Fn(&Fixture, u64) {
    move |fixture, second| {
        let verdict = if period.contains(&second) { verdict } else { Verdict::Healthy };
        show(fixture, ServiceSummary { verdict, ..Default::default() });
    }
}

/// Lists incidents at 150 s, each with its start, its end and its failures.
fn listing(incidents: &[(u64, Option<u64>, u64)]) -> impl Fn(&Fixture, u64) {
    let summary = |&(start, end, failed): &(u64, Option<u64>, u64)| {
        let incident = Incident {
            service: "a".to_owned(),
            ago_ms: (150 - start) * 1_000,
            noticed_by: None,
            noticed_ms: None,
            lasted_ms: end.map(|end| (end - start) * 1_000),
            recovered: true,
            hosts: 2,
        };
        let report = IncidentReport { incident, first_cause: None, cost: Cost { failed, ..Cost::default() } };
        IncidentSummary {
            report,
            cause: None,
            is_override: false,
            is_end_unknown: false,
            is_overload: false,
            would_reject: 0,
            shadow: None,
            outage: None,
        }
    };
    let incidents = incidents.iter().map(summary).collect();
    let view = HistoryView { coverage: coverage(2), incidents, ..Default::default() };
    move |fixture, second| {
        if second == 150 {
            fixture.world.viewed_incidents(0, fixture.now(), &view);
        }
    }
}

fn metric(score: &Score, name: &str) -> Option<f64> {
    score.metrics().find(|(known, _)| known == name).unwrap().1
}

#[track_caller]
fn assert_untrue(score: &Score, text: &str) {
    let violation = score.invariant().first_violation.unwrap_or_default();
    assert!(violation.contains(text), "expected {text:?} in {violation:?}");
}

#[test]
fn a_verdict_may_lag_by_five_seconds_and_linger_for_ten() {
    let score = outage(verdict_in(25..110, Verdict::Down));
    assert_eq!((metric(&score, "right_verdicts"), metric(&score, "false_alarms")), (Some(1.0), Some(0.0)));
    let late = outage(verdict_in(26..111, Verdict::Down));
    assert!(late.invariant().held);
    assert_eq!(late.into_wrong_views().iter().map(|wrong| wrong.at_s).collect::<Vec<_>>(), [25.0, 110.0]);
}

#[test]
fn a_lasting_wrong_verdict_is_untrue() {
    for verdict in [Verdict::Healthy, Verdict::Degraded, Verdict::Recovering, Verdict::Overridden] {
        let score = outage(verdict_in(TROUBLE, verdict));
        assert_eq!(metric(&score, "right_verdicts"), Some(0.0));
        assert_untrue(&score, "truth: down");
    }
    assert_untrue(&outage(verdict_in(20..160, Verdict::Down)), "truth: healthy");
}

#[test]
fn a_lasting_overload_is_degraded() {
    let overload =
        |verdict| trouble(FaultKind::Capacity { service: "a".to_owned(), to: 0.001 }, 10, verdict_in(TROUBLE, verdict));
    assert_eq!(metric(&overload(Verdict::Degraded), "right_verdicts"), Some(1.0));
    assert_untrue(&overload(Verdict::Recovering), "truth: degraded");
    assert_untrue(&overload(Verdict::Down), "truth: degraded");
}

#[test]
fn few_errors_are_healthy_and_a_tenth_is_either() {
    assert_untrue(&trouble(errors(0.05), 1, verdict_in(TROUBLE, Verdict::Degraded)), "truth: healthy");
    for verdict in [Verdict::Healthy, Verdict::Degraded] {
        assert_eq!(trouble(errors(0.1), 2, verdict_in(TROUBLE, verdict)).into_wrong_views(), []);
    }
    assert_untrue(&trouble(errors(0.2), 4, verdict_in(TROUBLE, Verdict::Healthy)), "truth: degraded");
}

#[test]
fn a_view_is_judged_only_if_its_hosts_are_known() {
    for (answered, right) in [(1, None), (2, Some(0.0))] {
        let view = ServicesView { coverage: coverage(answered), ..Default::default() };
        let score = outage(|fixture, _| fixture.world.viewed_services(0, fixture.now(), &view));
        assert_eq!(metric(&score, "right_verdicts"), right);
    }
}

#[test]
fn a_start_that_moves_is_untrue() {
    let score = outage(|fixture, second| {
        if TROUBLE.contains(&second) {
            let lasted_ms = Some((second - if second < 60 { 20 } else { 60 }) * 1_000);
            show(fixture, ServiceSummary { verdict: Verdict::Down, lasted_ms, ..Default::default() });
        }
    });
    assert_eq!((metric(&score, "moved_starts"), metric(&score, "start_error_ms")), (Some(1.0), Some(39_000.0)));
    assert_untrue(&score, "start at 60.0 s; truth: it began at 20 to 21 s");
}

#[test]
fn a_slow_climb_is_only_worsening() {
    for (trend, wrong) in [("worsening", 0.0), ("steady", 1.0), ("improving", 1.0)] {
        let look = |fixture: &Fixture, second| {
            let progress = (second >= 90).then(|| format!("calls fail, {trend}"));
            show(fixture, ServiceSummary { verdict: Verdict::Degraded, progress, ..Default::default() });
        };
        assert_eq!(metric(&play(&[], |second| second / 20, look), "wrong_trends"), Some(wrong), "{trend}");
    }
}

#[test]
fn a_true_incident_has_no_error() {
    let score = outage(listing(&[(20, Some(100), 1_600)]));
    assert_eq!(["start_error_ms", "end_error_ms", "missing_failures"].map(|name| metric(&score, name)), [Some(0.0); 3]);
    assert_eq!(score.into_wrong_views(), []);
}

#[test]
fn untrue_incidents_are_caught() {
    assert_untrue(&outage(listing(&[])), "no incident");
    assert_untrue(&outage(listing(&[(50, Some(100), 1_600)])), "start at 50.0 s");
    assert_untrue(&outage(listing(&[(20, Some(50), 1_600)])), "end at 50.0 s");
    assert_untrue(&outage(listing(&[(20, None, 1_600)])), "ongoing incident");
    assert_untrue(&outage(listing(&[(20, Some(100), 400)])), "failures in incidents: 400");
    assert_untrue(&outage(listing(&[(130, Some(140), 0), (20, Some(100), 1_600)])), "the service was healthy");
}
