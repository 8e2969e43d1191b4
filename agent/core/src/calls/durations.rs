//! A histogram of call durations. Its quantiles are at most 2 % off, and the histograms of several hosts can be added.
//!
//! Each power of two has 32 buckets of one width, so a bucket is at most 1/32 of its values wide and its middle at most
//! 1/64 away from them. It counts microseconds, and caps durations at 71 minutes.
//!
//! A service has about ten of these, which makes them the largest part of its memory. So a count takes only as many
//! bytes as the largest one needs.

use std::ops::Range;
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Durations {
    /// The blocks of buckets from the shortest duration seen to the longest. Each count is little-endian.
    counts: Box<[u8]>,
    /// The number of the first bucket that is kept.
    first: u16,
    /// A count takes `1 << scale` bytes.
    scale: u8,
    total: u64,
}

impl Durations {
    pub fn note(&mut self, took: Duration, calls: u32) {
        self.add(bucket_of(took), calls);
    }

    pub fn merge(&mut self, other: &Self) {
        for (bucket, count) in other.counts_from(0) {
            self.add(bucket, count);
        }
    }

    /// The non-empty buckets: a duration in each, and the number of its calls. Passing them to [`Durations::note`]
    /// rebuilds the histogram.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u32)> {
        self.counts_from(0).map(|(bucket, count)| (middle_of(bucket), count))
    }

    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the number of calls that took longer than `limit`.
    pub fn above(&self, limit: Duration) -> u64 {
        self.counts_from(bucket_of(limit) + 1).map(|(_, count)| u64::from(count)).sum()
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
        let found = self.counts_from(0).find(|(_, count)| {
            seen += u64::from(*count);
            seen >= wanted
        });
        found.map(|(bucket, _)| middle_of(bucket))
    }

    fn kept(&self) -> Range<usize> {
        let first = usize::from(self.first);
        first..first + (self.counts.len() >> self.scale)
    }

    /// The numbers and counts of the non-empty buckets, from `lowest` on.
    fn counts_from(&self, lowest: usize) -> impl Iterator<Item = (usize, u32)> {
        let Range { start, end } = self.kept();
        let mut bucket = start.max(lowest);
        std::iter::from_fn(move || {
            while bucket < end {
                let count = self.count_at(bucket - start);
                bucket += 1;
                if count > 0 {
                    return Some((bucket - 1, count));
                }
            }
            None
        })
    }

    fn count_at(&self, index: usize) -> u32 {
        let (bytes, at) = (&self.counts, index << self.scale);
        match self.scale {
            0 => bytes[at].into(),
            1 => u16::from_le_bytes([bytes[at], bytes[at + 1]]).into(),
            _ => u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]),
        }
    }

    /// Stores a count. The bucket must already be allocated, and the count must fit the current scale.
    fn set(&mut self, bucket: usize, count: u32) {
        let (at, bytes) = ((bucket - usize::from(self.first)) << self.scale, count.to_le_bytes());
        match self.scale {
            0 => self.counts[at] = bytes[0],
            1 => self.counts[at..at + 2].copy_from_slice(&bytes[..2]),
            _ => self.counts[at..at + 4].copy_from_slice(&bytes),
        }
    }

    fn add(&mut self, bucket: usize, count: u32) {
        let kept = self.kept();
        let is_kept = kept.contains(&bucket);
        let before = if is_kept { self.count_at(bucket - kept.start) } else { 0 };
        let after = before.saturating_add(count);
        let scale = u8::from(after > u8::MAX.into()) + u8::from(after > u16::MAX.into());
        if !is_kept || scale > self.scale {
            self.grow(bucket, scale.max(self.scale));
        }
        self.set(bucket, after);
        self.total += u64::from(after - before);
    }

    /// Makes room for the block of a bucket, and for counts of this scale.
    #[cold]
    fn grow(&mut self, bucket: usize, scale: u8) {
        let block = bucket / BLOCK * BLOCK;
        let kept = if self.counts.is_empty() { block..block } else { self.kept() };
        let (first, end) = (kept.start.min(block), kept.end.max(block + BLOCK));
        let counts = vec![0; (end - first) << scale].into();
        let mut grown = Self { counts, first: first as u16, scale, total: self.total };
        if scale == self.scale {
            grown.counts[(kept.start - first) << scale..][..self.counts.len()].copy_from_slice(&self.counts);
        } else {
            self.counts_from(0).for_each(|(bucket, count)| grown.set(bucket, count));
        }
        *self = grown;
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

/// Buckets are allocated in blocks, so that few calls cause an allocation.
const BLOCK: usize = 16;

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

        #[test]
        fn counts_of_every_size_are_exact(
            notes in prop::collection::vec((0_usize..200, (0_u32..32).prop_flat_map(|bits| 1..=u32::MAX >> bits)), 1..100),
        ) {
            let (mut durations, mut expected) = (Durations::default(), std::collections::BTreeMap::new());
            for (bucket, calls) in notes {
                durations.note(middle_of(bucket), calls);
                let count: &mut u32 = expected.entry(middle_of(bucket)).or_default();
                *count = count.saturating_add(calls);
            }
            let above = |limit| expected.iter().filter(move |(took, _)| **took > limit).map(|(_, count)| u64::from(*count));
            prop_assert_eq!(durations.above(middle_of(100)), above(middle_of(100)).sum::<u64>());
            prop_assert_eq!(durations.total(), expected.values().copied().map(u64::from).sum::<u64>());
            prop_assert_eq!(Vec::from_iter(durations.buckets()), Vec::from_iter(expected));
        }
    }

    #[test]
    fn empty_histogram_has_no_quantile() {
        assert_eq!(Durations::default().quantile(500), None);
    }

    #[test]
    fn durations_beyond_the_cap_are_counted() {
        let mut durations = Durations::default();
        durations.note(Duration::MAX, 1);
        assert!(durations.quantile(1_000).unwrap() > Duration::from_secs(70 * 60));
    }
}
