//! Failure kinds and first failures: what is counted, when an outage begins and ends, and what peers' testimony adds.

use breaker_client::wire::{Outcome, ServiceDetails};

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Span;
use crate::core::cluster::peers::Channel;
use crate::core::digest::{FailureDigest, PeerReport};
use crate::core::name::{HostId, ServiceName};
use crate::mail::GossipNews;

fn details(stand: &mut Stand, client: &mut Client, service: &str) -> ServiceDetails {
    match stand.ask(client, Request::Details { service: Some(service.to_owned()), after: None, limit: 1 }) {
        Response::Details(mut page) => page.services.remove(0),
        other => panic!("{other:?}"),
    }
}

fn fail(stand: &mut Stand, client: &mut Client, service: &str, kind: &str) {
    let permit = stand.granted(client, service);
    stand.report(client, permit, CallReport::failure(kind));
}

fn well(stand: &mut Stand, client: &mut Client, calls: u32) {
    stand.ask(client, Request::ReportBatch { entries: vec![entry(S, CallReport::success(), calls)] });
}

#[test]
fn failures_are_counted_by_kind_however_it_is_spelled_and_at_every_level() {
    let mut stand = Stand::with("circuit_breaker: {exceptions: [connect, timeout]}");
    let mut client = stand.connect(Some(AGENT));
    for kind in ["ECONNREFUSED", "http_404", "ConnectionRefusedError"] {
        fail(&mut stand, &mut client, "shop/refunds", kind);
    }
    stand.pass(SECOND);
    let unasked = vec![entry("shop/refunds", CallReport::of(Outcome::Timeout), 5)];
    stand.ask(&mut client, Request::ReportBatch { entries: unasked });
    for service in ["shop", "shop/refunds"] {
        let told = details(&mut stand, &mut client, service).failures;
        let told: Vec<_> = told.iter().map(|of| (of.kind.as_str(), of.calls, of.last_ms, of.counts)).collect();
        let expected = [("timeout", 5, 0, true), ("ECONNREFUSED", 2, 1_000, true), ("http_404", 1, 1_000, false)];
        assert_eq!(told, expected, "{service}");
    }
}

#[test]
fn callers_who_gave_up_after_long_are_timeouts_and_those_in_a_hurry_are_nothing() {
    let mut stand = Stand::new();
    let mut client = stand.connect(None);
    let gave_up = |ms: u64| CallReport::of(Outcome::Abandoned).took(Duration::from_millis(ms));
    stand.ask(&mut client, Request::ReportBatch { entries: vec![entry(S, gave_up(300), 3), entry(S, gave_up(9), 5)] });
    let permit = stand.granted(&mut client, S);
    stand.report(&mut client, permit, gave_up(300));
    let failures = details(&mut stand, &mut client, S).failures;
    assert_eq!(failures.iter().map(|of| (of.kind.as_str(), of.calls)).collect::<Vec<_>>(), [("timeout", 4)]);
}

#[test]
fn a_burst_of_closed_long_polls_counts_as_three_timeouts_while_other_calls_succeed() {
    let mut stand = Stand::new();
    let mut client = stand.connect(None);
    let closed = |polls| entry(S, CallReport::of(Outcome::Abandoned).took(SECOND * 3), polls);
    stand.pass(SECOND * 5);
    let entries = vec![entry(S, CallReport::success(), 30), closed(500), closed(1), closed(1)];
    stand.ask(&mut client, Request::ReportBatch { entries });
    let status = stand.service(&mut client, S);
    assert_eq!((status.state, status.window.timeouts), (State::Closed, 3));
    // Nothing was answered while these waited.
    stand.pass(SECOND * 5);
    stand.ask(&mut client, Request::ReportBatch { entries: vec![closed(10)] });
    assert_eq!(stand.service(&mut client, S).state, State::Open);
}

#[test]
fn permitted_calls_that_were_out_for_long_are_listed_when_their_process_is_killed() {
    let mut stand = Stand::new();
    let (mut worker, mut other) = (stand.connect(None), stand.connect(None));
    for _ in 0..3 {
        stand.granted(&mut worker, S);
    }
    let silent = stand.granted(&mut other, S);
    stand.pass(SECOND);
    stand.granted(&mut worker, S);
    stand.disconnect(&worker);
    stand.report(&mut other, silent, CallReport::of(Outcome::Abandoned));
    let told = details(&mut stand, &mut other, S);
    assert_eq!(told.failures.iter().map(|of| (of.kind.as_str(), of.calls)).collect::<Vec<_>>(), [("timeout", 4)]);
    assert_eq!(told.first_failure.map(|first| (first.kind, first.ago_ms)), Some((Some("timeout".to_owned()), 0)));
    assert_eq!(stand.service(&mut other, S).window.timeouts, 4);
}

#[test]
fn an_application_with_endless_kinds_keeps_the_frequent_ones() {
    let mut stand =
        Stand::with("circuit_breaker: {failure_threshold: off, sliding_window: {minimum_throughput: 1000}}");
    let mut client = stand.connect(None);
    for number in 0..100 {
        fail(&mut stand, &mut client, S, "usual");
        fail(&mut stand, &mut client, S, &format!("odd {number}"));
    }
    let told = details(&mut stand, &mut client, S).failures;
    assert_eq!((told[0].kind.as_str(), told[0].calls, told.len()), ("usual", 100, 8));
}

#[test]
fn a_kind_that_a_policy_names_and_that_never_came_is_told_once_others_did() {
    let yaml = "circuit_breaker: {exceptions: [conect, timeout, http_999], ignore: [http_404], failure_criteria: {kinds: {http_999: {count: 2}}}}";
    let mut stand = Stand::with(yaml);
    let mut client = stand.connect(None);
    stand.granted(&mut client, S);
    assert!(details(&mut stand, &mut client, S).unseen.is_empty(), "nothing has failed");
    fail(&mut stand, &mut client, S, "HTTP 404");
    fail(&mut stand, &mut client, S, "ReadTimeout");
    assert_eq!(details(&mut stand, &mut client, S).unseen, ["conect", "http_999"]);
}

#[test]
fn a_trouble_began_with_the_first_failure_after_all_was_well() {
    let mut stand = Stand::with("circuit_breaker: {failure_threshold: 3, ramp: off, success_threshold: 1}");
    let mut client = stand.connect(None);
    let first = |stand: &mut Stand, client: &mut Client| {
        details(stand, client, S).first_failure.map(|first| (first.node, first.kind, first.ago_ms))
    };
    well(&mut stand, &mut client, 100);
    fail(&mut stand, &mut client, S, "one of many");
    well(&mut stand, &mut client, 1);
    assert_eq!(first(&mut stand, &mut client), None, "a few errors are no trouble");

    stand.pass(SECOND);
    for kind in ["connect", "http_503", "http_503"] {
        fail(&mut stand, &mut client, S, kind);
    }
    stand.pass(SECOND);
    assert_eq!(stand.service(&mut client, S).state, State::Open);
    let began = Some(("me".to_owned(), Some("connect".to_owned()), 1_000));
    assert_eq!(first(&mut stand, &mut client), began);

    stand.pass(SECOND * 30);
    let probe = stand.granted(&mut client, S);
    stand.report(&mut client, probe, CallReport::success());
    assert_eq!(stand.service(&mut client, S).state, State::Closed);
    assert_eq!(first(&mut stand, &mut client), None, "it is over");
}

#[test]
fn the_peer_that_has_been_failing_for_longest_had_the_first() {
    let mut stand = Stand::start("", GossipHealth::Running);
    let mut client = stand.connect(None);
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
        stand.receive(GossipNews::Report { peer_report: Box::new(peer_report), way: Channel::Alert });
    }
    let first = details(&mut stand, &mut client, S).first_failure.unwrap();
    assert_eq!((first.node.as_str(), first.kind, first.ago_ms), ("web-3", None, 768 + 200));
}
