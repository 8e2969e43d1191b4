//! Measures how soon all live hosts agree after the last fault, and decides when a run can end early.
//!
//! Hosts agree about a service when all its callers in a pool are in the same state: in the same cluster trip, tripped
//! locally, or closed. This is checked once for each bin of the ledger.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::plan::FaultKind;

use super::super::agents::BreakerState;
use super::super::facts::Facts;
use super::super::roster::PathId;
use super::recovery::Recovery;

/// Since when all live hosts agree, for good.
#[derive(Default)]
pub(super) struct Agreement {
    within: Option<Duration>,
}

/// A host's state for one path.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TripState {
    Closed,
    Alone,
    ClusterTrip(u64),
}

impl Agreement {
    pub(super) fn look(&mut self, facts: &Facts, at: Duration) {
        let Some(last) = facts.truth.last_change() else { return };
        if !facts.truth.is_all_over() || !facts.roster.paths().all(|path| agree(facts, path)) {
            self.within = None;
        } else if self.within.is_none() {
            self.within = Some(at.saturating_sub(last));
        }
    }

    pub(super) fn within(&self) -> Option<Duration> {
        self.within
    }
}

pub(super) fn agree(facts: &Facts, path: PathId) -> bool {
    let callers = facts.roster.callers(path).keys().copied().filter(|host| facts.truth.is_live(*host));
    let state_of = |host| (facts.roster.pool(host), facts.agents.at(host, path).map_or(TripState::Closed, trip_state));
    let states: BTreeSet<_> = callers.map(state_of).collect();
    states.iter().zip(states.iter().skip(1)).all(|(a, b)| a.0 != b.0)
}

pub(super) fn trip_state(breaker: &BreakerState) -> TripState {
    match breaker.number() {
        Some(number) => TripState::ClusterTrip(number),
        None if breaker.rejects() => TripState::Alone,
        None => TripState::Closed,
    }
}

/// Tracks since when the run has been quiet.
#[derive(Default)]
pub(super) struct Rest {
    since: Option<Duration>,
    /// When recovery was first checked, and when it was complete.
    looked: Option<Duration>,
    recovered: Option<Duration>,
}

impl Rest {
    pub(super) fn look(&mut self, facts: &Facts, at: Duration) {
        let rejects = |host: usize| facts.agents.paths(host).any(|(_, breaker)| breaker.rejects());
        if !is_done(facts) || facts.truth.live().any(rejects) {
            *self = Self::default();
            return;
        }
        let since = *self.since.get_or_insert(at);
        // Checked only when needed, because it scans the whole ledger.
        if self.recovered.is_none() && at.saturating_sub(since) >= REST {
            let recovery = Recovery::of(facts);
            let has_recovered = recovery.back().is_none() || recovery.recovered().is_some();
            // A service that has recovered by the first check has already had time to relapse.
            self.recovered = has_recovered.then_some(if self.looked.is_none() { since } else { at });
            self.looked = Some(at);
        }
    }

    pub(super) fn is_over(&self, at: Duration) -> bool {
        self.recovered.is_some_and(|recovered| at.saturating_sub(recovered) >= REST)
    }
}

/// Whether all faults are over for good. A run without any, or with one that goes on to the end, is as long as it is
/// meant to be: it shows that nothing happens. So is one with a rate limit, whose shares move without any trip.
fn is_done(facts: &Facts) -> bool {
    let mut faults = facts.truth.faults().peekable();
    let no_faults = faults.peek().is_none();
    !no_faults
        && !facts.roster.is_operated
        && facts.permits.0.is_empty()
        && faults.all(|(fault, begun, ended)| match fault.what {
            FaultKind::Crash { .. } | FaultKind::RollingRestart { .. } => begun.is_some(),
            _ => ended.is_some(),
        })
}

/// How long all must be recovered with no rejections: longer than the first backoff interval.
pub const REST: Duration = Duration::from_secs(30);
