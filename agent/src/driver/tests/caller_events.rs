//! Outcomes whose meaning depends on the service's other calls.

use breaker_client::wire::Outcome;

use super::*;
use crate::history::host_report::Condition;

const STRICT: &str = "circuit_breaker: {failure_threshold: 2, recovery_timeout: 10s}";

fn report(fixture: &mut Fixture, client: &mut Client, call: CallReport, calls: u32) {
    fixture.ask(client, Request::ReportBatch { entries: vec![entry(S, call, calls)] });
}

fn succeed(fixture: &mut Fixture, client: &mut Client, seconds: u32) {
    for _ in 0..seconds * 20 {
        fixture.pass(SECOND / 20);
        report(fixture, client, CallReport::success().took(SECOND / 30), 1);
    }
}

fn of_kind(outcome: Outcome, kind: &str) -> CallReport {
    CallReport { kind: Some(kind.to_owned()), ..CallReport::of(outcome) }
}

#[test]
fn the_calls_of_a_stopped_process_count_only_if_it_was_stuck() {
    for (is_stuck, state) in [(false, State::Closed), (true, State::Open)] {
        let mut fixture = Fixture::with(STRICT);
        let (mut stopped, mut other) = (fixture.connect(None), fixture.connect(None));
        succeed(&mut fixture, &mut stopped, 5);
        fixture.send(&mut stopped, vec![acquire(S, WireHold::Connection); 3]);
        succeed(&mut fixture, if is_stuck { &mut other } else { &mut stopped }, 5);
        fixture.disconnect(&stopped);
        assert_eq!(fixture.service(&mut other, S).state, state);
    }
}

#[test]
fn usual_long_calls_are_excused_after_a_drain() {
    let mut fixture = Fixture::with(STRICT);
    let (mut stopped, mut other) = (fixture.connect(None), fixture.connect(None));
    for _ in 0..60 {
        report(&mut fixture, &mut stopped, CallReport::success().took(SECOND * 15), 1);
        succeed(&mut fixture, &mut stopped, 1);
    }
    fixture.send(&mut stopped, vec![acquire(S, WireHold::Connection); 8]);
    succeed(&mut fixture, &mut stopped, 1);
    fixture.pass(SECOND * 5);
    fixture.disconnect(&stopped);
    assert_eq!(fixture.service(&mut other, S).window.failed, 0);
}

#[test]
fn a_pool_timeout_is_excused_only_while_the_service_answers() {
    let mut fixture = Fixture::with(STRICT);
    let mut client = fixture.connect(None);
    succeed(&mut fixture, &mut client, 5);
    for (silence, state) in [(1, State::Closed), (5, State::Open)] {
        fixture.pass(SECOND * silence);
        report(&mut fixture, &mut client, of_kind(Outcome::Timeout, "pool_timeout").took(SECOND * 2), 20);
        assert_eq!(fixture.service(&mut client, S).state, state);
        let listed = fixture.driver.recorder.failures().by_kind(&ServiceName::parse(S).unwrap());
        let calls = |counts| listed.iter().find(|kind| kind.counts == counts).map(|kind| kind.calls);
        assert_eq!((calls(false), calls(true)), (Some(20), (state == State::Open).then_some(20)));
    }
}

#[test]
fn refused_writes_are_shown_and_trip_only_if_the_policy_lists_them() {
    for (policy, expected) in [
        ("failure_threshold: 2", Some(Condition::Failing)),
        ("failure_threshold: 2, exceptions: [sql_25006]", Some(Condition::Open)),
        ("ignore: [sql_25006]", None),
    ] {
        let mut fixture = Fixture::with(&format!("circuit_breaker: {{{policy}}}"));
        let mut client = fixture.connect(None);
        succeed(&mut fixture, &mut client, 10);
        for _ in 0..50 {
            report(&mut fixture, &mut client, of_kind(Outcome::Ignored, "sql_25006"), 2);
            report(&mut fixture, &mut client, CallReport::success(), 1);
            fixture.pass(SECOND / 10);
        }
        assert_eq!(fixture.reported().trouble.map(|trouble| trouble.condition), expected, "{policy}");
    }
}

#[test]
fn an_incidents_failed_calls_include_excused_pool_timeouts() {
    let mut fixture = Fixture::with("circuit_breaker: {}");
    let mut client = fixture.connect(None);
    succeed(&mut fixture, &mut client, 10);
    for _ in 0..50 {
        report(&mut fixture, &mut client, of_kind(Outcome::Failure, "http_500"), 1);
        report(&mut fixture, &mut client, CallReport::success(), 2);
        fixture.pass(SECOND / 10);
    }
    let name = ServiceName::parse(S).unwrap();
    let failed = |fixture: &Fixture| fixture.driver.recorder.ledger().latest(&name).unwrap().cost.failed;
    let before = failed(&fixture);
    report(&mut fixture, &mut client, of_kind(Outcome::Timeout, "pool_timeout").took(SECOND), 7);
    assert_eq!(failed(&fixture), before + 7);
}

/// Within a second, nineteen calls time out after 5 ms, and one ends as `patient` says. Returns whether that was allowed.
fn call_beside_impatient_ones(fixture: &mut Fixture, client: &mut Client, patient: &CallReport) -> bool {
    let premature = CallReport::of(Outcome::Timeout).took(SECOND / 200);
    let mut call = |call: &CallReport| {
        fixture.pass(SECOND / 20);
        let Response::Granted(granted) = fixture.acquire(client, S) else { return false };
        fixture.report(client, granted.id.unwrap(), call.clone());
        true
    };
    for _ in 0..19 {
        call(&premature);
    }
    call(patient)
}

#[test]
fn timeouts_far_below_the_usual_latency_neither_trip_nor_delay_a_recovery() {
    let (answer, hang) = (CallReport::success().took(SECOND / 30), CallReport::of(Outcome::Timeout).took(SECOND * 2));
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    succeed(&mut fixture, &mut client, 2);
    let mut run = |call, seconds| {
        let allowed = (0..seconds).filter(|_| call_beside_impatient_ones(&mut fixture, &mut client, call)).count();
        (allowed, fixture.service(&mut client, S).state)
    };
    assert_eq!(run(&answer, 30), (30, State::Closed));
    for seconds in [12, 80] {
        assert_ne!(run(&hang, seconds).1, State::Closed);
    }
    let (allowed, state) = run(&answer, 30);
    assert!(allowed >= 25 && state == State::Closed, "{allowed}, {state:?}");
}

#[test]
fn short_timeouts_alone_keep_a_breaker_open() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    succeed(&mut fixture, &mut client, 5);
    let unconnected = CallReport::of(Outcome::Timeout).took(SECOND / 200);
    let allowed = (0..60).filter(|_| call_beside_impatient_ones(&mut fixture, &mut client, &unconnected)).count();
    assert!(allowed < 15, "{allowed}");
}

#[test]
fn a_short_timeout_counts_if_it_is_near_the_usual_latency_or_nothing_succeeds() {
    for (ms, silence, state) in [(5, 0, State::Closed), (5, 2, State::Open), (25, 0, State::Open)] {
        let mut fixture = Fixture::with(STRICT);
        let mut client = fixture.connect(None);
        succeed(&mut fixture, &mut client, 5);
        fixture.pass(SECOND * silence);
        report(&mut fixture, &mut client, CallReport::of(Outcome::Timeout).took(Duration::from_millis(ms)), 20);
        assert_eq!(fixture.service(&mut client, S).state, state, "{ms} ms, after {silence} s");
    }
}

#[test]
fn a_timeout_counts_beside_answers_that_are_too_few_or_too_quick_to_compare() {
    for (answers, ms, timeouts) in [(2, 50, 1), (3, 50, 0), (20, 4, 1), (20, 6, 0)] {
        let mut fixture = Fixture::new();
        let mut client = fixture.connect(None);
        for _ in 0..answers {
            report(&mut fixture, &mut client, CallReport::success().took(Duration::from_millis(ms)), 1);
            fixture.pass(SECOND / 10);
        }
        report(&mut fixture, &mut client, CallReport::of(Outcome::Timeout).took(Duration::ZERO), 1);
        assert_eq!(fixture.service(&mut client, S).window.failed, timeouts, "{answers} answers in {ms} ms");
    }
}

#[test]
fn a_quiet_caller_keeps_its_service_beside_impatient_ones() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    for round in 0..40 {
        report(&mut fixture, &mut client, CallReport::success().took(SECOND), 1);
        for _ in 0..30 {
            fixture.pass(SECOND / 10);
            report(&mut fixture, &mut client, CallReport::of(Outcome::Timeout).took(SECOND / 10), u32::from(round > 2));
        }
        assert_eq!(fixture.service(&mut client, S).state, State::Closed, "round {round}");
    }
}
