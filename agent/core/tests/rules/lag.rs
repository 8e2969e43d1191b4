//! A caller that is short of CPU, and says so.

use std::collections::VecDeque;
use std::time::Duration;

use breaker_core::backlog::{CallSource, Delays, InFlightChange};
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;

use crate::support::{Fixture, S};

/// An event loop whose calls all need the same number of turns.
struct Caller {
    fixture: Fixture,
    delays: Delays,
    /// The milliseconds for which each turn's calls have been in flight, the oldest first.
    ages: VecDeque<u64>,
}

const CALLS_PER_TURN: u32 = 5;

impl Caller {
    fn warmed_up() -> Self {
        let mut caller =
            Self { fixture: Fixture::new(Policy::default()), delays: Delays::new(1), ages: VecDeque::new() };
        (0..600).for_each(|_| caller.turn(10, 0, 1));
        caller
    }

    /// A turn of `ms`, by `late_ms` of which the loop is late. It begins calls, and ends those of `turns` ago.
    fn turn(&mut self, ms: u64, late_ms: u64, turns: usize) {
        self.delays.record(self.fixture.wait_ms(ms).now, Duration::from_millis(late_ms));
        self.ages.iter_mut().for_each(|age| *age += ms);
        self.ages.push_back(0);
        let took = self.ages.drain(..self.ages.len().saturating_sub(turns)).collect::<Vec<_>>();
        let source = CallSource { lag: self.delays.lag(), ..CallSource::default() };
        let change = InFlightChange { began: CALLS_PER_TURN, ended: CALLS_PER_TURN * took.len() as u32, source };
        self.fixture.context(|registry, context| {
            registry.track_in_flight(context, S, change);
            for ms in took {
                let call = Call { duration: Some(Duration::from_millis(ms)), ..Call::of(Outcome::Success) };
                registry.report_unasked(context, S, &call, CALLS_PER_TURN).expect("the name is valid");
            }
        });
    }

    fn is_restricted(&mut self) -> bool {
        let fixture = self.fixture.advance();
        fixture.registry.services().outlook_of(fixture.now, S).expect("it was called").needs_permit
    }
}

#[test]
fn calls_that_wait_for_their_caller_are_not_overdue() {
    let mut caller = Caller::warmed_up();
    for turn in 0..300 {
        caller.turn(200, 190, 20);
        assert!(!caller.is_restricted(), "turn {turn}");
    }
}

crate::needs_rule!(caller_lag, calls_that_wait_for_their_caller_are_not_overdue);

#[test]
fn a_latency_that_grows_with_the_lag_is_no_queue() {
    let mut caller = Caller::warmed_up();
    for ms in 20..300 {
        caller.turn(ms, ms - 10, 10);
        assert!(!caller.is_restricted(), "turns of {ms} ms");
    }
}

#[test]
fn a_hang_is_still_limited() {
    // The most turns of 100 ms, for a caller with and without lag.
    for (late_ms, bound) in [(90, 50), (0, 25)] {
        let mut caller = Caller::warmed_up();
        (0..100).for_each(|_| caller.turn(100, late_ms, 1));
        let is_limited = (0..bound).any(|_| {
            caller.turn(100, late_ms, usize::MAX);
            caller.is_restricted()
        });
        assert!(is_limited, "late by {late_ms} ms");
    }
}

#[test]
fn a_hang_after_heavy_work_is_limited_once_the_turns_are_short() {
    let mut caller = Caller::warmed_up();
    (0..60).for_each(|_| caller.turn(1_000, 990, 1));
    let is_limited = (0..70).any(|_| {
        caller.turn(100, 90, usize::MAX);
        caller.is_restricted()
    });
    assert!(is_limited);
}

#[test]
fn threads_that_share_little_cpu_time_are_no_queue() {
    let mut caller = Caller::warmed_up();
    for turn in 0..120 {
        caller.turn(100, 90, 1 + turn / 4);
        assert!(!caller.is_restricted(), "turn {turn}");
    }
}
