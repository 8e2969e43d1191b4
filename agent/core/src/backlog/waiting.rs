//! Lets calls wait, unsent, until it is known whether overdue ones hang or are only late.
//!
//! A call that was sent keeps its worker until its timeout, but a waiting call can give it back. So where a
//! [limit](super::limit) would reject a call, a client that can wait is told to wait. A late answer then lets all calls
//! pass for as long as that answer took. Otherwise they are rejected once several calls are *stuck*: later than a pause
//! or a slowdown of 2.5 s explains.
//!
//! Calls from a pool of a known size wait only in a stall, and only once the service holds a sixteenth of the workers.
//! That keeps a total hang from taking the service's whole share, and with it the workers of this application's own
//! callers. Any late answer releases these calls. They wait for as long as it takes to detect a total hang, unless the
//! service holds its whole share. The library cannot end that wait: once the application's callers hold back too, no
//! further call arrives to be rejected.
//!
//! Those callers can still be affected. If the database of `cart` hangs, the requests that are stuck in `cart` can fill
//! the pool of its caller `web`, especially a smaller one. `web` then loses all its calls to `cart`, unless the
//! database has a `max_concurrent`.

use std::time::Duration;

use super::ages::{count, since};
use super::limit::STALL_MIN;
use super::{Backlog, CallSource};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    /// Until when a late answer explains the overdue calls.
    explained_until: MonoTime,
    /// The same, but only for late answers that were not late enough to count as stuck.
    harmless_until: MonoTime,
    /// Until when there are callers that have an assumed pool and cannot wait.
    has_immediate_until: MonoTime,
    /// Until when there are callers that have a known pool and can wait.
    has_known_until: MonoTime,
}

impl Waiting {
    #[inline]
    pub(super) fn record_source(&mut self, until: MonoTime, source: CallSource) {
        match source {
            CallSource { knows_pool: false, can_wait: false, .. } => self.has_immediate_until = until,
            CallSource { knows_pool: true, can_wait: true, .. } => self.has_known_until = until,
            _ => {}
        }
    }

    pub(super) fn has_immediate(&self, now: MonoTime) -> bool {
        now < self.has_immediate_until
    }
}

impl Backlog {
    /// Records a late answer. If no other calls are overdue, it is only the usual tail of the latency, and is ignored.
    pub(super) fn explain_overdue(&mut self, now: MonoTime, took: Duration) {
        if self.pile.is_some() || self.limit.is_some() {
            self.waiting.explained_until = self.waiting.explained_until.max(now + took);
            if took <= self.stuck_after() {
                self.waiting.harmless_until = self.waiting.harmless_until.max(now + took);
            }
        }
    }

    /// Whether the calls that are overdue since `from` are only a harmless slowdown.
    pub(super) fn is_only_slow(&self, now: MonoTime, from: MonoTime) -> bool {
        now < self.waiting.harmless_until && self.older_than(now, from, self.stuck_after()) < self.assumed_share() / 2
    }

    /// Whether a stall would concern pools of a known size.
    pub(super) fn stalls_known_pools(&self, now: MonoTime) -> bool {
        let is_large = count(self.ages.all()) >= self.known_share();
        is_large && (self.waiting.explained_until..self.waiting.has_known_until).contains(&now)
    }

    pub(super) fn known_share(&self) -> u64 {
        (self.pool.workers() / 16).into()
    }

    /// Returns when a call asks again, unless the wait under a limit that began at `began` is over.
    pub(super) fn next_attempt(
        &self,
        now: MonoTime,
        began: MonoTime,
        from: MonoTime,
        knows_pool: bool,
    ) -> Option<MonoTime> {
        let has_room = knows_pool && self.pool.crowded_until < began;
        let longest = if has_room { self.hang_time() } else { self.stuck_after() };
        let began = began.max(self.holds_since.unwrap_or_default());
        let began = began.max(Some(self.waiting.harmless_until).filter(|until| *until <= now).unwrap_or_default());
        let pause = (PAUSE_PER_CALL * self.activity.rate().min(u16::MAX.into()) as u32).clamp(PAUSE_MIN, PAUSE_MAX);
        (now < began + longest && self.older_than(now, from, longest) < STALL_MIN).then(|| now + pause)
    }

    fn stuck_after(&self) -> Duration {
        HARMLESS + self.baseline.usual().map_or(Duration::ZERO, |usual| usual.p90)
    }

    fn older_than(&self, now: MonoTime, from: MonoTime, age: Duration) -> u64 {
        let overdue = since(self.ages.overdue(), from);
        count(&overdue[..overdue.partition_point(|cohort| now.since(cohort.began) >= age)])
    }
}

/// A delay of 2.5 s, and the time for its answers to be reported.
pub(crate) const HARMLESS: Duration = Duration::from_millis(2_750);

/// The pause between attempts grows with the calls a second, which keeps all attempts near 5,000 a second.
const PAUSE_PER_CALL: Duration = Duration::from_micros(400);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
