//! The cluster time, which stamps overrides.
//!
//! It is this host's wall clock, unless that differs by more than [`SKEW_MAX`] from the median of a few peers' clocks
//! and its own. Then it is that median. Samples are kept relative to the monotonic clock, so they stay valid through a
//! partition and when this host's wall clock is stepped.
//!
//! Commands that are given less than two seconds apart, on hosts that cannot reach each other, may apply in either
//! order.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::name::HostId;
use crate::time::MonoTime;

/// Recent samples of peers' wall clocks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clocks {
    samples: BTreeMap<HostId, Sample>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sample {
    /// The peer's clock at `at`, in milliseconds since 1970.
    clock_ms: u64,
    at: MonoTime,
}

impl Clocks {
    /// Records the clock that a peer read between `sent` and `now`.
    pub fn record(&mut self, now: MonoTime, host: HostId, sent: MonoTime, clock_ms: u64) {
        self.samples.insert(host, Sample { clock_ms: clock_ms.min(CLOCK_MAX), at: now.before(now.since(sent) / 2) });
        if self.samples.len() > SAMPLES_MAX {
            let oldest = self.samples.iter().min_by_key(|(_, sample)| sample.at).map(|(host, _)| host.clone());
            oldest.and_then(|host| self.samples.remove(&host));
        }
    }

    /// When a peer's clock was last sampled.
    pub fn sampled_at(&self, host: &HostId) -> Option<MonoTime> {
        self.samples.get(host).map(|sample| sample.at)
    }

    /// The cluster time in milliseconds since 1970, given this host's wall clock.
    pub fn cluster_ms(&self, now: MonoTime, own_ms: u64) -> u64 {
        let own_ms = own_ms.min(CLOCK_MAX);
        let clocks = self.readings(now, own_ms);
        // Of two clocks the later wins: a clock that was never set is behind.
        let median = clocks[clocks.len() / 2];
        if agree(median, own_ms) { own_ms } else { median }
    }

    /// The cluster time, if at least two clocks and more than half of all agree with it.
    pub fn confirmed_ms(&self, now: MonoTime, own_ms: u64) -> Option<u64> {
        let (cluster_ms, clocks) = (self.cluster_ms(now, own_ms), self.readings(now, own_ms));
        let agreeing = clocks.iter().filter(|clock| agree(**clock, cluster_ms)).count();
        (agreeing >= 2 && agreeing * 2 > clocks.len()).then_some(cluster_ms)
    }

    /// Returns the current readings of all known clocks, in ascending order.
    fn readings(&self, now: MonoTime, own_ms: u64) -> Vec<u64> {
        let recent = self.samples.values().filter(|sample| now.since(sample.at) < SAMPLE_LIFE);
        let current = |sample: &Sample| sample.clock_ms + now.since(sample.at).as_millis() as u64;
        let mut clocks: Vec<u64> = recent.map(current).chain([own_ms]).collect();
        clocks.sort_unstable();
        clocks
    }
}

/// Whether two clock readings are within [`SKEW_MAX`] of each other.
pub fn agree(one_ms: u64, other_ms: u64) -> bool {
    Duration::from_millis(one_ms.abs_diff(other_ms)) <= SKEW_MAX
}

/// The tolerated difference between wall clocks. Commands that are given further apart than this, on hosts that cannot
/// reach each other, take effect in the order in which they were given.
pub const SKEW_MAX: Duration = Duration::from_secs(2);

/// The most peers whose clocks are sampled. With this host's clock, the median of seven outvotes three wrong ones.
pub const SAMPLES_MAX: usize = 6;

/// How long a sample counts. A monotonic clock that drifts by 50 ppm stays within the tolerance for eleven hours.
const SAMPLE_LIFE: Duration = Duration::from_secs(6 * 3_600);

/// The highest clock reading that is accepted, in the year 6429. It is half of the highest stamp, so later overrides
/// can still get higher stamps.
const CLOCK_MAX: u64 = 1 << 47;

#[cfg(test)]
mod tests {
    use super::*;

    const TRUE_MS: u64 = 1_800_000_000_000;

    fn sampled(offsets_ms: &[i64]) -> Clocks {
        let mut clocks = Clocks::default();
        for (host, offset) in offsets_ms.iter().enumerate() {
            let clock_ms = TRUE_MS.saturating_add_signed(*offset);
            clocks.record(MonoTime::START, HostId::new(&host.to_string()), MonoTime::START, clock_ms);
        }
        clocks
    }

    #[test]
    fn a_clock_beyond_the_tolerance_is_replaced_by_the_median() {
        let later = MonoTime::from_millis(5_000);
        let clocks = sampled(&[0, 0, 90_000]);
        for own in [TRUE_MS + 3_000, TRUE_MS + 5_000] {
            assert_eq!(clocks.cluster_ms(later, own), own, "it is within the tolerance");
        }
        for own in [0, TRUE_MS + 2_999] {
            assert_eq!(clocks.cluster_ms(later, own), TRUE_MS + 5_000);
        }
        assert_eq!(sampled(&[0, 0]).cluster_ms(later, u64::MAX), TRUE_MS + 5_000);
    }

    #[test]
    fn two_hosts_with_different_clocks_use_the_same_time() {
        let ahead = sampled(&[0]).cluster_ms(MonoTime::START, TRUE_MS + 60_000);
        assert_eq!(ahead, sampled(&[60_000]).cluster_ms(MonoTime::START, TRUE_MS));
    }

    #[test]
    fn samples_are_bounded_in_number_and_age() {
        let clocks = sampled(&[0; 20]);
        assert_eq!(clocks.samples.len(), SAMPLES_MAX);
        assert_eq!(clocks.cluster_ms(MonoTime::START + SAMPLE_LIFE, 7), 7);
    }
}
