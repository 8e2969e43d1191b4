//! The part of an incident in which calls failed. Advice needs it, because the whole incident includes the recovery.

use std::time::Duration;

use super::significance::CallCount;

/// The period from an incident's start to the last failure of its outage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FailingPeriod {
    pub lasted: Duration,
    /// The calls that ended in it, and those that were rejected.
    pub count: CallCount,
    pub rejected: u64,
    /// The mean duration of the failed calls, if they were timed.
    pub failure_took: Option<Duration>,
    /// Whether the hosts of a cluster decided together.
    pub is_shared: bool,
    /// The service's completed calls before the period. It is unknown after a restart.
    pub calls_before: Option<u64>,
}

impl FailingPeriod {
    /// Returns the period after a further failure, or `None` if its calls can no longer be counted. `age` and
    /// `rejected` are the incident's. `ended` has all completed calls of the service, and the failures of the incident.
    pub(super) fn after_failure(
        self,
        age: Duration,
        ended: CallCount,
        rejected: u64,
        took: Option<Duration>,
    ) -> Option<Self> {
        let count = CallCount { calls: ended.calls.checked_sub(self.calls_before?)?.max(ended.failed), ..ended };
        let calls = u128::from(count.calls.saturating_sub(self.count.calls));
        let failed = u128::from(count.failed.saturating_sub(self.count.failed));
        let keeps_half_its_rate = failed * 2 * u128::from(self.count.calls) >= calls * u128::from(self.count.failed);
        let continues = failed > 0 && (failed * CALLS_PER_FAILURE_MAX >= calls || keeps_half_its_rate);
        let extended = Self { lasted: age, count, rejected, failure_took: took, ..self };
        Some(if continues { extended } else { self })
    }
}

/// An outage continues while one call in this many fails. Rarer failures during its recovery are the usual ones.
const CALLS_PER_FAILURE_MAX: u128 = 6;
