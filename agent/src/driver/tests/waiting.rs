//! Callers that stop waiting, and either report it or just disconnect.

use breaker_client::wire::{Outcome as WireOutcome, Waiting, WindowStatus};

use super::*;

/// Reports waiting calls as (count, milliseconds), kills the client, and returns the service's state and window.
fn after_a_kill(fixture: &mut Fixture, told: &[(u32, u64)]) -> (State, WindowStatus) {
    let (mut worker, mut other) = (fixture.connect(None), fixture.connect(None));
    for (calls, for_ms) in told {
        let services = vec![Waiting { service: S.to_owned(), calls: *calls, for_ms: *for_ms }];
        assert_eq!(fixture.ask(&mut worker, Request::TellWaiting { services }), Response::Done);
    }
    fixture.disconnect(&worker);
    fixture.acquire(&mut other, S);
    let status = fixture.service(&mut other, S);
    (status.state, status.window)
}

#[test]
fn calls_of_a_killed_worker_that_were_out_for_long_are_timeouts() {
    let (state, window) = after_a_kill(&mut Fixture::new(), &[(9, 500)]);
    assert_eq!((state, window.timeouts, window.consecutive_failures), (State::Closed, 9, 9));
    assert_eq!(after_a_kill(&mut Fixture::new(), &[(10, 500)]).0, State::Open);
}

#[test]
fn calls_that_had_only_begun_or_have_ended_since_say_nothing() {
    for told in [&[(50, 20)][..], &[(50, 500), (0, 0)]] {
        let (state, window) = after_a_kill(&mut Fixture::new(), told);
        assert_eq!((state, window.total), (State::Closed, 0), "{told:?}");
    }
}

#[test]
fn good_calls_in_a_batch_set_the_latency_baseline() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let took = |outcome, ms: u64| CallReport { duration_us: Some(ms * 1_000), ..CallReport::of(outcome) };
    let batch = |call, repeat| Request::ReportBatch { entries: vec![entry(S, call, repeat)] };
    for _ in 0..10 {
        fixture.ask(&mut client, batch(CallReport::success(), 100));
        fixture.ask(&mut client, batch(took(WireOutcome::Success, 200), 1));
    }
    fixture.ask(&mut client, batch(took(WireOutcome::Abandoned, 599), 50));
    assert_eq!(fixture.service(&mut client, S).window.timeouts, 0);
    fixture.ask(&mut client, batch(took(WireOutcome::Abandoned, 600), 10));
    assert_eq!(fixture.service(&mut client, S).window.timeouts, 10);
}
