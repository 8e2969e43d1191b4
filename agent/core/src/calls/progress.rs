//! What a call's request has already achieved.

use std::time::Duration;

/// The latest success of a call's request on the call's own path. Libraries bound the calls that may claim it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The leading segments that the two calls' names share, or 0 without such a success.
    pub levels: u8,
    /// The time since it ended.
    pub ago: Duration,
}
