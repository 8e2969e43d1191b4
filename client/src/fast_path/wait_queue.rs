//! The calls that wait for a permit of one name. `agent/docs/internals/lines.md` specifies the rule for all libraries.
//!
//! A call joins the queue only once it is refused. So calls that arrive within one round trip to the agent can change
//! their order.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::error::Rejected;

#[derive(Debug, Default)]
pub(crate) struct WaitQueue {
    /// The first call holds it. The others get it in the order of their arrival.
    pub(crate) turn: tokio::sync::Mutex<()>,
    state: Mutex<QueueState>,
}

#[derive(Debug, Default)]
pub(crate) struct QueueState {
    pub(crate) calls: u32,
    /// The unreported calls whose wait has ended with the agent's refusal.
    pub(crate) rejected: u32,
    pub(crate) next_attempt: Option<Instant>,
    latest: Option<(Refusal, Instant)>,
    moved_at: Option<Instant>,
    /// The first of the calls that have left it unguarded in a row, and their number.
    unguarded: Option<(Instant, u32)>,
    /// The time and the number of calls of the last report.
    reported: Option<(Instant, u32)>,
}

#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) rejected: Rejected,
    pub(crate) by: RefusedBy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusedBy {
    Agent,
    /// In a hang, it rejects ordinary calls. Before that, it makes them wait.
    Reserve {
        is_hang: bool,
    },
    /// This client, because the agent has not answered.
    Client,
}

impl Refusal {
    /// Whether a hang has outlasted the patience, so that only jobs wait.
    pub(crate) fn is_hang(&self) -> bool {
        match self.by {
            RefusedBy::Reserve { is_hang } => is_hang,
            RefusedBy::Agent => self.rejected.code() == "pool_full",
            RefusedBy::Client => false,
        }
    }

    /// Whether even a call without a wait would wait through this.
    pub(crate) fn is_pause(&self) -> bool {
        self.by == RefusedBy::Reserve { is_hang: false } || self.rejected.code() == "calls_overdue"
    }
}

impl WaitQueue {
    pub(crate) fn state(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl QueueState {
    /// Schedules the next attempt. `random` is uniform over `u32`.
    pub(crate) fn record_refusal(&mut self, now: Instant, refusal: Refusal, random: u32) {
        self.moved_at.take_if(|_| self.calls == 0);
        self.unguarded
            .take_if(|_| !matches!(refusal.by, RefusedBy::Reserve { .. }) && !refusal.rejected.is_saturated());
        let pause = ((now - *self.moved_at.get_or_insert(now)) / 4).min(PAUSE_MAX);
        let pause = pause.mul_f64(0.75 + 0.25 * f64::from(random) / f64::from(u32::MAX));
        let hint = refusal.rejected.retry_after().filter(|hint| !hint.is_zero());
        self.next_attempt = Some(now + hint.map_or(pause, |hint| hint.min(pause)).max(PAUSE_MIN));
        self.latest = Some((refusal, now));
    }

    pub(crate) fn record_release(&mut self, now: Instant, is_unguarded: bool) {
        self.moved_at = Some(now);
        let (first, calls) = self.unguarded.filter(|(first, _)| now - *first < RELEASE_MAX).unwrap_or((now, 0));
        self.unguarded = is_unguarded.then_some((first, calls + 1));
        self.next_attempt = is_unguarded.then(|| first + RELEASE.mul_f64((f64::from(calls + 1) / 10.0).ln_1p()));
    }

    /// Returns the latest refusal, with the wait that is left.
    pub(crate) fn latest_refusal(&self, now: Instant) -> Refusal {
        let (refusal, at) = self.latest.as_ref().expect("invariant: a queue begins with a refusal");
        Refusal { rejected: refusal.rejected.repeated_after(now - *at), by: refusal.by }
    }

    /// Returns whether calls wait, and the latest was refused for `max_concurrent`.
    pub(crate) fn waits_for_slot(&self) -> bool {
        self.calls > 0 && self.latest.as_ref().is_some_and(|(refusal, _)| refusal.rejected.is_saturated())
    }

    /// Returns the waiting and the rejected calls, if a report is due.
    pub(crate) fn take_report(&mut self, now: Instant) -> Option<(u32, u32)> {
        let is_due = self.reported.is_none_or(|(at, calls)| match calls != self.calls || self.rejected > 0 {
            true => self.calls == 0 || now - at >= CHANGE_INTERVAL,
            false => now - at >= REPORT_INTERVAL,
        });
        is_due.then(|| {
            self.reported = Some((now, self.calls));
            (self.calls, std::mem::take(&mut self.rejected))
        })
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Without an agent, calls leave at 20 a second, and that rate grows by the factor e in this time.
const RELEASE: Duration = Duration::from_millis(500);

/// An older release belongs to an earlier loss of the agent.
const RELEASE_MAX: Duration = Duration::from_secs(60);

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const CHANGE_INTERVAL: Duration = Duration::from_millis(150);
