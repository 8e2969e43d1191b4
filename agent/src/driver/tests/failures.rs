//! Failure kinds and first failures: what is counted, when an outage begins and ends, and what peer reports add.

use breaker_client::wire::{Outcome, ServiceDetails};

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Span;
use crate::core::cluster::peers::Channel;
use crate::core::digest::{FailureDigest, PeerReport};
use crate::core::name::{HostId, ServiceName};
use crate::mail::GossipNews;

fn details(fixture: &mut Fixture, client: &mut Client, service: &str) -> ServiceDetails {
    match fixture.ask(client, Request::Details { service: Some(service.to_owned()), after: None, limit: 1 }) {
        Response::Details(mut page) => page.services.remove(0),
        other => panic!("{other:?}"),
    }
}

fn fail(fixture: &mut Fixture, client: &mut Client, service: &str, kind: &str) {
    let permit = fixture.granted(client, service);
    fixture.report(client, permit, CallReport::failure(kind));
}

fn well(fixture: &mut Fixture, client: &mut Client, calls: u32) {
    fixture.ask(client, Request::ReportBatch { entries: vec![entry(S, CallReport::success(), calls)] });
}

#[test]
fn failures_are_counted_by_kind_however_it_is_spelled_and_at_every_level() {
    let mut fixture = Fixture::with("circuit_breaker: {exceptions: [connect, timeout]}");
    let mut client = fixture.connect(Some(AGENT));
    for kind in ["ECONNREFUSED", "http_404", "ConnectionRefusedError"] {
        fail(&mut fixture, &mut client, "shop/refunds", kind);
    }
    fixture.pass(SECOND);
    let unasked = vec![entry("shop/refunds", CallReport::of(Outcome::Timeout), 5)];
    fixture.ask(&mut client, Request::ReportBatch { entries: unasked });
    for service in ["shop", "shop/refunds"] {
        let told = details(&mut fixture, &mut client, service).failures;
        let told: Vec<_> = told.iter().map(|of| (of.kind.as_str(), of.calls, of.last_ms, of.counts)).collect();
        let expected = [("timeout", 5, 0, true), ("ECONNREFUSED", 2, 1_000, true), ("http_404", 1, 1_000, false)];
        assert_eq!(told, expected, "{service}");
    }
}

#[test]
fn abandoned_calls_count_as_timeouts_only_after_a_long_wait() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let gave_up = |ms: u64| CallReport::of(Outcome::Abandoned).took(Duration::from_millis(ms));
    fixture
        .ask(&mut client, Request::ReportBatch { entries: vec![entry(S, gave_up(500), 3), entry(S, gave_up(9), 5)] });
    let permit = fixture.granted(&mut client, S);
    fixture.report(&mut client, permit, gave_up(500));
    let failures = details(&mut fixture, &mut client, S).failures;
    assert_eq!(failures.iter().map(|of| (of.kind.as_str(), of.calls)).collect::<Vec<_>>(), [("timeout", 4)]);
}

/// Reports `rounds` times, `every` ms apart, some successes of `latency` ms and some calls that were abandoned after `waited` ms.
fn after_abandoning(latency: u64, waited: u64, [answered, abandoned]: [u32; 2], every: u64, rounds: u32) -> State {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let took = |outcome, ms| entry(S, CallReport::of(outcome).took(Duration::from_millis(ms)), 1);
    fixture.ask(&mut client, Request::ReportBatch { entries: vec![took(Outcome::Success, latency); 16] });
    fixture.pass(SECOND);
    for _ in 0..rounds {
        fixture.pass(Duration::from_millis(every));
        let mut entries = vec![took(Outcome::Success, latency); answered as usize];
        entries.extend(vec![took(Outcome::Abandoned, waited); abandoned as usize]);
        fixture.ask(&mut client, Request::ReportBatch { entries });
    }
    fixture.service(&mut client, S).state
}

#[test]
fn cancelled_slow_queries_do_not_trip_a_fast_service() {
    for (calls, every, rounds) in [([0, 1], 100, 20), ([0, 60], 0, 1), ([1, 1], 100, 200), ([1, 3], 100, 200)] {
        assert_eq!(after_abandoning(1, 100, calls, every, rounds), State::Closed, "{calls:?}");
    }
    assert_eq!(after_abandoning(200, 250, [1, 9], 50, 200), State::Closed);
}

#[test]
fn a_hang_trips_although_callers_wait_only_briefly() {
    for (latency, waited, every, rounds) in
        [(1, 30, 30, 30), (1, 300, 1_000, 13), (200, 500, 50, 30), (200, 250, 50, 60), (2_000, 3_000, 3_000, 13)]
    {
        assert_eq!(after_abandoning(latency, waited, [0, 1], every, rounds), State::Open, "{latency}, {waited}");
    }
}

#[test]
fn a_late_call_counts_if_the_breaker_was_closed_throughout() {
    for (seconds, state) in [(1, State::Open), (20, State::Closed)] {
        let mut fixture = Fixture::new();
        let mut client = fixture.connect(None);
        well(&mut fixture, &mut client, 100);
        fixture.pass(SECOND * 5);
        let call = CallReport::of(Outcome::Timeout).took(SECOND * seconds).late();
        fixture.ask(&mut client, Request::ReportBatch { entries: vec![entry(S, call, 10)] });
        assert_eq!(fixture.service(&mut client, S).state, state, "after {seconds} s");
    }
}

#[test]
fn an_ignored_database_error_counts_only_if_the_policy_names_it() {
    for (policy, kind, state) in [
        ("{}", "sql_23505", State::Closed),
        ("{exceptions: [connect]}", "sql_23505", State::Closed),
        ("{exceptions: [sql_23]}", "sql_23505", State::Open),
        ("{exceptions: [IntegrityError]}", "sql_23505\x1fIntegrityError", State::Open),
        ("{exceptions: [sql_23], ignore: [sql_23505]}", "sql_23505", State::Closed),
        ("{failure_criteria: {kinds: {no_rows: {count: 5}}}}", "no_rows", State::Open),
        ("{exceptions: [HTTPError]}", "http_404", State::Closed),
        ("{exceptions: [HTTPError]}", "ignored\x1fHTTPError", State::Closed),
    ] {
        let mut fixture = Fixture::with(&format!("circuit_breaker: {policy}"));
        let mut client = fixture.connect(None);
        let call = CallReport { kind: Some(kind.to_owned()), ..CallReport::of(Outcome::Ignored) };
        fixture.ask(&mut client, Request::ReportBatch { entries: vec![entry(S, call, 30)] });
        assert_eq!(fixture.service(&mut client, S).state, state, "{policy}");
        assert_eq!(details(&mut fixture, &mut client, S).failures.is_empty(), state == State::Closed, "{policy}");
    }
}

#[test]
fn an_exceptions_list_that_matches_none_of_many_errors_raises_a_notice() {
    let mut fixture = Fixture::with("circuit_breaker: {exceptions: [conect, timeout], ignore: [declined]}");
    let mut client = fixture.connect(None);
    for (kind, calls, is_raised) in [
        ("declined", 50, false),
        ("connect", 19, false),
        ("connect", 1, true),
        ("timeout", 1, false),
        ("connect", 20, true),
    ] {
        (0..calls).for_each(|_| fail(&mut fixture, &mut client, S, kind));
        fixture.pass(SECOND * 2);
        assert_eq!(fixture.notices() == ["exceptions_unmatched"], is_raised, "{calls} of {kind}");
    }
    fixture.pass(SECOND * 600);
    assert!(fixture.notices().is_empty());
}

#[test]
fn a_burst_of_closed_long_polls_counts_as_three_timeouts_while_other_calls_succeed() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let closed = |polls| entry(S, CallReport::of(Outcome::Abandoned).took(SECOND * 3), polls);
    fixture.pass(SECOND * 5);
    let entries = vec![entry(S, CallReport::success(), 30), closed(500), closed(1), closed(1)];
    fixture.ask(&mut client, Request::ReportBatch { entries });
    let status = fixture.service(&mut client, S);
    assert_eq!((status.state, status.window.timeouts), (State::Closed, 3));
    // Nothing was answered while these waited.
    fixture.pass(SECOND * 5);
    fixture.ask(&mut client, Request::ReportBatch { entries: vec![closed(10)] });
    assert_eq!(fixture.service(&mut client, S).state, State::Open);
}

#[test]
fn permitted_calls_that_were_out_for_long_are_listed_when_their_process_is_killed() {
    let mut fixture = Fixture::new();
    let (mut worker, mut other) = (fixture.connect(None), fixture.connect(None));
    for _ in 0..3 {
        fixture.granted(&mut worker, S);
    }
    let silent = fixture.granted(&mut other, S);
    fixture.pass(SECOND);
    fixture.granted(&mut worker, S);
    fixture.disconnect(&worker);
    fixture.report(&mut other, silent, CallReport::of(Outcome::Abandoned));
    let told = details(&mut fixture, &mut other, S);
    assert_eq!(told.failures.iter().map(|of| (of.kind.as_str(), of.calls)).collect::<Vec<_>>(), [("timeout", 4)]);
    assert_eq!(told.first_failure.map(|first| (first.kind, first.ago_ms)), Some((Some("timeout".to_owned()), 0)));
    assert_eq!(fixture.service(&mut other, S).window.timeouts, 4);
}

#[test]
fn an_application_with_endless_kinds_keeps_the_frequent_ones() {
    let mut fixture =
        Fixture::with("circuit_breaker: {failure_threshold: off, sliding_window: {minimum_throughput: 1000}}");
    let mut client = fixture.connect(None);
    for number in 0..100 {
        fail(&mut fixture, &mut client, S, "usual");
        fail(&mut fixture, &mut client, S, &format!("odd {number}"));
    }
    let told = details(&mut fixture, &mut client, S).failures;
    assert_eq!((told[0].kind.as_str(), told[0].calls, told.len()), ("usual", 100, 8));
}

#[test]
fn unseen_policy_kinds_are_listed_after_other_failures() {
    let yaml = "circuit_breaker: {exceptions: [conect, timeout, sql_53, http_999], ignore: [http_404], failure_criteria: {kinds: {http_999: {count: 2}}}}";
    let mut fixture = Fixture::with(yaml);
    let mut client = fixture.connect(None);
    fixture.granted(&mut client, S);
    assert!(details(&mut fixture, &mut client, S).unseen.is_empty(), "nothing has failed");
    fail(&mut fixture, &mut client, S, "HTTP 404");
    fail(&mut fixture, &mut client, S, "ReadTimeout");
    assert_eq!(details(&mut fixture, &mut client, S).unseen, ["conect", "http_999"]);
}

#[test]
fn a_trouble_began_with_the_first_failure_after_all_was_well() {
    let mut fixture = Fixture::with("circuit_breaker: {failure_threshold: 3, ramp: off, success_threshold: 1}");
    let mut client = fixture.connect(None);
    let first = |fixture: &mut Fixture, client: &mut Client| {
        details(fixture, client, S).first_failure.map(|first| (first.node, first.kind, first.ago_ms))
    };
    well(&mut fixture, &mut client, 100);
    fail(&mut fixture, &mut client, S, "one of many");
    well(&mut fixture, &mut client, 3);
    assert_eq!(first(&mut fixture, &mut client), None, "a few errors are no trouble");

    fixture.pass(SECOND);
    for kind in ["connect", "http_503", "http_503"] {
        fail(&mut fixture, &mut client, S, kind);
    }
    fixture.pass(SECOND);
    assert_eq!(fixture.service(&mut client, S).state, State::Open);
    let began = Some(("me".to_owned(), Some("connect".to_owned()), 1_000));
    assert_eq!(first(&mut fixture, &mut client), began);

    fixture.pass(SECOND * 30);
    let probe = fixture.granted(&mut client, S);
    fixture.report(&mut client, probe, CallReport::success());
    assert_eq!(fixture.service(&mut client, S).state, State::Closed);
    assert_eq!(first(&mut fixture, &mut client), None, "it is over");
}

#[test]
fn the_peer_that_has_been_failing_for_longest_had_the_first() {
    let mut fixture = Fixture::start("", GossipHealth::Running);
    let mut client = fixture.connect(None);
    // All calls of the last second failed and those before went well; the other has failed for four.
    let counts = |failed: [u32; 7]| [1, 4, 16, 64, 256, 1_000, 4_000].into_iter().zip(failed);
    for (host, failed, age) in
        [("web-2", [1, 4, 16, 64, 64, 64, 64], 100), ("web-3", [1, 4, 16, 64, 256, 256, 256], 200)]
    {
        let mut digest = FailureDigest::of(ServiceName::parse(S).unwrap(), StateKind::Closed);
        for (span, (calls, failed)) in digest.spans.iter_mut().zip(counts(failed)) {
            *span = Span { calls, failed };
        }
        let peer_report =
            PeerReport { host: HostId::new(host), incarnation: 1, age: Duration::from_millis(age), digest };
        fixture.receive(GossipNews::Report { peer_report: Box::new(peer_report), way: Channel::Alert });
    }
    let first = details(&mut fixture, &mut client, S).first_failure.unwrap();
    assert_eq!((first.node.as_str(), first.kind, first.ago_ms), ("web-3", None, 768 + 200));
}
