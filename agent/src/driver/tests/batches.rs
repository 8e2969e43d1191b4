//! Batches of outcomes: applied whole or not at all, and bounded so that the agent stays responsive.

use breaker_client::wire::{BATCH_MAX, Outcome, REPEAT_MAX, Receipt, SUCCESSES_MAX, Used};

use super::*;

fn batch(fixture: &mut Fixture, client: &mut Client, entries: Vec<BatchEntry>) -> Response {
    fixture.ask(client, Request::ReportBatch { entries })
}

fn counted(calls: u64) -> Response {
    Response::Reported(Receipt { counted: calls, ..Receipt::default() })
}

#[test]
fn a_batch_has_as_many_entries_as_allowed_and_not_one_more() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let one = entry(S, CallReport::success(), 1);
    assert_eq!(batch(&mut fixture, &mut client, vec![one.clone(); BATCH_MAX]), counted(BATCH_MAX as u64));
    let refusal = batch(&mut fixture, &mut client, vec![one; BATCH_MAX + 1]);
    assert_eq!(refused(&refusal), FailureCode::InvalidArgument);
    assert_eq!(fixture.service(&mut client, S).window.total, BATCH_MAX as u64);
}

#[test]
fn a_batch_is_limited_in_its_total_of_calls() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let of = |service: &str, repeat| entry(service, CallReport::of(Outcome::Ignored), repeat);
    for too_many in
        [vec![of(S, REPEAT_MAX + 1)], vec![of(S, REPEAT_MAX), of("other", 1)], vec![of(S, u32::MAX); BATCH_MAX]]
    {
        assert_eq!(refused(&batch(&mut fixture, &mut client, too_many)), FailureCode::InvalidArgument);
    }
    assert_eq!(fixture.page(&mut client, None, 1, WithPeers::No).agent.services, 0);
    let most = vec![of(S, REPEAT_MAX - 1), of("other", 1)];
    assert_eq!(batch(&mut fixture, &mut client, most), counted(u64::from(REPEAT_MAX)));
    assert_eq!(fixture.service(&mut client, S).window.total, 0);
}

/// A busy client has had many calls between two batches, and nearly all went well.
#[test]
fn a_million_successes_are_taken_in_and_not_one_more() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let of = |repeat| entry(S, CallReport::success().took(Duration::from_millis(3)), repeat);
    let half = SUCCESSES_MAX / 2;
    let too_many = batch(&mut fixture, &mut client, vec![of(half), of(half + 1)]);
    assert_eq!(refused(&too_many), FailureCode::InvalidArgument);
    assert_eq!(batch(&mut fixture, &mut client, vec![of(half), of(half)]), counted(u64::from(SUCCESSES_MAX)));
    let window = fixture.service(&mut client, S).window;
    assert_eq!((window.total, window.average_us), (u64::from(SUCCESSES_MAX), Some(3_000)));
    // Dropped outcomes are not processed one by one.
    fixture.pass(20 * SECOND);
    fixture.trip(&mut client, S);
    let dropped = Receipt { dropped: u64::from(SUCCESSES_MAX), ..Receipt::default() };
    assert_eq!(batch(&mut fixture, &mut client, vec![of(SUCCESSES_MAX)]), Response::Reported(dropped));
}

/// Fifteen failures of twenty calls trip, whatever comes after the fifth success.
#[test]
fn successes_taken_in_together_trip_where_one_by_one_would() {
    let mut fixture = Fixture::with("defaults: {circuit_breaker: {failure_threshold: off}}");
    let mut client = fixture.connect(None);
    let (bad, good) = (entry(S, CallReport::failure("a"), 15), entry(S, CallReport::success(), 100));
    assert_eq!(
        batch(&mut fixture, &mut client, vec![bad, good]),
        Response::Reported(Receipt { counted: 20, dropped: 95, untracked: 0 })
    );
    assert_eq!(fixture.service(&mut client, S).state, State::Open);
}

#[test]
fn nothing_of_a_batch_is_taken_in_if_anything_is_wrong_with_it() {
    let mut fixture = Fixture::with("unknown_services: refuse\nservices: {payments: {}}\n");
    let mut client = fixture.connect(None);
    let good = || entry(S, CallReport::failure("http_503"), 5);
    for (bad, code) in [
        (entry("", CallReport::success(), 1), FailureCode::InvalidName),
        (entry("a b", CallReport::success(), 0), FailureCode::InvalidName),
        (entry("stranger", CallReport::success(), 1), FailureCode::UnknownService),
        (entry(S, CallReport::failure(""), 1), FailureCode::InvalidArgument),
        (
            entry(S, CallReport { duration_us: Some(u64::MAX), ..CallReport::success() }, 1),
            FailureCode::InvalidArgument,
        ),
    ] {
        let answer = batch(&mut fixture, &mut client, vec![good(), bad.clone(), good()]);
        assert_eq!(refused(&answer), code, "{bad:?}");
    }
    assert_eq!(fixture.page(&mut client, None, 1, WithPeers::No).agent.services, 0);
    assert_eq!(fixture.counter(&mut client, "outcomes_reported"), 0);
}

#[test]
fn an_empty_batch_is_answered_with_nothing_counted() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    assert_eq!(batch(&mut fixture, &mut client, Vec::new()), counted(0));
    assert_eq!(batch(&mut fixture, &mut client, vec![entry(S, CallReport::success(), 0)]), counted(0));
}

/// The tenth failure opens the breaker; in Open an outcome without a permit is dropped.
#[test]
fn the_receipt_tells_counted_from_dropped() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let answer = batch(&mut fixture, &mut client, vec![entry(S, CallReport::failure("connect"), 12)]);
    assert_eq!(answer, Response::Reported(Receipt { counted: 10, dropped: 2, untracked: 0 }));
    assert_eq!(fixture.counter(&mut client, "outcomes_reported"), 12);
    assert_eq!(fixture.counter(&mut client, "outcomes_dropped"), 2);
    assert_eq!(fixture.counter(&mut client, "transitions"), 1);
}

#[test]
#[ignore = "needs an optimized build"]
fn outcomes_of_services_beyond_the_limit_are_said_to_be_untracked() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    operators::fill(&mut fixture, &mut root);
    let answer = batch(&mut fixture, &mut root, vec![entry("one-more", CallReport::success(), 3)]);
    assert_eq!(answer, Response::Reported(Receipt { untracked: 3, ..Receipt::default() }));
    assert_eq!(fixture.counter(&mut root, "calls_untracked"), 3);
}

/// Calls decided by the page count as demand, and their report is applied whole or not at all.
#[test]
fn calls_decided_by_the_page_are_told_of_in_bounds() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let used = |service: &str| Used { service: service.to_owned(), granted: 7, rejected: 2, under_way: 3 };
    for (services, code) in [
        (vec![used(S), used("a b")], FailureCode::InvalidName),
        (vec![used(S); BATCH_MAX + 1], FailureCode::InvalidArgument),
    ] {
        assert_eq!(refused(&fixture.ask(&mut client, Request::TellUsed { services })), code);
    }
    assert_eq!(fixture.page(&mut client, None, 1, WithPeers::No).agent.services, 0);
    assert_eq!(fixture.ask(&mut client, Request::TellUsed { services: vec![used(S)] }), Response::Done);
    let told = fixture.service(&mut client, S);
    assert_eq!((told.granted, told.rejected, told.window.total, told.in_flight), (7, 2, 0, 3));

    // Calls end one by one or with their connection. Neither counts as demand.
    let mut other = fixture.connect(None);
    let ending = |under_way| vec![Used { service: S.to_owned(), granted: 0, rejected: 0, under_way }];
    for (under_way, in_flight) in [(1 << 20, 3 + (1 << 20)), (1, 4)] {
        fixture.ask(&mut other, Request::TellUsed { services: ending(under_way) });
        assert_eq!(fixture.service(&mut other, S).in_flight, in_flight);
    }
    let absurd = Request::TellUsed { services: ending((1 << 20) + 1) };
    assert_eq!(refused(&fixture.ask(&mut other, absurd)), FailureCode::InvalidArgument);
    fixture.disconnect(&client);
    let told = fixture.service(&mut other, S);
    assert_eq!((told.granted, told.rejected, told.in_flight), (7, 2, 1));
}
