//! Finds out whether sending less reduces throttling, for ramps and for the pace of jobs.
//!
//! Clearly below the load that the service has accepted, a quota throttles hardly any call, while a limit on one user
//! or model throttles the same share as before. So the test counts the throttled calls beyond a part of that share, and
//! ends as soon as the sum is clear. In a ramp, each throttled call that the test waits for costs about one good call.

use std::time::Duration;

use crate::policy::Rate;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaTest {
    /// The load when the test began, in any unit; zero if the load was cut at the start.
    pub first_load: u64,
    /// The part of `first_load` that was not throttled.
    accepted: u64,
    /// The calls at a high load, the time when that load ended, and the calls at a low load.
    high: Calls,
    high_until: MonoTime,
    low: Calls,
    /// The fraction of the initial throttled share that a quota can still explain at the low load. A small quota
    /// throttles many bursts even then.
    part: Rate,
    /// Whether it first lets a used-up quota be renewed, and waits for twice the evidence.
    is_thorough: bool,
    /// This host's calls at the low load, including those in flight. Answers may take much longer than throttled calls.
    granted: u64,
}

/// Counts of calls, in thousandths of a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Calls {
    pub all: u64,
    pub throttled: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    DependsOnLoad,
    /// This share is throttled at any load.
    Unrelated(Rate),
}

impl QuotaTest {
    /// Starts a test that observes the cuts that throttling causes, from this load down.
    pub fn from_load(now: MonoTime, first_load: u64, high: Calls) -> Self {
        let accepted = first_load * u64::from(high.share().rest().ppm()) / 1_000_000;
        Self {
            first_load,
            accepted,
            high,
            high_until: now,
            part: Rate::percent(70),
            is_thorough: true,
            ..Self::default()
        }
    }

    /// Starts a test after a single cut to below the accepted load. Before the cut, the share `throttled` was throttled
    /// for the time `lasted`.
    pub fn after_cut(now: MonoTime, throttled: Rate, lasted: Duration) -> Self {
        let high = Calls { all: Rate::ALL.ppm().into(), throttled: throttled.ppm().into() };
        let thorough = Self::from_load(now, 0, high);
        if lasted >= THOROUGH_AFTER {
            thorough
        } else {
            Self { part: Rate::percent(50), is_thorough: false, ..thorough }
        }
    }

    /// Adapts the test to one host's evenly spaced calls, which have no bursts.
    #[must_use]
    pub fn paced(self) -> Self {
        Self { part: Rate::percent(30), ..self }
    }

    /// Whether a load is at most two thirds of the accepted one, which leaves room for a burst in that estimate.
    pub fn is_low(&self, load: u64) -> bool {
        load * 3 <= self.accepted * 2
    }

    /// Whether far more of these calls were throttled than before, as when a quota shrinks.
    pub fn is_outdated_by(&self, calls: Calls) -> bool {
        calls.throttled > 2 * (calls.all * u64::from(self.high.share().ppm()) / 1_000_000 + MARGIN)
    }

    pub fn record_grant(&mut self) {
        self.granted += 1;
    }

    /// Adds the calls since the last check, which were sent at this load.
    pub fn check(&mut self, now: MonoTime, load: u64, calls: Calls) -> Option<Finding> {
        if !self.is_low(load) {
            (self.high, self.high_until) = (self.high + calls, now);
        }
        let lasted = now.since(self.high_until);
        if self.is_thorough && lasted < RENEWAL {
            self.granted = 0;
            return None;
        }
        self.low = self.low + calls;
        let (calls, throttled) = (self.low.all.max(self.granted * CALL), self.low.throttled);
        let expected = calls * u64::from(self.high.share().times(self.part).ppm()) / 1_000_000;
        let margin = (MARGIN << u8::from(self.is_thorough)).saturating_sub(calls / CALLS_PER_FAILURE);
        if lasted >= SHORTEST && throttled >= expected + margin || lasted >= LONGEST {
            return Some(Finding::Unrelated((self.high + self.low).share()));
        }
        (lasted >= RENEWAL && throttled + 2 * MARGIN <= expected).then_some(Finding::DependsOnLoad)
    }
}

impl Calls {
    fn share(self) -> Rate {
        Rate::of(self.throttled.min(self.all), self.all).unwrap_or_default()
    }
}

impl std::ops::Add for Calls {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { all: self.all + other.all, throttled: self.throttled + other.throttled }
    }
}

/// One call, in thousandths.
pub const CALL: u64 = 1_000;

/// The shortest test. Peers take this long to join a cut.
const SHORTEST: Duration = Duration::from_millis(300);

/// The extra failures that end the test. It takes twice the evidence to keep rejecting calls.
const MARGIN: u64 = 2 * CALL;

/// The margin shrinks by one failure per this many calls, or a few lucky calls would make the test long.
const CALLS_PER_FAILURE: u64 = 7;

/// Many quotas are renewed every second.
const RENEWAL: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(20);

/// Throttling that has lasted this long gets a thorough test. The extra second is then a small part of the calls that
/// were served.
const THOROUGH_AFTER: Duration = Duration::from_secs(45);
