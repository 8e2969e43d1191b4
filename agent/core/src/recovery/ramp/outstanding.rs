//! The calls of a ramp that have not ended: how many there are, and which have taken too long.

use std::collections::BTreeMap;
use std::time::Duration;

use super::delays::{DELAY_NONE, Delays, SPAN, TOLERABLE};
use super::late_returns::LateReturns;
use crate::time::MonoTime;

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
    pub(super) tolerable: Duration,
    /// How many of them do not count towards the limit.
    excused: u64,
    /// The number of the latest call that succeeded.
    answered: u64,
    pub(super) late_returns: LateReturns,
    /// No faster call counts as delayed.
    usual_p90: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PendingCall {
    pub(super) at: MonoTime,
    /// The call counts as having no delay until this time.
    due: MonoTime,
    timeout: Option<Duration>,
    /// How much later than usual it may end.
    tolerable_delay: Duration,
    /// When it is assumed to hang: after twice its tolerable latency. It then says nothing about a queue.
    hangs_at: MonoTime,
    is_excused: bool,
    /// When the call is given up: at the end of its lease, or at four times its tolerable latency. A client that
    /// acquires but never calls must not block others for long.
    until: MonoTime,
}

impl Outstanding {
    pub(super) fn new(usual_p90: Duration) -> Self {
        Self { usual_p90, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Returns the number of calls that count towards the limit.
    pub(super) fn counted(&self) -> u64 {
        self.calls.len() as u64 - self.excused
    }

    pub(super) fn begin(&mut self, now: MonoTime, number: u64, baseline: Duration, limits: CallLimits) {
        let tolerable = tolerable_latency(baseline, limits.timeout);
        self.tolerable = if self.calls.is_empty() { tolerable } else { self.tolerable.max(tolerable) };
        let call = PendingCall {
            at: now,
            due: now + self.usual_p90,
            timeout: limits.timeout,
            tolerable_delay: tolerable.saturating_sub(baseline),
            hangs_at: now + tolerable * 2,
            is_excused: !self.late_returns.grace(now).is_zero(),
            until: now + limits.lease.min((tolerable * 4).max(MISSED_MIN)),
        };
        self.excused += u64::from(call.is_excused);
        self.calls.insert(number, call);
    }

    pub(super) fn end(&mut self, number: u64) -> Option<PendingCall> {
        let call = self.calls.remove(&number)?;
        self.excused -= u64::from(call.is_excused);
        Some(call)
    }

    /// Records that a call has passed any queue.
    pub(super) fn record_success(&mut self, number: u64) {
        self.answered = self.answered.max(number);
    }

    /// Judges the calls in flight by a new baseline latency.
    pub(super) fn rebase(&mut self, baseline: Duration, usual_p90: Duration) {
        self.usual_p90 = self.usual_p90.max(usual_p90);
        for call in self.calls.values_mut() {
            call.due = call.at + self.usual_p90;
            call.tolerable_delay = tolerable_latency(baseline, call.timeout).saturating_sub(baseline);
        }
    }

    /// Returns the current delays of the delayed calls in flight that began at or after `since`.
    pub(super) fn so_far(&self, now: MonoTime, baseline: Duration, since: MonoTime) -> Delays {
        let grace = self.late_returns.grace(now);
        let counts = |call: &&PendingCall| call.at >= since && (call.at + grace..call.hangs_at + grace).contains(&now);
        let delays = self.calls.values().filter(counts).map(|call| call.delay(now, baseline));
        let delays = delays.filter(|delay| *delay >= DELAY_NONE);
        // A long call is in flight during several spans, but completes in one. So only a part of them is counted.
        let spans = usize::try_from(baseline.as_millis() / SPAN.as_millis()).unwrap_or(usize::MAX).max(1);
        delays.skip(spans - 1).step_by(spans).fold(Delays::default(), |seen, delay| seen + Delays::delayed_by(delay))
    }

    /// Drops the calls that are given up, and updates which calls are *excused* from the limit. A hanging call is
    /// excused if a later call has succeeded, as with long polls. One more is excused, so that a later call can be
    /// made. The others keep counting, or calls to a hanging service would pile up.
    pub(super) fn look(&mut self, now: MonoTime) {
        self.calls.retain(|_, call| call.until > now);
        let longest = self.calls.values().map(|call| call.hangs_at.since(call.at) / 2).max();
        self.tolerable = longest.unwrap_or(self.tolerable);
        let (mut has_spare, grace) = (true, self.late_returns.grace(now));
        for (number, call) in &mut self.calls {
            call.is_excused = now < call.at + grace
                || now >= call.hangs_at && (*number < self.answered || std::mem::take(&mut has_spare));
        }
        self.excused = self.calls.values().filter(|call| call.is_excused).count() as u64;
    }
}

impl PendingCall {
    /// Returns its time above the baseline at `now`, in thousandths of the tolerable delay.
    pub(super) fn delay(&self, now: MonoTime, baseline: Duration) -> u32 {
        if now <= self.due {
            return 0;
        }
        let late = now.since(self.at).saturating_sub(baseline).as_nanos();
        u32::try_from(late * u128::from(TOLERABLE) / self.tolerable_delay.as_nanos().max(1)).unwrap_or(u32::MAX)
    }
}

/// Returns the latency at which a call is too late, even if it has not ended: two fifths of its timeout, but between
/// two and ten times the baseline.
pub(super) fn tolerable_latency(baseline: Duration, timeout: Option<Duration>) -> Duration {
    let most = (baseline * 10).max(TOLERABLE_MIN);
    timeout.map_or(most, |timeout| (timeout * 2 / 5).min(most).max(baseline * 2).min(timeout))
}

/// The shortest wait before a call with a valid lease is given up, however fast other calls are.
const MISSED_MIN: Duration = Duration::from_secs(10);

/// A floor for the tolerable latency: however fast the probes were, shorter delays are not caused by load alone.
const TOLERABLE_MIN: Duration = Duration::from_millis(100);
