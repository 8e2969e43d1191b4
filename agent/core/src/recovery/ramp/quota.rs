//! Tests whether throttling depends on load.
//!
//! Under a quota, a quarter of the traffic succeeds four times as often, however small the quota is. If it does not,
//! rejecting calls gains nothing. Each cut therefore waits for a sample of the calls before it goes further.

use super::{Delays, Level, PeerRamp, Ramp};
use crate::policy::Rate;

/// The pooled calls by the share at which they were sent. Each band has half the share of the one before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct QuotaTest([Sample; BANDS]);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sample {
    calls: u64,
    successes: u64,
}

impl Ramp {
    /// The share for the next ramp to start at, if this one ends in a trip because the service throttles.
    pub fn share_after_trip(&self) -> Option<Rate> {
        self.may_be_quota().then(|| self.share().times(Rate::percent(25)).max(self.least_quota()))
    }

    pub(super) fn may_be_quota(&self) -> bool {
        self.is_throttled && self.start.steps.is_none()
    }

    pub(super) fn quota_floor(&self) -> Level {
        self.quota.floor().max(Level::of(self.least_quota()))
    }

    /// Adds a stage to the test, and sets the baseline failure rate by it. Returns whether throttling is unrelated to load.
    pub(super) fn test_quota(&mut self, all: Delays, peers: &[PeerRamp]) -> bool {
        let shares: u64 =
            peers.iter().map(|peer| peer.share).chain([self.share()]).map(|share| u64::from(share.ppm())).sum();
        self.quota
            .record(Rate::of(shares, (peers.len() as u64 + 1) * u64::from(Rate::ALL.ppm())).unwrap_or(Rate::ALL), all);
        let unrelated = self.quota.unrelated_rate();
        self.baseline.accept_failures(unrelated.unwrap_or_default());
        unrelated.is_some()
    }

    /// The share that allows one call a second, or a fifth of the calls if that is less.
    fn least_quota(&self) -> Rate {
        self.start.harmless.times(Rate::percent(20))
    }
}

impl QuotaTest {
    /// Records the calls of a stage.
    fn record(&mut self, share: Rate, all: Delays) {
        let band = &mut self.0[((Rate::ALL.ppm() / share.ppm().max(1)).ilog2() as usize).min(BANDS - 1)];
        if band.successes > MEMORY {
            *band = Sample { calls: band.calls / 2, successes: band.successes / 2 };
        }
        band.calls += u64::from(all.calls());
        band.successes += u64::from(all.calls().saturating_sub(all.failed));
    }

    /// The lowest level until more is known: two bands below the lowest sample, or just below the first calls.
    fn floor(&self) -> Level {
        let sampled = (0..BANDS).rfind(|band| success_rate(&self.0[*band..]).is_some());
        let first = || self.0.iter().position(|band| band.calls > 0).unwrap_or_default();
        let band = sampled.map_or_else(first, |band| band + 2);
        Level::of(Rate::from_ppm(Rate::percent(60).ppm() >> band).unwrap_or_default())
    }

    /// Returns the failure rate if a cut to a quarter or less has not improved it.
    fn unrelated_rate(&self) -> Option<Rate> {
        (1..BANDS - 1).find_map(|gap| {
            let (high, low) = (success_rate(&self.0[..gap])?, success_rate(&self.0[gap + 1..])?);
            let is_alike = low.ppm() < high.ppm() * 3 / 2 && low.rest().ppm() > high.rest().ppm() * 2 / 3;
            is_alike.then(|| high.max(low).rest())
        })
    }
}

fn success_rate(bands: &[Sample]) -> Option<Rate> {
    let successes = bands.iter().map(|band| band.successes).sum();
    Rate::of(successes, bands.iter().map(|band| band.calls).sum()).filter(|_| successes >= SUCCESSES)
}

const BANDS: usize = 14;

/// With fewer successes, chance would often hide a fourfold improvement.
const SUCCESSES: u64 = 12;

/// The successes of a band above which older calls fade.
const MEMORY: u64 = 200;
