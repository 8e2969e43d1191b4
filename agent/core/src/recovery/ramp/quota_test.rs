//! Tests whether throttling falls when traffic falls.
//!
//! The ramp holds a share below the part of the calls that was served. A quota then throttles hardly any, while a
//! limit on one user or model throttles as many as before. So the test counts the failures beyond half of that rate, and
//! ends as soon as the sum is clear. Each failure that it waits for costs about one good call.

use std::time::Duration;

use super::DWELL;
use super::sample::{CALL, Sample};
use crate::policy::Rate;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct QuotaTest {
    /// The throttled share at full traffic.
    pub(super) throttled: Rate,
    /// Whether it first lets a used-up quota be renewed, and waits for twice the evidence.
    is_thorough: bool,
    pooled: Sample,
    /// This host's calls, including those in flight. Answers may take much longer than throttled calls.
    granted: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    DependsOnLoad,
    Unrelated,
}

impl QuotaTest {
    pub(super) fn new(throttled: Rate, throttled_for: Duration) -> Self {
        Self { throttled, is_thorough: throttled_for >= THOROUGH_AFTER, ..Self::default() }
    }

    pub(super) fn record_grant(&mut self) {
        self.granted += 1;
    }

    /// Adds one check of all ramping hosts. The first stage has no result, because peers are still joining.
    pub(super) fn check(&mut self, lasted: Duration, pooled: Sample) -> Option<Finding> {
        if self.is_thorough && lasted < RENEWAL {
            self.granted = 0;
            return None;
        }
        self.pooled = self.pooled + pooled;
        let (calls, failed) = (self.pooled.calls.max(self.granted * CALL), self.pooled.failed);
        // A small quota throttles many bursts even then.
        let part = Rate::percent(if self.is_thorough { 70 } else { 50 });
        let expected = calls * u64::from(self.throttled.times(part).ppm()) / 1_000_000;
        let margin = (MARGIN << u8::from(self.is_thorough)).saturating_sub(calls / CALLS_PER_FAILURE);
        if lasted >= DWELL && failed >= expected + margin || lasted >= LONGEST {
            return Some(Finding::Unrelated);
        }
        (lasted >= RENEWAL && failed + 2 * MARGIN <= expected).then_some(Finding::DependsOnLoad)
    }
}

/// The extra failures that end the test. It takes twice the evidence to keep rejecting calls.
const MARGIN: u64 = 2 * CALL;

/// The margin shrinks by one failure for so many calls, or a few lucky ones would make the test long.
const CALLS_PER_FAILURE: u64 = 7;

/// Many quotas are renewed every second.
const RENEWAL: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(20);

/// After this long, a second of calls is a small part of those that were served.
const THOROUGH_AFTER: Duration = Duration::from_secs(45);
