//! Detects a hang from a run of abandoned calls, even if each caller waited only briefly.
//!
//! One short wait proves nothing: the caller may have cancelled a slow query. It counts once most calls have been
//! abandoned for a while. A wait that barely exceeds the usual latency needs more evidence: a [`Silence`].
//!
//! So a few cancelled queries trip nothing, but a hang trips although its callers leave early or have tight timeouts.

use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abandonments {
    /// The abandoned calls that answers have not outweighed.
    calls: u32,
    /// When the first of them began.
    since: MonoTime,
}

impl Abandonments {
    pub fn record(&mut self, began: MonoTime, calls: u32) {
        if self.calls == 0 {
            self.since = began;
        }
        self.calls = self.calls.saturating_add(calls).min(2 * MANY);
    }

    #[inline]
    pub fn record_answers(&mut self, calls: u32) {
        self.calls = self.calls.saturating_sub(calls.saturating_mul(ANSWER_WEIGHT));
    }

    /// Whether the run was long enough for a hang when a call began. Calls that are cancelled together do not confirm
    /// each other.
    pub fn show_hang(&self, now: MonoTime, waited: Duration) -> bool {
        let lasted = now.before(waited).since(self.since);
        // A single caller that cancels one call after another does not overlap with itself.
        let is_busy = self.calls >= MANY || waited * self.calls >= lasted * 2;
        self.calls >= ANSWER_WEIGHT && lasted >= if is_busy { LONG_WAIT } else { LONG_RUN }
    }
}

/// The calls since the latest answer that were abandoned after waiting longer than the usual latency.
///
/// Where callers leave early, only fast calls are answered, so such calls are common. A hang is a silence that has many
/// more of them than usual.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Silence {
    calls: u16,
    /// A moving sum of the calls of about [`SILENCES_KEPT`] earlier silences.
    earlier_calls: u16,
    /// When the first call began.
    since: MonoTime,
}

impl Silence {
    pub fn record(&mut self, began: MonoTime, calls: u32) {
        if self.calls == 0 {
            self.since = began;
        }
        self.calls = self.calls.saturating_add(calls.try_into().unwrap_or(u16::MAX));
    }

    /// Ends the silence. If it was long enough for a hang, it is left out of the usual length.
    #[inline]
    pub fn record_answer(&mut self) {
        let added = if self.is_long() { 0 } else { self.calls };
        self.earlier_calls = (self.earlier_calls - self.earlier_calls.div_ceil(SILENCES_KEPT)).saturating_add(added);
        self.calls = 0;
    }

    /// Whether the silence was long enough for a hang when a call began.
    pub fn shows_hang(&self, began: MonoTime) -> bool {
        self.is_long() && began.since(self.since) >= LONG_RUN
    }

    fn is_long(&self) -> bool {
        u32::from(self.calls) >= MANY + u32::from(self.earlier_calls)
    }
}

/// The number of silences in the moving sum. If answers come at random, only one silence in millions is this many times
/// as long as the mean.
const SILENCES_KEPT: u16 = 16;

/// The shortest wait or run that can show a hang, because a healthy service may pause for 400 ms.
pub const LONG_WAIT: Duration = Duration::from_millis(450);

const LONG_RUN: Duration = Duration::from_secs(2);

/// The calls that make a run long enough after [`LONG_WAIT`].
pub const MANY: u32 = 20;

/// A run grows only while more than three calls in four are abandoned.
const ANSWER_WEIGHT: u32 = 3;
