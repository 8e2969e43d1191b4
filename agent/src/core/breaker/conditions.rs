//! Which conditions of a policy hold for given counts. Pure arithmetic, in integers.
//!
//! A rate trips at or above its threshold (of six peers with a rate, four do it so; with `>` a threshold of 100 %
//! needs a special case), and only if at least one call of its sort is there, so that 0 % means "any". Below the
//! minimum throughput rates and the average are undefined; counts and the run of failures are not. The run is asked
//! first: where several hold, the one that is sure soonest names the trip.

use crate::core::calls::counts::Tally;
use crate::core::policy::{DEFAULT_ERROR_RATE, Policy, Rate};
use crate::core::reason::{RateOf, Reason};
use crate::core::time::MonoTime;

/// Of which calls conditions are asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subset {
    /// Of those in the window.
    All,
    /// Of those that are left without one child of the service: two thirds of what is needed of all are enough.
    Rest,
    /// Of a full set of probes: rates and the average without a minimum, by the default rate of failures where there is none.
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

/// Every condition of a policy in the order they are asked: why it holds for these sums and a row of so many failures, if it does.
pub fn reasons(policy: &Policy, of: Subset, tally: &Tally, row: u64) -> impl Iterator<Item = Option<Reason>> {
    let (conditions, counts) = (&policy.conditions, tally.counts());
    let is_defined = of == Subset::Probes || of.is_enough(counts.total, policy.minimum_throughput);
    let rate = move |of: RateOf, part: u64, threshold: Option<Rate>| {
        let is_reached = |threshold: &Rate| is_defined && part > 0 && threshold.is_reached_by(part, counts.total);
        let threshold = threshold.filter(is_reached)?;
        Some(Reason::Rate { of, part, total: counts.total, threshold })
    };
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
        rate(RateOf::SlowCalls, counts.slow, conditions.slow_call_rate),
        rate(RateOf::Timeouts, counts.timeouts, conditions.timeout_rate),
        count(None, counts.failed, conditions.failure_count),
        average
            .filter(|(average, threshold)| is_defined && average >= threshold)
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

/// The first condition that holds, with why.
#[inline]
pub fn first(policy: &Policy, tally: &Tally, row: u64) -> Option<Reason> {
    let counts = tally.counts();
    // Nearly every call there is ends here: whatever can hold needs a failure or a slow call, but for the average.
    if counts.failed + counts.slow + row == 0 && policy.conditions.average_response_time.is_none() {
        return None;
    }
    first_of(policy, Subset::All, tally, row)
}

/// The same of some of the calls.
pub fn first_of(policy: &Policy, of: Subset, tally: &Tally, row: u64) -> Option<Reason> {
    reasons(policy, of, tally, row).flatten().next()
}

/// Since when each condition has held without a break, for policies with `sustained`.
///
/// A condition is looked at after every outcome, just before one (the window may have rolled), and at the moment its
/// time would be up; if it does not hold at any of these it starts anew.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sustained {
    since: Vec<Option<MonoTime>>,
}

impl Sustained {
    /// Looks at every condition now; the first that has held for as long as asked, with why. Where nothing is asked, it is
    /// answered at once and leaves nothing behind.
    #[inline]
    pub fn look(&mut self, now: MonoTime, policy: &Policy, tally: &Tally, streak: u64) -> Option<Reason> {
        let Some(asked) = policy.conditions.sustained else { return first(policy, tally, streak) };
        let mut tripped = None;
        for (index, reason) in reasons(policy, Subset::All, tally, streak).enumerate() {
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
