//! Evaluates a policy's trip conditions against counts of calls, in integer arithmetic.
//!
//! A rate trips at or above its threshold (as in four of six comparable libraries; with `>` a threshold of 100 % needs
//! a special case), and only if at least one call matches, so 0 % means "any". Below the minimum throughput, rates and
//! the average are undefined; counts and consecutive failures are not. Consecutive failures are checked first: if
//! several conditions hold, the fastest to detect an outage gives the reason.

use std::time::Duration;

use crate::calls::counts::Tally;
use crate::policy::{DEFAULT_ERROR_RATE, Policy, Rate};
use crate::reason::{RateOf, Reason};
use crate::time::MonoTime;

/// The calls over which conditions are evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subset {
    /// The whole window.
    All,
    /// The window without one child's calls. Two thirds of each required count are enough.
    Rest,
    /// A full set of probes. Only rates and the average apply, without a minimum. If the policy has no failure rate,
    /// the default is used.
    Probes,
}

impl Subset {
    fn is_enough(self, count: u64, needed: u64) -> bool {
        match self {
            Self::All => count >= needed,
            Self::Rest => count >= (needed.saturating_mul(2) / 3).max(1),
            Self::Probes => false,
        }
    }
}

/// Evaluates each condition in order against `tally` and `row` consecutive failures. Yields a reason for each that
/// holds, and `None` for the others.
pub fn reasons(policy: &Policy, of: Subset, tally: &Tally, row: u64) -> impl Iterator<Item = Option<Reason>> {
    let (conditions, counts) = (&policy.conditions, tally.counts());
    let is_defined = move |total: u64| of == Subset::Probes || of.is_enough(total, policy.minimum_throughput);
    let share = move |of: RateOf, (part, total): (u64, u64), threshold: Option<Rate>| {
        let is_reached = |threshold: &Rate| is_defined(total) && part > 0 && threshold.is_reached_by(part, total);
        Some(Reason::Rate { of, part, total, threshold: threshold.filter(is_reached)? })
    };
    let rate = move |of: RateOf, part: u64, threshold: Option<Rate>| share(of, (part, counts.total), threshold);
    let count = move |kind, failures: u64, threshold: Option<u64>| {
        let threshold = threshold.filter(|threshold| failures > 0 && of.is_enough(failures, *threshold))?;
        Some(Reason::Count { kind, failures, threshold })
    };
    let default = (of == Subset::Probes).then_some(DEFAULT_ERROR_RATE);
    let row_is_enough = |threshold: &u64| of.is_enough(row, *threshold);
    let average = counts.average().zip(conditions.average_response_time);
    let always = [
        conditions
            .failure_threshold
            .filter(row_is_enough)
            .map(|threshold| Reason::ConsecutiveFailures { failures: row, threshold }),
        rate(RateOf::Failures, counts.failed, conditions.error_rate.or(default)),
        share(RateOf::SlowCalls, tally.slow_share(), conditions.slow_call_rate),
        rate(RateOf::Timeouts, counts.timeouts, conditions.timeout_rate),
        count(None, counts.failed, conditions.failure_count),
        average
            .filter(|(average, threshold)| is_defined(counts.total) && average >= threshold)
            .map(|(average, threshold)| Reason::AverageResponseTime { average, threshold }),
    ];
    let of_kinds = conditions.kinds.iter().enumerate().flat_map(move |(index, condition)| {
        let (kind, failures) = (&condition.kind, tally.of_kind(index));
        [
            rate(RateOf::Kind(kind.clone()), failures, condition.rate),
            count(Some(kind.clone()), failures, condition.count),
        ]
    });
    always.into_iter().chain(of_kinds)
}

/// Returns the reason of the first condition that holds.
#[inline]
pub fn first(policy: &Policy, tally: &Tally, row: u64) -> Option<Reason> {
    let counts = tally.counts();
    // Nearly all calls return here: every condition except the average needs a failed or slow call.
    if counts.failed + tally.slow_share().0 + row == 0 && policy.conditions.average_response_time.is_none() {
        return None;
    }
    first_of(policy, Subset::All, tally, row)
}

/// As [`first`], for a subset of the calls.
pub fn first_of(policy: &Policy, of: Subset, tally: &Tally, row: u64) -> Option<Reason> {
    reasons(policy, of, tally, row).flatten().next()
}

/// Since when each condition has held without a break, for policies with `sustained`.
///
/// A condition is evaluated after every outcome, just before one (the window may have rolled), and at its deadline. Its
/// timer restarts whenever it does not hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SustainedTimers {
    since: Vec<Option<MonoTime>>,
}

impl SustainedTimers {
    /// Returns the reason of the first condition that has held long enough. Without `sustained`, a condition counts at
    /// once and no timers are kept.
    #[inline]
    pub fn evaluate(&mut self, now: MonoTime, policy: &Policy, tally: &Tally, streak: u64) -> Option<Reason> {
        let Some(asked) = policy.conditions.sustained else { return first(policy, tally, streak) };
        self.update(now, asked, reasons(policy, Subset::All, tally, streak))
    }

    /// As [`SustainedTimers::evaluate`], as if the limits on consecutive failures and on the failure rate did not hold.
    pub fn evaluate_others(&mut self, now: MonoTime, policy: &Policy, tally: &Tally) -> Option<Reason> {
        let others = reasons(policy, Subset::All, tally, 0).map(|reason| reason.filter(|of| !of.is_of_failures()));
        match policy.conditions.sustained {
            Some(asked) => self.update(now, asked, others),
            None => others.flatten().next(),
        }
    }

    fn update(
        &mut self,
        now: MonoTime,
        asked: Duration,
        reasons: impl Iterator<Item = Option<Reason>>,
    ) -> Option<Reason> {
        let mut tripped = None;
        for (index, reason) in reasons.enumerate() {
            self.since.resize(self.since.len().max(index + 1), None);
            let since = &mut self.since[index];
            *since = reason.as_ref().map(|_| since.unwrap_or(now));
            if since.is_some_and(|since| now.since(since) >= asked) {
                tripped = tripped.or(reason);
            }
        }
        tripped
    }

    /// When the first of the conditions that hold now will have held long enough.
    pub fn deadline(&self, policy: &Policy) -> Option<MonoTime> {
        let asked = policy.conditions.sustained?;
        self.since.iter().flatten().min().map(|since| *since + asked)
    }

    pub fn is_idle(&self) -> bool {
        self.since.iter().all(Option::is_none)
    }

    pub fn clear(&mut self) {
        self.since.clear();
    }
}
