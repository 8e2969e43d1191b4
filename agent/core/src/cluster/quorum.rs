//! Decides whether the pooled calls of a service's callers trip it. This is a pure function of their reports, the age
//! of each, and the criteria.
//!
//! **The rule.** On the shortest span whose pooled calls reach the minimum the service fails if there are
//! `threshold x calls + 1.5 x sqrt(calls)` failures, found by enough hosts. The root is three standard deviations of
//! what chance adds at a threshold of one half; without it a service with 30 % errors opens many times a day. At high
//! thresholds calls cannot fail that often: there the margin is three quarters of what is left. A shorter span trips too
//! where so many calls have failed that good ones up to the minimum would change nothing.
//! The shortest sufficient span trips a busy service within a quarter of a second, and still works for one that is
//! called once a minute. No fixed window can do both.
//!
//! **Enough hosts** are 30 % of all callers, and two at least. In a short span few callers of a quiet service have a
//! call at all. So a host that calls once in four spans counts as four, up to a fifth of those needed; one that calls
//! in each span, or whose own breaker is open, counts as one. (A quorum of only the hosts expected to call would let
//! two busy outliers of ten decide for all.) Hosts whose own breaker is Open on the service's failures suffice
//! without a rate: two hosts that call ten times a second both trip before their calls are enough to judge by, and
//! would come back one by one, up to 20 s later.
//!
//! **Scope:** the callers in this host's zone if there are at least three, so that a zone's outage stays there;
//! otherwise all.
//!
//! There is no floating point, so hosts with the same reports reach the same result. `pool` computes the sums.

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
    /// How often it calls, in calls per 1,000 s; 0 if it does not say.
    pub rate: u32,
    /// Its own breaker is Open, by the service's failures.
    pub tripped: bool,
    /// It is in an opening and makes no calls, so its silence does not imply successes.
    pub in_cluster_trip: bool,
    /// It is this host, so its counts are complete.
    pub myself: bool,
}

/// The thresholds of a cluster trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Criteria {
    pub threshold: Rate,
    /// Whether the pooled rate can trip. Otherwise it takes a quorum of standing hosts.
    pub trips_by_rate: bool,
    /// Fewest pooled calls for which a rate is defined.
    pub minimum: u64,
    /// The shortest span judged: an index into the spans.
    pub shortest_span: usize,
    pub switches: RuleSwitches,
    /// Whether two failing hosts suffice, or the only caller.
    pub is_corroborated: bool,
}

/// Judges, on a host of this zone: over the zone if it has enough callers, else over all.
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
    // Standing hosts say nothing about the last moments, in which even a busy host may have had too few calls.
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
    /// The criteria for a global service that has tripped in another pool: four failures in six calls, without a margin.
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
        // In an hour of 20 % and of 30 % errors, a model of twenty hosts opened 28 and 827 times without the margin, and
        // never with it.
        let margin = if self.switches.margin { root.saturating_mul(1_000).min(left / 4 * 3) } else { 0 };
        at_threshold.saturating_add(margin).div_ceil(MILLION)
    }
}

/// The span of a quarter of a second.
const RECENT: usize = 2;

/// Fewest callers for a zone to be judged on its own.
const ZONE_MIN: usize = 3;

/// The share of all callers that must find a service failing.
const QUORUM_PERCENT: usize = 30;

/// One host never decides for others.
pub const QUORUM_MIN: usize = 2;

/// Counts are compared in millionths.
const MILLION: u64 = 1_000_000;

#[cfg(test)]
mod tests;
