//! Tests the check that a limit has a cause (S15), and that the metrics count a limit as protection.

use breaker_agent::core::breaker::notice::Transition;
use breaker_agent::core::reason::{Overload, Reason};
use breaker_agent::core::time::MonoTime;

use super::*;

fn hang(service: &str) -> FaultKind {
    FaultKind::ServiceDown { service: service.to_owned(), mode: Down::Hang }
}

fn quota() -> FaultKind {
    FaultKind::RateLimit { service: "a".to_owned(), to: 1.0, retry_after: None }
}

/// Returns a world at `ms` that had a fault from 1 s to 2 s.
fn after(what: &FaultKind, ms: u64) -> Fixture {
    let fixture = fixture(2, vec![fault(1, 2, what.clone())]);
    fixture.until(1_000).fault(0, FaultEdge::Begins).until(2_000).fault(0, FaultEdge::Ends).until(ms);
    fixture
}

#[test]
fn a_limit_for_overdue_calls_needs_a_recent_hang_of_that_service() {
    for (what, ms, is_broken) in [
        (hang("a"), 12_400, false),
        (hang("a"), 12_600, true),
        (partition(0..1, 1..2), 2_000, false),
        (hang("b"), 2_000, true),
        (down(), 2_000, true),
        (quota(), 2_000, true),
        (FaultKind::Pause { hosts: vec![1] }, 2_000, true),
    ] {
        let fixture = after(&what, ms);
        fixture.world.limited(1, fixture.path("a"), "3 calls overdue");
        assert_eq!(breaks(&fixture, "S15"), is_broken, "{what:?} at {ms} ms");
    }
}

#[test]
fn a_ramp_from_closed_needs_a_recent_overload() {
    for (what, ms, is_broken) in [(quota(), 2_000, false), (quota(), 13_000, true), (hang("a"), 2_000, true)] {
        let reason = Reason::Overloaded(Overload::Peers { hosts: 2, callers: 2 });
        let (from, to) = (StateKind::Closed, StateKind::Ramping);
        let change = Notice::Changed(Transition { at: MonoTime::START, from, to, reason, retry_after: None });
        assert_eq!(breaks(after(&what, ms).notice(0, "a", &change), "S15"), is_broken, "{what:?} at {ms} ms");
    }
}

#[test]
fn a_limit_protects_a_host_but_is_no_trip() {
    let fixture = fixture(1, vec![fault(1, 9, hang("a"))]);
    fixture.until(1_000).fault(0, FaultEdge::Begins).until(1_500).world.limited(
        0,
        fixture.path("a"),
        "3 calls overdue",
    );
    fixture.until(5_000).changes(0, "a", StateKind::Open);
    assert_eq!((fixture.metric("all_protected_ms"), fixture.metric("first_trip_ms")), (Some(500.0), Some(4_000.0)));
}
