//! How the reports of several hosts become one view.

use breaker_client::views::{ServiceSummary, Verdict};
use breaker_client::wire::{Operator, Recovery, State};

use super::*;
use crate::core::name::HostId;
use crate::history::host_report::{
    Balance, Buckets, Condition, Recovered, ReportPage, ServiceReport, Timestamp, Trouble,
};
use crate::history::incidents::Origin;
use crate::mail::RosterHost;

/// 2026-12-26T10:00:01Z.
const NOW_MS: u64 = 1_798_279_201_000;

fn ago(ago_ms: u64) -> Timestamp {
    Timestamp { unix_ms: NOW_MS - ago_ms, ago_ms }
}

fn healthy(service: &str) -> ServiceReport {
    ServiceReport {
        service: service.to_owned(),
        state: State::Closed,
        buckets: Some(Buckets { succeeded: vec![10, 50, 50, 50, 50, 50], ..Buckets::default() }),
        window: (100, 0),
        is_outlier: false,
        enforced_ppm: 1_000_000,
        trouble: None,
        recovered: None,
        is_retired: None,
        balance: None,
    }
}

fn troubled(service: &str, state: State, condition: Condition, ago_ms: u64) -> ServiceReport {
    let trouble = Trouble {
        condition,
        since: ago(ago_ms),
        origin: None,
        failures: vec![("http_503".to_owned(), 20), ("timeout".to_owned(), 1)],
        dependency: None,
        recovery: None,
        last_failure_ms: None,
        idle_ms: 0,
        unenforced: 0,
        undetected_ms: 0,
    };
    ServiceReport { state, trouble: Some(Box::new(trouble)), ..healthy(service) }
}

fn open(service: &str, ago_ms: u64) -> ServiceReport {
    troubled(service, State::Open, Condition::Open, ago_ms)
}

fn failing(window: (u64, u64)) -> ServiceReport {
    ServiceReport { window, ..troubled("pay", State::Closed, Condition::Failing, 4_000) }
}

fn with(mut report: ServiceReport, change: impl FnOnce(&mut Trouble)) -> ServiceReport {
    change(report.trouble.as_mut().unwrap());
    report
}

fn page(services: Vec<ServiceReport>) -> Option<(u64, ReportPage)> {
    Some((0, ReportPage { bucket_elapsed_ms: 1_000, services, ..ReportPage::default() }))
}

/// The view from host number `viewer`. The hosts are h0, h1 and so on, each with an age and a page if it answered.
fn seen_from(viewer: usize, pages: &[Option<(u64, ReportPage)>], digests: &[(HostId, ServiceReport)]) -> ServicesView {
    let host = |index: usize| RosterHost {
        last_contact: None,
        id: HostId::new(&format!("h{index}")),
        node: format!("h{index}"),
        zone: None,
        presence: if index == viewer { Presence::Myself } else { Presence::Live },
        address: None,
    };
    let hosts: Vec<RosterHost> = (0..pages.len()).map(host).collect();
    let reports = hosts.iter().zip(pages).map(|(host, page)| HostPages {
        host,
        pages: page.iter().map(|(age_ms, page)| (*age_ms, page)).collect(),
        is_complete: true,
    });
    let mut reports: Vec<_> = reports.collect();
    reports.swap(0, viewer);
    services::view(&HostReports::new(reports, digests, NOW_MS), "", 100)
}

/// The summary of a service with one report from each host.
fn merged(reports: Vec<ServiceReport>) -> ServiceSummary {
    let pages: Vec<_> = reports.into_iter().map(|report| page(vec![report])).collect();
    seen_from(0, &pages, &[]).services.remove(0)
}

#[test]
fn every_host_shows_the_same_outage_and_counts_a_missing_host() {
    let waiting = |trouble: &mut Trouble| trouble.recovery = Some(Recovery::Waiting { ms: 12_000 });
    let pages = [page(vec![]), page(vec![with(open("pay", 19_000), waiting)]), page(vec![open("pay", 21_000)]), None];
    let views = [0, 1, 2].map(|viewer| seen_from(viewer, &pages, &[]));
    assert!(views.iter().all(|view| view.services == views[0].services));
    assert_eq!(views[0].coverage.describe(), "3 of 4 hosts (no answer from h3)");
    let expected = [
        "pay: down for 21s, since 2026-12-26T09:59:40Z.",
        "Cause: HTTP 503.",
        "Affected: 2 of 2 hosts (h1, h2).",
        "Now: next probe in 12s.",
    ];
    assert_eq!(views[0].services[0].sentences(), expected);
}

#[test]
fn the_verdict_follows_the_hosts_that_have_calls() {
    let ramping = || troubled("pay", State::Ramping, Condition::Ramping, 9_000);
    let full =
        || with(ramping(), |trouble| trouble.recovery = Some(Recovery::Ramping { share_ppm: 1_000_000, next_ms: 0 }));
    let idle = || with(open("pay", 90_000), |trouble| trouble.idle_ms = 60_000);
    let quiet = || ServiceReport { window: (0, 0), buckets: Some(Buckets::default()), ..healthy("pay") };
    let busy =
        || ServiceReport { buckets: Some(Buckets { rejected: vec![900; 3], ..Buckets::default() }), ..open("pay", 1) };
    let hanging = |ms| ServiceReport { window: (0, 0), ..troubled("pay", State::Closed, Condition::Hanging(9), ms) };
    let forced = || troubled("pay", State::ForcedOpen, Condition::Overridden(None), 1_000);
    let expired = |has_failed: bool| {
        with(troubled("pay", State::HalfOpen, Condition::Open, 1_000), |trouble| {
            trouble.origin = Some(Origin { code: "operator_hold_over".to_owned(), text: String::new(), kind: None });
            trouble.failures.retain(|_| has_failed);
        })
    };
    for (index, (reports, verdict, affected)) in [
        (vec![open("pay", 1), quiet(), quiet()], Verdict::Down, 1),
        (vec![open("pay", 1), open("pay", 1), healthy("pay")], Verdict::Down, 2),
        (vec![open("pay", 1), healthy("pay")], Verdict::Degraded, 1),
        (vec![open("pay", 1), full(), full()], Verdict::Degraded, 3),
        (vec![open("pay", 1), ramping(), ramping()], Verdict::Recovering, 3),
        (vec![busy(), ramping(), ramping()], Verdict::Degraded, 3),
        (vec![idle()], Verdict::Down, 1),
        (vec![idle(), idle(), ramping()], Verdict::Recovering, 3),
        (vec![forced(), healthy("pay")], Verdict::Overridden, 1),
        (vec![forced(), open("pay", 1)], Verdict::Down, 1),
        (vec![expired(false), quiet()], Verdict::Overridden, 1),
        (vec![expired(true), quiet()], Verdict::Down, 1),
        (vec![failing((3, 3)), failing((2, 2))], Verdict::Down, 2),
        (vec![ServiceReport { state: State::MetricsOnly, ..failing((20, 20)) }], Verdict::Down, 1),
        (vec![hanging(30_000), quiet()], Verdict::Down, 1),
        (vec![hanging(20_000), quiet()], Verdict::Degraded, 1),
        (vec![hanging(30_000), healthy("pay")], Verdict::Degraded, 1),
        (vec![failing((10, 1)), failing((10, 1)), healthy("pay")], Verdict::Healthy, 0),
        (vec![failing((10, 2)), failing((10, 2)), failing((10, 2))], Verdict::Degraded, 3),
        (vec![failing((20, 6)), failing((10, 1)), healthy("pay"), healthy("pay")], Verdict::Degraded, 1),
    ]
    .into_iter()
    .enumerate()
    {
        let summary = merged(reports);
        assert_eq!((summary.verdict, summary.affected), (verdict, affected), "case {index}");
    }
}

#[test]
fn the_start_stays_when_an_outage_follows_an_unhealthy_host() {
    let outlier = ServiceReport { is_outlier: true, ..open("pay", 3_600_000) };
    let summary = merged(vec![outlier, open("pay", 5_000)]);
    assert_eq!(summary.lasted_ms, Some(3_600_000));
    assert_eq!(summary.progress.unwrap(), "probing; 1 unhealthy host; other hosts affected for 5s");
}

#[test]
fn the_start_stays_when_hosts_join_an_incident_or_recover() {
    let late = with(open("pay", 60_000), |trouble| trouble.undetected_ms = 50_000);
    let past = Recovered { began_ms: NOW_MS - 40_000, ended: ago(5_000), undetected_ms: 0, origin: None };
    let recovered = ServiceReport { recovered: Some(Box::new(past)), ..healthy("pay") };
    assert_eq!(merged(vec![late, open("pay", 40_000)]).lasted_ms, Some(40_000));
    assert_eq!(merged(vec![recovered, open("pay", 20_000)]).lasted_ms, Some(40_000));
}

#[test]
fn overrides_drills_and_shadow_mode_are_named() {
    let operator = Operator { uid: 0, reason: Some("wrong prices".to_owned()), ends_in_ms: Some(60_000) };
    let forced = merged(vec![troubled("pay", State::ForcedOpen, Condition::Overridden(Some(operator)), 1)]);
    assert_eq!(forced.cause.as_deref(), Some("force-open by root: wrong prices"));
    assert_eq!(forced.progress.as_deref(), Some("all calls rejected, expires in 60s"));
    let drilled = merged(vec![troubled("pay", State::Closed, Condition::Drill("calls fail".to_owned()), 1)]);
    assert_eq!((drilled.verdict, drilled.cause.as_deref()), (Verdict::Overridden, Some("drill: calls fail")));
    let shadow = || ServiceReport { enforced_ppm: 0, ..with(open("pay", 1), |trouble| trouble.unenforced = 70) };
    let shadow = merged(vec![shadow(), shadow()]);
    assert_eq!(shadow.progress.as_deref(), Some("shadow mode: would have rejected 140 calls; probing"));
}

#[test]
fn instances_count_for_their_service_until_they_are_retired() {
    let listed = |reports: Vec<ServiceReport>| {
        let row =
            |of: ServiceSummary| format!("{} {}: {}", of.service, of.verdict.as_str(), of.progress.unwrap_or_default());
        seen_from(0, &[page(reports)], &[]).services.into_iter().map(row).collect::<Vec<_>>()
    };
    let retired = || with(open("db/old", 90_000), |trouble| trouble.idle_ms = 60_000);
    assert_eq!(listed(vec![healthy("db"), healthy("db/a"), retired()]), ["db healthy: "]);
    let reported = ServiceReport {
        is_retired: Some(true),
        state: State::Open,
        buckets: Some(Buckets::default()),
        ..healthy("db/old")
    };
    assert_eq!(listed(vec![healthy("db"), reported, open("db/b", 1)])[0], "db down: 1 of 1 endpoint down");
    let wanted = ServiceReport { is_retired: Some(false), ..retired() };
    assert_eq!(listed(vec![healthy("db"), healthy("db/a"), wanted])[1], "db degraded: 1 of 2 endpoints down");
    let one = listed(vec![healthy("db"), healthy("db/a"), open("db/b", 1), retired()]);
    assert_eq!(one, ["db/b down: probing", "db degraded: 1 of 2 endpoints down"]);
    assert_eq!(listed(vec![healthy("db"), open("db/b", 1)])[0], "db down: 1 of 1 endpoint down");
    let slow = troubled("db/b", State::Closed, Condition::Slow, 1);
    assert_eq!(listed(vec![healthy("db"), healthy("db/a"), slow])[0], "db degraded: 1 of 2 endpoints degraded");
    let below = troubled("db/a", State::Closed, Condition::AncestorOpen("db".to_owned()), 1);
    assert_eq!(listed(vec![open("db", 1), below]), ["db down: probing"]);
}

#[test]
fn a_slow_dependency_is_no_cause_of_connection_errors() {
    let cause = |kind: &str| {
        let change =
            |of: &mut Trouble| (of.failures, of.dependency) = (vec![(kind.to_owned(), 9)], Some("db".to_owned()));
        merged(vec![with(open("pay", 1), change)]).cause.unwrap()
    };
    assert_eq!([cause("timeout"), cause("connect")], ["timeouts, caused by db", "connection errors"]);
}

#[test]
fn a_recovered_service_keeps_its_incident_for_a_while() {
    let origin =
        Some(Origin { code: "cluster_opened".to_owned(), text: String::new(), kind: Some("timeout".to_owned()) });
    let recovered = |began, ended| {
        let recovered =
            Recovered { undetected_ms: 0, began_ms: NOW_MS - began, ended: ago(ended), origin: origin.clone() };
        ServiceReport { recovered: Some(Box::new(recovered)), ..healthy("pay") }
    };
    let summary = merged(vec![recovered(60_000, 20_000), recovered(59_000, 15_000), recovered(600_000, 500_000)]);
    assert_eq!(summary.progress.as_deref(), Some("recovered from an incident of 45s: timeouts"));
    assert_eq!(summary.lasted_ms, Some(15_000));
    let instance = ServiceReport { service: "pay/a".to_owned(), ..recovered(9_000, 5_000) };
    let listed = seen_from(0, &[page(vec![healthy("pay"), instance])], &[]).services;
    let expected = Some("pay/a recovered from an incident of 4s: timeouts");
    assert_eq!((listed.len(), listed[0].progress.as_deref()), (1, expected));
}

#[test]
fn a_cached_report_lines_up_with_a_current_one() {
    let counted =
        |succeeded| ServiceReport { buckets: Some(Buckets { succeeded, ..Buckets::default() }), ..healthy("pay") };
    // The peer answered 1.5 s ago, near the end of the bucket that this host has since finished.
    let cached =
        ReportPage { bucket_elapsed_ms: 4_500, services: vec![counted(vec![90, 200, 300])], ..ReportPage::default() };
    let view = seen_from(0, &[page(vec![counted(vec![1, 10, 20, 30])]), Some((1_500, cached))], &[]);
    let traffic = &view.services[0].traffic;
    assert!(traffic.succeeded.ends_with(&[0, 330, 220]), "{traffic:?}");
    assert_eq!(traffic.until_ms, NOW_MS - 6_000);
    assert!((view.services[0].rates.succeeded - (11.0 / 6.0 + 290.0 / 9.5)).abs() < 1e-9);
}

#[test]
fn a_failure_digest_stands_in_for_a_host_that_did_not_answer() {
    let digests = [(HostId::new("h1"), ServiceReport { buckets: None, ..open("pay", 3_000) })];
    let alone = seen_from(0, &[page(vec![]), None], &digests).services.remove(0);
    assert!(alone.sentences()[0].starts_with("pay: down for at least 3s"), "{alone:?}");
    let both = seen_from(0, &[page(vec![open("pay", 2_000)]), None], &digests).services.remove(0);
    assert_eq!((both.affected, both.lasted_ms, both.is_since_estimated), (2, Some(2_000), true));
}

#[test]
fn a_row_says_when_failures_have_stopped() {
    let report = with(failing((20, 10)), |trouble| trouble.last_failure_ms = Some(12_000));
    assert_eq!(merged(vec![report]).progress.unwrap(), "calls succeed, last failure 12s ago");
}

#[test]
fn a_trend_needs_more_than_noise() {
    let progress = |failed: Vec<u64>| {
        let succeeded = failed.iter().map(|failed| 100 - failed).collect();
        let buckets = Some(Buckets { succeeded, failed, ..Buckets::default() });
        merged(vec![ServiceReport { buckets, ..with(failing((100, 30)), |trouble| trouble.since = ago(60_000)) }])
            .progress
            .unwrap()
    };
    assert_eq!(progress(vec![30, 30, 24, 24, 24, 31, 27, 25, 30, 26, 28, 27]), "30% of calls fail, steady");
    assert_eq!(progress(vec![15, 15, 40, 40, 40]), "15% of calls fail, improving");
    assert_eq!(progress(vec![40, 40, 15, 15, 15]), "40% of calls fail, worsening");
}

#[test]
fn the_largest_numbers_of_a_peer_do_not_overflow() {
    let most = vec![u64::MAX; 70];
    let buckets = Buckets { succeeded: most.clone(), failed: most.clone(), mean_us: most, ..Buckets::default() };
    let report = ServiceReport { buckets: Some(buckets), ..failing((u64::MAX, u64::MAX)) };
    let report = with(report, |trouble| trouble.since = Timestamp { unix_ms: u64::MAX, ago_ms: u64::MAX });
    assert_eq!(merged(vec![report.clone(), report]).since.as_deref(), Some("9999-12-31T23:59:59Z"));
}

#[test]
fn a_limit_without_a_trip_is_a_degradation() {
    for (state, condition, code, cause) in [
        (State::Closed, Condition::Hanging(9), "calls_overdue", "hanging calls"),
        (State::Ramping, Condition::Slow, "overloaded", "overload"),
    ] {
        let origin = Some(Origin { code: code.to_owned(), text: String::new(), kind: None });
        let report = with(troubled("pay", state, condition, 2_000), |trouble| trouble.origin = origin);
        let summary = merged(vec![report.clone(), healthy("pay")]);
        assert_eq!((summary.verdict, summary.cause.as_deref()), (Verdict::Degraded, Some(cause)));
        assert!(summary.progress.unwrap().starts_with("calls are limited"));
        assert!(merged(vec![ServiceReport { enforced_ppm: 0, ..report }]).progress.unwrap().starts_with("shadow mode"));
    }
}

#[test]
fn calls_that_hang_or_fail_on_one_instance_do_not_make_its_service_down() {
    let hanging = ServiceReport { window: (0, 0), ..troubled("pay", State::Closed, Condition::Hanging(9), 40_000) };
    for report in [hanging, failing((20, 20))] {
        for (is_confined, verdict) in [(true, Verdict::Degraded), (false, Verdict::Down)] {
            let balance = Some(Balance { in_use: 2, reduced: 1, is_confined, since: None });
            assert_eq!(merged(vec![ServiceReport { balance, ..report.clone() }]).verdict, verdict);
        }
    }
}

#[test]
fn a_host_that_saw_only_the_recovery_does_not_name_an_incident() {
    for (codes, cause) in [
        (["hanging", "hanging", "overloaded"], "hanging calls"),
        (["hanging", "overloaded", "overloaded"], "overload"),
        (["overloaded", "hanging", "hanging"], "overload"),
        (["slow", "slow", "overloaded"], "overload"),
    ] {
        let origins = codes.map(|code| Origin { code: code.to_owned(), text: String::new(), kind: None });
        assert_eq!(wording::cause_of_incident(origins.iter()).as_deref(), Some(cause), "{codes:?}");
    }
}
