//! The calls of a ramp that have not ended: how many there are, and which have taken too long.

use std::collections::BTreeMap;
use std::time::Duration;

use super::delays::{DELAY_NONE, Delays, TOLERABLE};
use crate::core::time::MonoTime;

/// How long a granted call may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallLimits {
    /// The caller's timeout, if known.
    pub timeout: Option<Duration>,
    /// The permit's lease; unlimited if the agent would notice the caller disconnect.
    pub lease: Duration,
}

/// Calls that have not ended, by number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Outstanding {
    calls: BTreeMap<u64, PendingCall>,
    /// The longest tolerable latency among them, so that one short timeout does not throttle all other callers.
    pub(super) limit: Duration,
    /// Whether half of the calls have used half their tolerable delay. Another call would only queue behind them.
    pub(super) is_late: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PendingCall {
    pub(super) at: MonoTime,
    /// How much later than usual it may end.
    tolerable_delay: Duration,
    slow_at: MonoTime,
    /// When the call is given up: at the end of its lease, or at four times its tolerable latency. A client that
    /// acquires but never calls must not block others for long.
    until: MonoTime,
}

impl Outstanding {
    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn begin(&mut self, now: MonoTime, number: u64, usual: Duration, limits: CallLimits) {
        let limit = tolerable_latency(usual, limits.timeout);
        let tolerable_delay = limit.saturating_sub(usual);
        self.limit = if self.calls.is_empty() { limit } else { self.limit.max(limit) };
        let until = now + limits.lease.min((limit * 4).max(MISSED_MIN));
        let call = PendingCall { at: now, tolerable_delay, slow_at: now + limit, until };
        self.calls.insert(number, call);
    }

    pub(super) fn end(&mut self, now: MonoTime, number: u64) -> Option<PendingCall> {
        let call = self.calls.remove(&number)?;
        self.is_late = self.is_late && self.are_late(now);
        Some(call)
    }

    /// Returns the delays so far of the calls in flight. Calls that are not yet delayed are left out.
    pub(super) fn so_far(&self, now: MonoTime, usual: Duration) -> Delays {
        let delays = self.awaited(now).map(|call| call.delay(now, usual));
        delays
            .filter(|delay| *delay >= DELAY_NONE)
            .fold(Delays::default(), |seen, delay| seen + Delays::delayed_by(delay))
    }

    /// Drops the calls that are given up, and updates `is_late`.
    pub(super) fn look(&mut self, now: MonoTime) {
        self.calls.retain(|_, call| call.until > now);
        self.is_late = self.are_late(now);
    }

    fn are_late(&self, now: MonoTime) -> bool {
        let count = |(late, all), call: &PendingCall| (late + u32::from(call.is_late(now)), all + 1);
        let (late, all) = self.awaited(now).fold((0, 0), count);
        late > 0 && late * 2 >= all
    }

    /// Returns the calls younger than twice their tolerable latency. Older ones are assumed to hang.
    fn awaited(&self, now: MonoTime) -> impl Iterator<Item = &PendingCall> {
        self.calls.values().filter(move |call| now < call.slow_at + call.slow_at.since(call.at))
    }
}

impl PendingCall {
    fn is_late(&self, now: MonoTime) -> bool {
        now + self.tolerable_delay / 2 >= self.slow_at
    }

    /// Returns its time above the baseline at `now`, in thousandths of the tolerable delay.
    pub(super) fn delay(&self, now: MonoTime, usual: Duration) -> u32 {
        let late = now.since(self.at).saturating_sub(usual).as_nanos();
        u32::try_from(late * u128::from(TOLERABLE) / self.tolerable_delay.as_nanos().max(1)).unwrap_or(u32::MAX)
    }
}

/// Returns the latency at which a call is too late, even if it has not ended: two fifths of its timeout, but between
/// two and ten times the baseline.
pub(super) fn tolerable_latency(usual: Duration, timeout: Option<Duration>) -> Duration {
    let most = (usual * 10).max(TOLERABLE_MIN);
    timeout.map_or(most, |timeout| (timeout * 2 / 5).min(most).max(usual * 2).min(timeout))
}

/// The shortest wait before a call with a valid lease is given up, however fast other calls are.
const MISSED_MIN: Duration = Duration::from_secs(10);

/// A floor for the tolerable latency: however fast the probes were, shorter delays are not caused by load alone.
const TOLERABLE_MIN: Duration = Duration::from_millis(100);
