//! Derives the thresholds of a cluster trip from a service's policy.

use std::time::Duration;

use super::ClusterSettings;
use super::quorum::Criteria;
use crate::breaker::Breaker;
use crate::calls::spans::{SPANS, span};
use crate::policy::{DEFAULT_ERROR_RATE, Policy, Rate, WindowShape};
use crate::time::MonoTime;

/// Returns the criteria of a policy, relaxed by what the service's breaker has learned.
pub(super) fn of(now: MonoTime, settings: &ClusterSettings, policy: &Policy, breaker: Option<&Breaker>) -> Criteria {
    let mut criteria = Criteria {
        threshold: policy.conditions.error_rate.unwrap_or(DEFAULT_ERROR_RATE),
        trips_by_rate: policy.conditions.error_rate.is_some(),
        minimum: policy.minimum_throughput,
        shortest_span: settings.shortest_span,
        switches: settings.switches,
        is_corroborated: false,
    };
    // A long window is written to ignore short bursts of failures, which a short span would trip on.
    match policy.window {
        WindowShape::Count { size } => criteria.minimum = criteria.minimum.max(size as u64),
        WindowShape::Time { bucket, buckets } => {
            let length = bucket.saturating_mul(u32::try_from(buckets).unwrap_or(u32::MAX));
            if length > DEFAULT_WINDOW {
                let covering = (criteria.shortest_span..SPANS).find(|index| span(*index) >= length);
                criteria.shortest_span = covering.unwrap_or(SPANS - 1);
                criteria.trips_by_rate &= covering.is_some();
            }
        }
    }
    if let Some(baseline) = breaker.and_then(|breaker| breaker.baseline.as_ref()?.failing(now)) {
        // Adaptive detection replaces `error_rate`. Halfway from the baseline to 100 % is unusual for any service.
        criteria.threshold = baseline.rest().times(Rate::percent(50)).rest();
    }
    if let Some(tolerance) = breaker.and_then(|breaker| breaker.tolerance(now)) {
        criteria.threshold = criteria.threshold.max(tolerance.rate);
        criteria.minimum = criteria.minimum.max(tolerance.run);
    }
    criteria
}

const DEFAULT_WINDOW: Duration = Duration::from_secs(10);
