//! Leaves the failures that hosts tolerate out of a cluster-wide trip.
//!
//! One host needs seconds without a success to find a service dead. Many hosts add those seconds up, so a large cluster
//! still trips in a fraction of one.

use std::time::Duration;

use super::quorum::{Criteria, Witness};
use crate::calls::spans::{Span, aged_span, span};

/// Returns a witness whose failed calls count as successes.
pub(super) fn without_failures(witness: Witness<'_>) -> Witness<'_> {
    Witness { spans: witness.spans.map(|calls| Span { failed: 0, ..calls }), ..witness }
}

/// Whether there is a span in which no host reports a success, and enough hosts report failures.
pub(super) fn have_successes_stopped(criteria: &Criteria, witnesses: &[Witness<'_>]) -> bool {
    SPANS.into_iter().any(|index| {
        let reports = || witnesses.iter().map(|witness| aged_span(&witness.spans, index, witness.age));
        let hosts = u32::try_from(reports().filter(|calls| calls.failed > 0).count()).unwrap_or(u32::MAX);
        let Span { calls, failed } = reports().fold(Span::default(), |all, calls| all + calls);
        calls == failed && u64::from(failed) >= criteria.minimum && span(index) * hosts >= POOLED_SILENCE
    })
}

/// The indices of the spans of a quarter of a second, one second and four seconds.
const SPANS: [usize; 3] = [2, 3, 4];

/// The time without a success, summed over the failing hosts, after which a service counts as dead. Sixteen hosts reach
/// it in a quarter of a second, and four hosts in one second.
const POOLED_SILENCE: Duration = Duration::from_secs(4);
