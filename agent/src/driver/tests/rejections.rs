//! Rejections name their cause, and appear in the events, the views and the record of periods.

use breaker_client::views::{RejectionCause, RejectionPeriod};
use breaker_client::wire::workers::{PoolReport, SizeSource};
use breaker_client::wire::{DRILL, DrillReport, DrillState, Faults, Outcome, Used};

use super::*;
use crate::history::host_report::{Cursor, Scope};

const STEP: Duration = Duration::from_millis(50);

fn periods(fixture: &Fixture) -> Vec<RejectionPeriod> {
    fixture.driver.rejections_of(fixture.now, S).periods
}

fn counts(fixture: &Fixture) -> Vec<(String, u64, bool)> {
    periods(fixture).into_iter().map(|period| (period.code, period.calls, period.is_ongoing)).collect()
}

/// The measured value, the limit, and the first setting with its source.
fn facts(cause: Option<RejectionCause>) -> String {
    let RejectionCause { measured, limit, settings, .. } = cause.unwrap();
    let setting = &settings[0];
    format!("{} / {} / {}: {} ({})", measured.unwrap(), limit.unwrap(), setting.key, setting.value, setting.source)
}

fn limit_events(fixture: &mut Fixture, client: &mut Client) -> Vec<String> {
    let request = Request::Events { service: None, after: None, within_ms: None, limit: 100 };
    let Response::Events(page) = fixture.ask(client, request) else { panic!("no events") };
    let code = |event| if let Event::Exceeded { reason, .. } = event { Some(reason.code) } else { None };
    page.events.into_iter().filter_map(|recorded| code(recorded.event)).collect()
}

fn reject_by_page(fixture: &mut Fixture, client: &mut Client, service: &str, rejected: u32) {
    fixture.ask(
        client,
        Request::TellUsed { services: vec![Used { service: service.into(), granted: 0, rejected, under_way: 0 }] },
    );
}

fn with_baseline(yaml: &str) -> (Fixture, Client) {
    let mut fixture = Fixture::start(yaml, GossipHealth::Running);
    let mut client = fixture.connect(Some(OPERATOR));
    for _ in 0..300 {
        let permit = fixture.granted(&mut client, S);
        fixture.report(&mut client, permit, CallReport::success().took(Duration::from_millis(20)));
        fixture.pass(STEP);
    }
    (fixture, client)
}

fn pool(held: u32, rejected: u32) -> PoolReport {
    PoolReport { service: S.into(), workers: 8, source: SizeSource::Option, held, rejected, ..PoolReport::default() }
}

#[test]
fn each_trip_condition_is_explained_by_its_own_key() {
    let (failure, slow) = (CallReport::failure("http_503"), CallReport::success().took(6 * SECOND));
    let timeout = CallReport::of(Outcome::Timeout);
    for (policy, call, expected) in [
        ("", &failure, "10 failures in a row / 10 / failure_threshold: 10 (default)"),
        ("failure_threshold: 3", &failure, "3 failures in a row / 3 / failure_threshold: 3 (test.yaml:2)"),
        ("failure_threshold: off", &failure, "(20 of 20 calls) / 50 % / failure_criteria.error_rate: 50% (default)"),
        (
            "failure_criteria: {slow_call_rate: 80%}",
            &slow,
            "/ 80 % / failure_criteria.slow_call_rate: 80% (test.yaml:2)",
        ),
        ("failure_criteria: {failure_count: 4}", &failure, "/ 4 / failure_criteria.failure_count: 4 (test.yaml:2)"),
        (
            "failure_criteria: {kinds: {http_503: {count: 2}}}",
            &failure,
            "/ 2 / failure_criteria.kinds.http_503.count: 2 (test.yaml:2)",
        ),
        (
            "failure_criteria: {average_response_time: 1s}",
            &slow,
            "6.0s / 1.0s / failure_criteria.average_response_time: 1s (test.yaml:2)",
        ),
        (
            "failure_threshold: off, failure_criteria: {error_rate: off, timeout_rate: 30%}",
            &timeout,
            "/ 30 % / failure_criteria.timeout_rate: 30% (test.yaml:2)",
        ),
    ] {
        let mut fixture = Fixture::with(&format!("services:\n  {S}: {{circuit_breaker: {{{policy}}}}}"));
        let mut client = fixture.connect(Some(USER));
        for _ in 0..20 {
            fixture.ask(&mut client, Request::ReportBatch { entries: vec![entry(S, call.clone(), 1)] });
        }
        let current = facts(fixture.driver.rejections_of(fixture.now, S).current);
        assert!(current.ends_with(expected), "{policy}: {current}");
        fixture.acquire(&mut client, S);
        assert_eq!(facts(periods(&fixture).remove(0).cause), current);
    }
}

#[test]
fn probes_and_the_ramp_name_the_trip_and_the_record_outlasts_a_restart() {
    let yaml = "circuit_breaker: {recovery_timeout: 20s, success_threshold: 1, ramp: {steps: [10%]}}";
    let mut fixture = Fixture::with(yaml);
    let mut client = fixture.connect(Some(USER));
    fixture.trip(&mut client, S);
    reject_by_page(&mut fixture, &mut client, "payments/a", 4);
    fixture.pass(20 * SECOND);
    let probe = fixture.granted(&mut client, S);
    let Response::Rejected(rejection) = fixture.acquire(&mut client, S) else { panic!("a second probe") };
    assert_eq!(rejection.reason.code, "probes_out");
    assert_eq!(rejection.reason.text, "10 failures in a row (limit 10); 1 probe in flight (the limit)");
    assert_eq!(counts(&fixture), [("consecutive_failures".into(), 5, true)], "a quiet caller's outage is one period");

    // Only a busy service needs a ramp.
    for _ in 0..20 {
        fixture.pass(STEP);
        reject_by_page(&mut fixture, &mut client, S, 50);
    }
    fixture.report(&mut client, probe, CallReport::success());
    reject_by_page(&mut fixture, &mut client, S, 9);
    let ramp = periods(&fixture).remove(0).cause;
    assert!(ramp.as_ref().unwrap().text.starts_with("10 failures in a row (limit 10); recovering: 10 %"), "{ramp:?}");
    assert!(facts(ramp).contains("/ ramp.steps: "));
    fixture.pass(6 * SECOND);
    assert_eq!(counts(&fixture), [("ramping".into(), 9, false), ("consecutive_failures".into(), 1_005, false)]);
    assert!(limit_events(&mut fixture, &mut client).is_empty(), "transitions are the events of a trip");

    let (saved, before) = (fixture.saved(), periods(&fixture));
    let mut next = Fixture::with("circuit_breaker: {failure_threshold: 99}");
    next.driver = next.driver.restored(saved, SECOND);
    assert_eq!(periods(&next), before, "the settings are those of that time");
    assert_eq!(next.driver.rejections_of(next.now, S).gaps.len(), 1, "rejections since the last save are unknown");
}

#[test]
fn each_limit_has_events_a_period_and_a_part_in_the_host_s_report() {
    type Overload = fn(&mut Fixture, &mut Client);
    let hang: Overload = |fixture, client| drop(fixture.acquire(client, S));
    let fill: Overload = |fixture, client| drop(fixture.driver.take_pool(fixture.now, client.id, pool(6, 1)));
    for (yaml, overload, code, expected) in [
        ("", hang, "calls_overdue", "half of the assumed pool / workers: "),
        ("circuit_breaker: {max_concurrent: 2}", hang, "max_concurrent", "/ 2 / max_concurrent: 2 (test.yaml:1)"),
        (
            "",
            fill,
            "pool_full",
            "hold 6 of 8 workers / three for each spare worker: 6 if no other service or endpoint holds any / workers: 8 (BREAKERD_W",
        ),
    ] {
        let (mut fixture, mut client) = with_baseline(yaml);
        for _ in 0..80 {
            overload(&mut fixture, &mut client);
            fixture.pass(STEP);
        }
        let rejected = fixture.service(&mut client, S).rejected;
        assert_eq!(counts(&fixture), [(code.into(), rejected, true)]);
        let reported = fixture.report_page(Scope::Service(S.into()), Cursor::default()).detail.unwrap().rejections;
        assert_eq!(reported, periods(&fixture));
        let facts = facts(periods(&fixture).remove(0).cause);
        assert!(facts.contains(expected), "{facts}");

        fixture.driver.apply(fixture.now, Mail::Gone { connection: client.id, by_shutdown: true });
        fixture.pass(10 * SECOND);
        let mut reader = fixture.connect(Some(USER));
        assert_eq!(limit_events(&mut fixture, &mut reader), [code, "limit_over"]);
    }
}

#[test]
fn a_client_s_rejection_that_no_rule_explains_is_unconfirmed() {
    let (mut fixture, mut client) = with_baseline("circuit_breaker: {max_concurrent: 2}");
    reject_by_page(&mut fixture, &mut client, S, 3);
    assert_eq!(counts(&fixture), [("unconfirmed".into(), 3, true)]);
    assert_eq!(fixture.driver.rejections_of(fixture.now, S).current, None);
}

/// Runs a drill that delays each call by ten seconds. Returns its report, and the codes of the agent's rejections.
fn delay_drill(yaml: &str, report: impl Fn(u32) -> Option<PoolReport>) -> (Fixture, DrillReport, Vec<String>) {
    let (mut fixture, mut client) = with_baseline(&format!("drills: on\n{yaml}"));
    let faults = Faults { fail_ppm: 0, delay_ms: 10_000, hosts_ppm: 1_000_000, for_ms: 15_000 };
    fixture.ask(&mut client, Request::Drill { service: S.into(), faults });
    let (mut delayed, mut codes) = (Vec::new(), Vec::new());
    for _ in 0..1_200 {
        for (_, permit) in delayed.extract_if(.., |(until, _)| *until <= fixture.now).collect::<Vec<_>>() {
            fixture.report(&mut client, permit, CallReport::success().took(10 * SECOND + Duration::from_millis(20)));
        }
        let report = report(delayed.len() as u32);
        let is_rejected = report.as_ref().is_some_and(|report| report.rejected > 0);
        report.map(|report| fixture.driver.take_pool(fixture.now, client.id, report));
        match (!is_rejected).then(|| fixture.acquire(&mut client, S)) {
            None => {}
            Some(Response::Delayed(wait)) => {
                delayed.push((fixture.now + 10 * SECOND, wait.answer.unwrap().id.unwrap()));
            }
            Some(Response::Rejected(rejection)) => codes.push(rejection.reason.code),
            Some(granted) => {
                fixture.report(&mut client, permit(granted), CallReport::success().took(Duration::from_millis(20)));
            }
        }
        fixture.pass(STEP);
    }
    let Response::Drills(mut drills) = fixture.ask(&mut client, Request::Drills) else { panic!("no drills") };
    (fixture, drills.remove(0), codes)
}

#[test]
fn the_rejections_of_a_delay_drill_are_its_own() {
    type Report = fn(u32) -> Option<PoolReport>;
    let (unknown, known): (Report, Report) = (|_| None, |held| Some(pool(held, (held >= 6).into())));
    for (yaml, report) in [("", unknown), ("circuit_breaker: {max_concurrent: 4}", unknown), ("", known)] {
        let (mut fixture, drill, codes) = delay_drill(yaml, report);
        let mut client = fixture.connect(Some(USER));
        let rejected = fixture.service(&mut client, S).rejected;
        assert!(rejected > 100 && codes.iter().all(|code| code == DRILL), "{yaml}: {rejected} {codes:?}");
        assert_eq!((&drill.state, drill.has_passed()), (&DrillState::Over, Some(true)), "{yaml}: {drill:?}");
        assert_eq!(drill.hosts[0].refused, rejected);
        assert!(periods(&fixture).iter().all(|period| period.code == DRILL));
        assert_eq!(periods(&fixture).iter().map(|period| period.calls).sum::<u64>(), rejected);
        assert!(
            fixture.driver.recorder.incidents(fixture.now, crate::core::outage::IncidentsOf::All).is_empty(),
            "{yaml}"
        );
        assert_eq!(fixture.driver.engine.services().view(S).unwrap().in_flight, 0);
    }
}
