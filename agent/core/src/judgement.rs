//! The cluster's verdict on a service, with the figures behind it.

use std::time::Duration;

/// Whether the combined calls of all hosts in one span cause a trip, with the counts and their thresholds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    pub trips: bool,
    pub scope: Scope,
    /// The judged span; the longest if none had enough calls.
    pub span: Duration,
    /// Pooled calls, silent callers included.
    pub calls: u64,
    pub failed: u64,
    pub failed_needed: u64,
    pub failing_hosts: u32,
    /// Failing hosts whose own breaker is Open.
    pub tripped_hosts: u32,
    pub hosts_needed: u32,
    /// The hosts that call the service and are reachable, including this one.
    pub callers: u32,
    /// Whether this host's own calls succeed.
    pub first_hand_good: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// The callers of this host's zone.
    #[default]
    Zone,
    All,
}
