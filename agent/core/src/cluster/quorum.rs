//! Decides whether the pooled calls of a service's callers trip it. This is a pure function of their reports, the age
//! of each, and the criteria.
//!
//! **The rule.** The judgement uses the shortest span whose pooled calls reach the minimum. The service trips if that
//! span has `threshold x calls + 1.5 x sqrt(calls)` failures, and enough hosts find it failing. The second term is a
//! margin of three standard deviations at a threshold of one half; without it, a service with 30 % errors trips many
//! times a day. At high thresholds that many failures would be impossible, so the margin is at most three quarters of
//! the calls above the threshold. A shorter span trips too if so many calls have failed that filling it up to the
//! minimum with successes would change nothing. Using the shortest sufficient span trips a busy service within a
//! quarter of a second, and still works for one that is called once a minute. No fixed window can do both.
//!
//! **Enough hosts** means 30 % of all callers, and at least two. In a short span, few callers of a quiet service make
//! any call. So a host that calls once in four spans counts as four hosts, up to a fifth of those needed. A host that
//! calls in each span, or whose own breaker is open, counts as one. (A quorum of only the hosts expected to call would
//! let two busy outliers of ten decide for all.) A quorum of hosts whose own breakers have tripped on the service's
//! failures suffices without a failure rate. Otherwise two hosts that call ten times a second would both trip before
//! they had enough calls to judge by, and would recover separately, up to 20 s later.
//!
//! **Scope:** the callers in this host's zone if there are at least three, so that a zone's outage stays there;
//! otherwise all.
//!
//! There is no floating point, so hosts with the same reports reach the same result. `combined` computes the sums.

mod combined;

use std::time::Duration;

use crate::calls::spans::{Spans, span};
use crate::judgement::{Judgement, Scope};
use crate::policy::Rate;
use crate::switches::RuleSwitches;
use combined::{Quorum, Witnesses};

/// One caller's evidence about the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witness<'a> {
    /// Its own calls, as reported. Inconsistent counts (more failures than calls, spans that do not nest) are harmless.
    pub spans: Spans,
    pub age: Duration,
    pub zone: Option<&'a str>,
    /// The caller's rate, in calls per 1,000 s; 0 if it publishes none.
    pub rate: u32,
    /// Whether the caller's own breaker is Open because of the service's failures.
    pub tripped: bool,
    /// Whether the caller is in a cluster trip. It then makes no calls, so its silence does not imply successes.
    pub in_cluster_trip: bool,
    /// Whether the caller is this host, whose counts are complete.
    pub myself: bool,
}

/// The thresholds of a cluster trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Criteria {
    pub threshold: Rate,
    /// Whether the pooled rate can trip. Otherwise it takes a quorum of tripped hosts.
    pub trips_by_rate: bool,
    /// Fewest pooled calls for which a rate is defined.
    pub minimum: u64,
    /// The shortest span judged: an index into the spans.
    pub shortest_span: usize,
    pub switches: RuleSwitches,
    /// Whether two failing hosts suffice, or the only caller.
    pub is_corroborated: bool,
}

/// Judges a service for a host in `zone`. Only that zone's callers count if there are enough of them, and otherwise
/// all.
pub fn judge(criteria: &Criteria, zone: Option<&str>, witnesses: &[Witness<'_>]) -> Judgement {
    let mut witnesses: Vec<&Witness<'_>> = witnesses.iter().filter(|witness| witness.is_caller()).collect();
    let here = witnesses.iter().filter(|witness| witness.zone == zone).count();
    let scope = Scope::of(here, witnesses.len());
    witnesses.retain(|witness| scope == Scope::All || witness.zone == zone);
    let callers = Witnesses { criteria, witnesses: &witnesses };
    let (index, combined) = callers.judged();
    // The shortfall to the minimum counts as successes.
    let failed_needed = criteria.failed_needed(combined.calls.max(criteria.minimum));
    let (failing, tripped) = (callers.failing(index), callers.tripped(index));
    let by_rate = criteria.trips_by_rate && combined.failed >= failed_needed && failing.is_reached();
    let Quorum { hosts, needed } = if !by_rate && tripped.is_reached() { tripped } else { failing };
    // Tripped hosts say nothing about the last moments, in which even a busy host may have had too few calls.
    let is_good = callers.first_hand_good(index) || !by_rate && callers.has_only_successes(index.max(RECENT));
    Judgement {
        trips: by_rate || tripped.is_reached(),
        scope,
        span: span(index),
        calls: combined.calls,
        failed: combined.failed,
        failed_needed,
        failing_hosts: hosts,
        tripped_hosts: tripped.hosts,
        hosts_needed: needed,
        callers: callers.count(),
        first_hand_good: criteria.switches.first_hand && is_good,
    }
}

/// Returns how many of `callers` must agree: more than the faulty or lying hosts we tolerate, and at least two.
pub fn quorum(callers: usize) -> usize {
    (callers * QUORUM_PERCENT).div_ceil(100).max(QUORUM_MIN)
}

impl Scope {
    /// Returns the scope when `here` of `all` callers are in this host's zone.
    pub fn of(here: usize, all: usize) -> Self {
        if here < all && here >= ZONE_MIN { Self::Zone } else { Self::All }
    }
}

impl Criteria {
    /// The criteria for a global service that has tripped in another pool: four failures in six calls, without a
    /// margin.
    pub fn corroborated(self) -> Self {
        let (threshold, switches) =
            (self.threshold.max(Rate::percent(60)), RuleSwitches { margin: false, ..self.switches });
        Self { threshold, minimum: self.minimum.min(6), switches, is_corroborated: true, ..self }
    }

    /// Returns how many of `calls` must fail for a trip.
    fn failed_needed(&self, calls: u64) -> u64 {
        let at_threshold = u64::from(self.threshold.ppm()).saturating_mul(calls);
        let left = calls.saturating_mul(MILLION).saturating_sub(at_threshold);
        // 1.5 x sqrt(calls), in thousandths.
        let root = calls.saturating_mul(2_250_000).isqrt();
        // In an hour of 20 % and of 30 % errors, a model of twenty hosts tripped 28 and 827 times without the margin,
        // and never with it.
        let margin = if self.switches.margin { root.saturating_mul(1_000).min(left / 4 * 3) } else { 0 };
        at_threshold.saturating_add(margin).div_ceil(MILLION)
    }
}

/// The index of the quarter-second span.
const RECENT: usize = 2;

/// Fewest callers for a zone to be judged on its own.
const ZONE_MIN: usize = 3;

/// The share of all callers that must find a service failing.
const QUORUM_PERCENT: usize = 30;

/// The smallest quorum. One host never decides for others.
pub const QUORUM_MIN: usize = 2;

/// Counts are compared in millionths.
const MILLION: u64 = 1_000_000;

#[cfg(test)]
mod tests;
