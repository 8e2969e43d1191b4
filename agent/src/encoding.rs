//! Building blocks of answers: durations in whole units, states and reasons as protocol types, and encoded sizes.

use std::time::Duration;

use breaker_client::wire::{FRAME_MAX, Reason, State as WireState, to_bytes};

use crate::core::breaker::state::StateKind;
use crate::core::reason::Reason as Why;

/// Whole milliseconds, rounded down. For ages.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Whole milliseconds, rounded up. For waits, so that a client does not retry too early.
pub(crate) fn millis_up(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// Whole microseconds, rounded down.
pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

pub(crate) fn reason(why: &Why) -> Reason {
    Reason { code: why.code().to_owned(), text: why.to_string() }
}

pub(crate) fn state(kind: StateKind) -> WireState {
    match kind {
        StateKind::Closed => WireState::Closed,
        StateKind::Open => WireState::Open,
        StateKind::HalfOpen => WireState::HalfOpen,
        StateKind::ForcedOpen => WireState::ForcedOpen,
        StateKind::Disabled => WireState::Disabled,
        StateKind::MetricsOnly => WireState::MetricsOnly,
        StateKind::Ramping => WireState::Ramping,
    }
}

/// Takes up to `limit` items that fit in `room` bytes. Also returns whether any are left.
pub(crate) fn page<T: serde::Serialize>(items: impl Iterator<Item = T>, room: usize, limit: usize) -> (Vec<T>, bool) {
    let (mut page, mut room) = (Vec::new(), room);
    for item in items {
        let len = encoded_len(&item);
        if len > room || page.len() == limit {
            return (page, true);
        }
        room -= len;
        page.push(item);
    }
    (page, false)
}

/// The encoded size of a value. If encoding fails, which it does for none of ours, the value counts as too large.
pub(crate) fn encoded_len<T: serde::Serialize>(value: &T) -> usize {
    to_bytes(value).map_or(FRAME_MAX, |bytes| bytes.len())
}

/// Bytes of a page beside the agent and its services: ids, lengths, and the name of the next page.
pub(crate) const PAGE_RESERVE: usize = 512;
