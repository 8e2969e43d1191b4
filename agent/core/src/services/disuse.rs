//! Decides when a breaker that is Open or HalfOpen closes without probes. Probes are real calls, so a service that
//! nobody calls here would otherwise stay open for ever.
//!
//! - If this host's own calls opened it, it closes when peers or a health check find the service healthy. Its Open time
//!   must be over, and it must have had no calls for that long, so that a rare caller keeps its protection.
//! - If anything else opened it (an override that ended, peers, a health check), it closes unless it is known to fail.
//! - It closes in any case after an hour without calls, and after a minute if its slot in the store is needed.
//!
//! A breaker whose health check fails has a cause, and stays open.

use std::time::Duration;

use super::service::{DEMAND_SECONDS, Service};
use crate::breaker::state::StateKind;
use crate::reason::Reason;
use crate::time::MonoTime;

/// What is known of a service apart from this host's calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elsewhere {
    Healthy,
    Failing,
    Unknown,
}

impl Service {
    /// Whether it is Open or HalfOpen, and has had no calls for long enough that it may close without probes.
    pub fn is_unused(&self, now: MonoTime) -> bool {
        self.is_unused_for(now, UNUSED_AFTER)
    }

    /// Returns the reason to close it without probes, if there is one.
    pub fn reason_to_close(&self, now: MonoTime, elsewhere: Elsewhere) -> Option<Reason> {
        if !self.is_unused(now) {
            return None;
        }
        if self.forgotten_at() <= now {
            return Some(Reason::Unused);
        }
        // Right after a restart, neither peers nor applications have had time to say anything.
        if now.since(self.last_active()) < UNUSED_AFTER {
            return None;
        }
        let has_waited = self.cluster_trip().is_some() || self.is_unused_for(now, self.breaker.last_wait());
        match (elsewhere, self.has_failed_here()) {
            (Elsewhere::Healthy, true) if has_waited && self.is_wait_over(now) => Some(Reason::RecoveredElsewhere),
            (Elsewhere::Healthy, false) => Some(Reason::RecoveredElsewhere),
            (Elsewhere::Unknown, false) => Some(Reason::Unused),
            (Elsewhere::Healthy | Elsewhere::Unknown, true) | (Elsewhere::Failing, _) => None,
        }
    }

    /// Whether a full store may evict it although it is Open or HalfOpen.
    pub fn is_abandoned(&self, now: MonoTime) -> bool {
        self.children == 0 && self.in_flight == 0 && self.is_unused_for(now, ABANDONED_AFTER)
    }

    /// Whether the next call may be a probe.
    pub fn is_wait_over(&self, now: MonoTime) -> bool {
        self.breaker.state().open_until().is_none_or(|until| until <= now)
    }

    /// Records that it was restored after waiting this long for a probe. Services that were saved long ago expire over
    /// several seconds, not all in one turn.
    pub fn restored_after(&mut self, unused: Duration) {
        let spread = Duration::from_millis(1_000 + u64::from(self.serial % 10_000));
        self.unused_before = unused.min(FORGOTTEN_AFTER - spread);
    }

    /// The times at which it may close by time alone.
    pub(super) fn reviews(&self) -> impl Iterator<Item = MonoTime> {
        let times = self.is_open().then(|| {
            let without_cause = (!self.has_failed_here()).then(|| self.last_active() + UNUSED_AFTER);
            without_cause.into_iter().chain([self.forgotten_at()])
        });
        times.into_iter().flatten()
    }

    fn is_open(&self) -> bool {
        matches!(self.state(), StateKind::Open | StateKind::HalfOpen)
    }

    fn is_unused_for(&self, now: MonoTime, time: Duration) -> bool {
        self.is_open() && now.since(self.last_active()) + self.downtime() >= time
    }

    /// Whether this host's own calls are among the reasons why it is open.
    fn has_failed_here(&self) -> bool {
        match (self.cluster_trip(), self.breaker.reason()) {
            (Some(cluster_trip), _) => !cluster_trip.entering.on_peer_reports,
            (None, Some(Reason::ChecksFail { .. })) => false,
            (None, Some(Reason::Before(_))) => self.breaker.trips() > 0,
            (None, _) => !self.breaker.is_untried_after_override(),
        }
    }

    /// The latest of its trip, its last acquire and its last failed health check.
    fn last_active(&self) -> MonoTime {
        let opened = if self.has_failed_here() { self.breaker.tripped_at() } else { self.breaker.since() };
        opened.max(self.last_asked.max(self.check_failed).unwrap_or_default())
    }

    /// The time without calls before this agent started, if nothing has happened since.
    fn downtime(&self) -> Duration {
        let is_untouched = self.last_asked.is_none() && self.check_failed.is_none();
        let is_restored = matches!(self.breaker.reason(), Some(Reason::Before(_)));
        if is_restored && is_untouched { self.unused_before } else { Duration::ZERO }
    }

    fn forgotten_at(&self) -> MonoTime {
        let probes_from = self.breaker.half_open_due().unwrap_or(self.breaker.since());
        probes_from.max(self.last_active()) + FORGOTTEN_AFTER.saturating_sub(self.downtime())
    }
}

/// A service without demand is unused.
const UNUSED_AFTER: Duration = Duration::from_secs(DEMAND_SECONDS);

/// Long enough that a flood of new names cannot reset a breaker that is in use.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// After this long without calls, a failure is no evidence any more. Addresses come and go.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3_600);
