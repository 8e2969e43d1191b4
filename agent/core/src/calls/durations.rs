//! How long calls took: a histogram whose quantiles are at most 2 % off, and which adds up across hosts.
//!
//! Each power of two has 32 buckets of one width, so a bucket is at most 1/32 of its values wide and its middle at most
//! 1/64 away from them. It counts microseconds, and caps durations at 71 minutes.

use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Durations {
    /// The number of the first bucket that is kept.
    first: usize,
    /// From the shortest duration seen to the longest.
    counts: Vec<u32>,
    total: u64,
}

impl Durations {
    pub fn note(&mut self, took: Duration, calls: u32) {
        self.add(bucket_of(took), calls);
    }

    pub fn merge(&mut self, other: &Self) {
        for (index, count) in other.counts.iter().enumerate().filter(|(_, count)| **count > 0) {
            self.add(other.first + index, *count);
        }
    }

    /// The non-empty buckets: a duration in each, and the number of its calls. Noting them rebuilds the histogram.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u32)> {
        let buckets = (self.first..).zip(&self.counts).filter(|(_, count)| **count > 0);
        buckets.map(|(bucket, count)| (middle_of(bucket), *count))
    }

    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the number of calls that took longer.
    pub fn above(&self, limit: Duration) -> u64 {
        self.counts.iter().skip((bucket_of(limit) + 1).saturating_sub(self.first)).map(|count| u64::from(*count)).sum()
    }

    pub fn mean(&self) -> Option<Duration> {
        let sum: u128 = self.buckets().map(|(took, calls)| took.as_micros() * u128::from(calls)).sum();
        sum.checked_div(self.total.into()).map(|micros| Duration::from_micros(micros as u64))
    }

    /// Returns half of the calls. Remainders carry over to the next bucket, so that a sparse tail keeps its share.
    pub fn halved(&self) -> Self {
        let (mut half, mut seen) = (Self::default(), 0);
        for (took, calls) in self.buckets() {
            seen += u64::from(calls);
            if seen / 2 > half.total {
                half.note(took, (seen / 2 - half.total) as u32);
            }
        }
        half
    }

    /// Returns the quantile given in thousandths, or `None` if the histogram is empty.
    pub fn quantile(&self, per_mille: u32) -> Option<Duration> {
        let wanted = (self.total * u64::from(per_mille.min(1_000))).div_ceil(1_000).max(1);
        let mut seen = 0;
        let index = self.counts.iter().position(|count| {
            seen += u64::from(*count);
            seen >= wanted
        });
        index.map(|index| middle_of(self.first + index))
    }

    fn add(&mut self, bucket: usize, count: u32) {
        if self.counts.is_empty() {
            self.first = bucket;
        }
        if bucket < self.first {
            self.counts.splice(0..0, std::iter::repeat_n(0, self.first - bucket));
            self.first = bucket;
        }
        let index = bucket - self.first;
        if index >= self.counts.len() {
            self.counts.resize(index + 1, 0);
        }
        let count = count.min(u32::MAX - self.counts[index]);
        self.counts[index] += count;
        self.total += u64::from(count);
    }
}

fn bucket_of(took: Duration) -> usize {
    let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
    // Below 64 each number has a bucket of its own.
    let shift = micros.checked_ilog2().unwrap_or(0).saturating_sub(BITS);
    (shift << BITS) as usize + (micros >> shift) as usize
}

fn middle_of(bucket: usize) -> Duration {
    let bucket = bucket as u64;
    let shift = (bucket >> BITS).saturating_sub(1);
    let lowest = (bucket - (shift << BITS)) << shift;
    Duration::from_micros(lowest + (1 << shift) / 2)
}

/// 2^5 buckets for each power of two.
const BITS: u32 = 5;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn quantiles_are_at_most_two_percent_off(
            mut micros in prop::collection::vec((0_u32..32).prop_flat_map(|bits| 0..=u32::MAX >> bits), 1..300),
            per_mille in 0_u32..=1_000,
        ) {
            let mut durations = Durations::default();
            micros.iter().for_each(|micros| durations.note(Duration::from_micros(u64::from(*micros)), 1));
            micros.sort_unstable();
            let rank = (micros.len() * per_mille as usize).div_ceil(1_000).max(1);
            let exact = f64::from(micros[rank - 1]);
            let found = durations.quantile(per_mille).unwrap().as_micros() as f64;
            prop_assert!((found - exact).abs() <= exact * 0.02, "{found} instead of {exact}");
        }

        #[test]
        fn histograms_add_up(parts in prop::collection::vec(prop::collection::vec(any::<u32>(), 0..50), 0..5)) {
            let (mut merged, mut whole) = (Durations::default(), Durations::default());
            for part in &parts {
                let mut of_one_host = Durations::default();
                for micros in part {
                    let took = Duration::from_micros(u64::from(*micros));
                    of_one_host.note(took, 1);
                    whole.note(took, 1);
                }
                merged.merge(&of_one_host);
                let mut sent = Durations::default();
                of_one_host.buckets().for_each(|(took, calls)| sent.note(took, calls));
                prop_assert_eq!(sent, of_one_host);
            }
            prop_assert_eq!(merged, whole);
        }
    }

    #[test]
    fn nothing_has_no_quantile() {
        assert_eq!(Durations::default().quantile(500), None);
    }

    #[test]
    fn what_takes_hours_is_counted_too() {
        let mut durations = Durations::default();
        durations.note(Duration::MAX, 1);
        assert!(durations.quantile(1_000).unwrap() > Duration::from_secs(70 * 60));
    }
}
