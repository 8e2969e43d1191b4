//! The ways in which the service misbehaves.

use std::time::Duration;

use breaker_core::outcome::{Call, Kind, Outcome};

#[derive(Clone, Copy)]
pub(crate) struct Scenario {
    pub(crate) lasts_ms: u64,
    /// How a call ends, by its start in milliseconds and the number of calls that reached the service before it.
    pub(crate) response: fn(u64, usize) -> Call,
    pub(crate) is_open_in_another_pool: bool,
}

pub(crate) const DEAD: Scenario = lasting(10, |_, _| refused());
pub(crate) const DEAD_IN_ALL_POOLS: Scenario = Scenario { is_open_in_another_pool: true, ..DEAD };
pub(crate) const DOWN_FOR_1S: Scenario = lasting(8, |at, _| if at < 1_000 { refused() } else { success() });
pub(crate) const FAILS_30_PERCENT: Scenario = lasting(10, |_, calls| fails_if(calls % 10 < 3));
pub(crate) const FAILS_60_PERCENT: Scenario = lasting(20, |_, calls| fails_if(calls % 5 < 3));
pub(crate) const FAILS_80_PERCENT: Scenario = lasting(10, |_, calls| fails_if(calls % 5 < 4));
pub(crate) const TIMES_OUT_30_PERCENT: Scenario =
    lasting(10, |_, calls| if calls % 10 < 3 { taking(10, Outcome::Timeout) } else { success() });
pub(crate) const TAKES_500MS: Scenario = lasting(10, |_, _| taking(500, Outcome::Success));
pub(crate) const HANGS: Scenario = lasting(10, |_, _| taking(60_000, Outcome::Timeout));
pub(crate) const RETRY_AFTER_3S: Scenario =
    lasting(10, |_, _| Call { retry_after: Some(Duration::from_secs(3)), ..failure() });
pub(crate) const DOWN_THEN_HANGS: Scenario =
    lasting(10, |at, _| if at < 1_000 { refused() } else { taking(60_000, Outcome::Timeout) });
pub(crate) const DOWN_THEN_CANCELLED: Scenario =
    lasting(10, |at, _| if at < 1_000 { refused() } else { taking(10, Outcome::Cancelled) });

pub(crate) const fn lasting(seconds: u64, response: fn(u64, usize) -> Call) -> Scenario {
    Scenario { lasts_ms: seconds * 1_000, response, is_open_in_another_pool: false }
}

pub(crate) fn success() -> Call {
    taking(10, Outcome::Success)
}

pub(crate) fn failure() -> Call {
    Call { kind: Kind::parse("http_503").ok(), ..taking(10, Outcome::Failure) }
}

fn refused() -> Call {
    Call { kind: Kind::parse("connection_refused").ok(), ..failure() }
}

fn fails_if(fails: bool) -> Call {
    if fails { failure() } else { success() }
}

pub(crate) fn taking(ms: u64, outcome: Outcome) -> Call {
    Call { duration: Some(Duration::from_millis(ms)), ..Call::of(outcome) }
}
