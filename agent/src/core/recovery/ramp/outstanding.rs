//! The calls of a ramp that have not ended: how many there are, and which have taken too long.

use std::collections::BTreeMap;
use std::time::Duration;

use super::delays::{BORNE, DELAY_NONE, Delays};
use crate::core::time::MonoTime;

/// How long a granted call may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallLimits {
    /// Before its caller gives up, where that is known.
    pub timeout: Option<Duration>,
    /// Before its permit is worth nothing; without an end where its caller would be missed.
    pub lease: Duration,
}

/// Calls that have not ended, by number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Outstanding {
    calls: BTreeMap<u64, PendingCall>,
    /// How long one of them may take before it is too late: whoever waits for little must not hold up all others.
    pub(super) limit: Duration,
    /// Whether half of the calls are late by half of what can be borne. Another one would only wait behind them.
    pub(super) is_late: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PendingCall {
    pub(super) at: MonoTime,
    /// How much later than usual it may end.
    borne: Duration,
    slow_at: MonoTime,
    /// When nobody will say any more how it ended: its permit is worth nothing, or it takes four times what is too late.
    /// Somebody who only asked, and never called, must not keep the place of others for long.
    until: MonoTime,
}

impl Outstanding {
    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn begin(&mut self, now: MonoTime, number: u64, usual: Duration, limits: CallLimits) {
        let limit = bearable(usual, limits.timeout);
        let borne = limit.saturating_sub(usual);
        self.limit = if self.calls.is_empty() { limit } else { self.limit.max(limit) };
        let until = now + limits.lease.min((limit * 4).max(MISSED_MIN));
        let call = PendingCall { at: now, borne, slow_at: now + limit, until };
        self.calls.insert(number, call);
    }

    pub(super) fn end(&mut self, now: MonoTime, number: u64) -> Option<PendingCall> {
        let call = self.calls.remove(&number)?;
        self.is_late = self.is_late && self.are_late(now);
        Some(call)
    }

    /// What the calls under way have met so far. One that is not late yet says nothing.
    pub(super) fn so_far(&self, now: MonoTime, usual: Duration) -> Delays {
        let delays = self.awaited(now).map(|call| call.delay(now, usual));
        delays
            .filter(|delay| *delay >= DELAY_NONE)
            .fold(Delays::default(), |seen, delay| seen + Delays::delayed_by(delay))
    }

    /// Looks how late the calls are, and forgets those that nobody will report any more.
    pub(super) fn look(&mut self, now: MonoTime) {
        self.calls.retain(|_, call| call.until > now);
        self.is_late = self.are_late(now);
    }

    fn are_late(&self, now: MonoTime) -> bool {
        let count = |(late, all), call: &PendingCall| (late + u32::from(call.is_late(now)), all + 1);
        let (late, all) = self.awaited(now).fold((0, 0), count);
        late > 0 && late * 2 >= all
    }

    /// Nobody waits for long for a call that hangs.
    fn awaited(&self, now: MonoTime) -> impl Iterator<Item = &PendingCall> {
        self.calls.values().filter(move |call| now < call.slow_at + call.slow_at.since(call.at))
    }
}

impl PendingCall {
    fn is_late(&self, now: MonoTime) -> bool {
        now + self.borne / 2 >= self.slow_at
    }

    /// How much longer than usual it is under way at `now`, in thousandths of what can be borne.
    pub(super) fn delay(&self, now: MonoTime, usual: Duration) -> u32 {
        let late = now.since(self.at).saturating_sub(usual).as_nanos();
        u32::try_from(late * u128::from(BORNE) / self.borne.as_nanos().max(1)).unwrap_or(u32::MAX)
    }
}

/// How long a call may take before it counts at once, whether it has ended or not: two fifths of its caller's patience, but
/// no more than ten times as long as usual, and no less than twice.
pub(super) fn bearable(usual: Duration, timeout: Option<Duration>) -> Duration {
    let most = (usual * 10).max(BORNE_MIN);
    timeout.map_or(most, |timeout| (timeout * 2 / 5).min(most).max(usual * 2).min(timeout))
}

/// Nobody misses a call before this, however fast others are.
const MISSED_MIN: Duration = Duration::from_secs(10);

/// However fast the probes were, a call that is late by less than this part of a second is not delayed by load alone.
const BORNE_MIN: Duration = Duration::from_millis(100);
