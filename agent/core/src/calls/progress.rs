//! Describes the earlier success of the request that a call belongs to.

use std::time::Duration;

/// The latest successful call of the same request on this call's path. Libraries limit how many calls may refer to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of leading segments that the two calls' names share, or 0 without such a success.
    pub levels: u8,
    /// The time since the successful call ended.
    pub ago: Duration,
}
