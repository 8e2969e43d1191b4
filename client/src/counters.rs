//! What a client counts: how calls were let through, and what was lost on the way to the agent.
//!
//! Losing a report must never cost the application a call, so losses are silent; these counts are where they show. They
//! are plain atomics, shared by all handles of one client and its background task, because several threads may ask at
//! once and nothing may wait for a number.

use std::sync::atomic::{AtomicU64, Ordering};

/// A client's counts since it was created. They only increase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Calls that were allowed, by a response of the agent or by a decision in its shared memory (the page).
    pub granted: u64,
    /// Calls that were rejected, by a response of the agent or by a decision on the page.
    pub rejected: u64,
    /// The allowed and rejected calls that were decided from the page, without a request to the agent.
    pub by_page: u64,
    /// Calls that were allowed without an answer from the agent (fail open).
    pub unguarded: u64,
    /// Calls for which the agent did not answer in time.
    pub late: u64,
    /// Permits that arrived after the caller had stopped waiting, and were returned to the agent.
    pub given_back: u64,
    /// Calls whose outcome was not sent: their connection had ended, or the agent stayed unavailable.
    pub reports_lost: u64,
    /// Calls whose report the agent refused or did not acknowledge.
    pub reports_failed: u64,
    /// Connections that completed the handshake.
    pub connections: u64,
    /// Attempts to connect that failed.
    pub connects_failed: u64,
    /// Connections closed because of an invalid response.
    pub protocol_errors: u64,
    /// Shared pages that this client could not read. Calls then ask the agent.
    pub pages_unread: u64,
}

/// The live counts.
#[derive(Debug, Default)]
pub(crate) struct LiveCounters {
    pub(crate) granted: RelaxedCounter,
    pub(crate) rejected: RelaxedCounter,
    pub(crate) unguarded: RelaxedCounter,
    pub(crate) late: RelaxedCounter,
    pub(crate) given_back: RelaxedCounter,
    pub(crate) reports_lost: RelaxedCounter,
    pub(crate) reports_failed: RelaxedCounter,
    pub(crate) connections: RelaxedCounter,
    pub(crate) connects_failed: RelaxedCounter,
    pub(crate) protocol_errors: RelaxedCounter,
    pub(crate) pages_unread: RelaxedCounter,
    /// All answers of the agent.
    pub(crate) answers: RelaxedCounter,
}

/// One count. Relaxed: the counts are read by people, nothing is ordered by them.
#[derive(Debug, Default)]
pub(crate) struct RelaxedCounter(AtomicU64);

impl LiveCounters {
    /// Returns the counts without the page's decisions, which are in the stripes.
    pub(crate) fn read(&self) -> Counters {
        Counters {
            granted: self.granted.read(),
            rejected: self.rejected.read(),
            by_page: 0,
            unguarded: self.unguarded.read(),
            late: self.late.read(),
            given_back: self.given_back.read(),
            reports_lost: self.reports_lost.read(),
            reports_failed: self.reports_failed.read(),
            connections: self.connections.read(),
            connects_failed: self.connects_failed.read(),
            protocol_errors: self.protocol_errors.read(),
            pages_unread: self.pages_unread.read(),
        }
    }
}

impl RelaxedCounter {
    pub(crate) fn one(&self) {
        self.add(1);
    }

    pub(crate) fn add(&self, calls: u64) {
        self.0.fetch_add(calls, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
