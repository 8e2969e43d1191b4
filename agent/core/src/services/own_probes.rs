//! Tracks this host's own probes in a cluster trip. If they succeed, the host leaves the trip even if the probes of
//! other hosts keep failing.

use std::time::Duration;

use crate::breaker::conditions::{self, Subset};
use crate::calls::counts::{Sample, Tally};
use crate::policy::{Policy, Verdict};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnProbes {
    /// When the latest one was granted.
    pub granted_at: Option<MonoTime>,
    /// When the first probe since the latest verdict was granted.
    pub awaited_since: Option<MonoTime>,
    /// Consecutive successes.
    pub successes: u64,
    /// With `half_open.permits`, the current set of probes, and the number of failure kinds that it counts.
    set: Option<(Tally, usize)>,
    /// The successes of the set that the latest probe completed, if it was within the policy's rates.
    passed_set: Option<u64>,
}

impl OwnProbes {
    /// Records a verdict. An ignored answer has no sample.
    pub fn record(&mut self, policy: &Policy, is_good: bool, sample: Option<Sample>) {
        self.awaited_since = None;
        self.successes = if is_good { self.successes + 1 } else { 0 };
        let (Verdict::Permits(size), Some(sample)) = (policy.half_open.verdict, sample) else { return };
        let kinds = policy.conditions.kinds.len();
        // A reload may have changed the kinds.
        let set = self.set.take().filter(|(_, counted)| *counted == kinds);
        let mut set = set.map_or_else(|| Tally::new(kinds), |(set, _)| set);
        set.add(sample);
        let counts = *set.counts();
        let has_passed = counts.total >= size && conditions::first_of(policy, Subset::Probes, &set, 0).is_none();
        self.passed_set = has_passed.then_some(counts.total - counts.failed);
        self.set = (counts.total < size).then_some((set, kinds));
    }

    /// Returns the number of successes, if they would end this host's HalfOpen outside a cluster trip.
    pub fn passed(&self, policy: &Policy) -> Option<u64> {
        Some(self.successes).filter(|successes| *successes >= policy.half_open.verdict.probes()).or(self.passed_set)
    }
}

/// Whether a probe is good by itself. With `half_open.permits`, the policy's limits on latency apply too.
pub fn is_good_probe(policy: &Policy, sample: Sample) -> bool {
    let exceeds_limit = || {
        let mut alone = Tally::new(policy.conditions.kinds.len());
        alone.add(sample);
        conditions::first_of(policy, Subset::Probes, &alone, 0).is_some()
    };
    !(sample.is_failure() || matches!(policy.half_open.verdict, Verdict::Permits(_)) && exceeds_limit())
}

/// Returns the longest time between the probes of one host, among this many callers. It is a little longer than a fair
/// share of the cluster's budget, so that few probes go out of turn.
pub fn own_probe_interval(callers: usize) -> Duration {
    PER_CALLER.saturating_mul(u32::try_from(callers).unwrap_or(u32::MAX)).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

const PER_CALLER: Duration = Duration::from_millis(500);
const INTERVAL_MIN: Duration = Duration::from_secs(2);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
