//! A bounded, uniform sample of the latencies since the last report.
//!
//! Every latency is kept while there is room. Each time the sample is full, a pseudo-random half is dropped and only
//! half as many are admitted from then on. So all calls have the same chance, wherever they fall in the period, and a
//! busy thread takes the lock a few hundred times per report at most.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};

#[derive(Debug, Default)]
pub(crate) struct Samples {
    /// The lowest rank that is admitted. One call in 2^n has at least rank n.
    rank_min: AtomicU32,
    kept: Mutex<Kept>,
}

/// In order of arrival. An array, because calls must not allocate.
#[derive(Debug, Default)]
struct Kept {
    nanos: [u64; SAMPLES_MAX],
    ranks: [u32; SAMPLES_MAX],
    len: usize,
}

impl Samples {
    /// Offers a latency. `serial` counts the calls that this thread has offered.
    #[inline(always)]
    pub(crate) fn offer(&self, serial: u64, nanos: u64) {
        let rank = serial.wrapping_add(1).wrapping_mul(GOLDEN).leading_zeros();
        if rank >= self.rank_min.load(Ordering::Relaxed) {
            self.keep(rank, nanos);
        }
    }

    #[cold]
    fn keep(&self, rank: u32, nanos: u64) {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        while kept.len == SAMPLES_MAX {
            kept.retain(self.rank_min.fetch_add(1, Ordering::Relaxed) + 1);
        }
        if rank >= self.rank_min.load(Ordering::Relaxed) {
            kept.push(rank, nanos);
        }
    }

    /// Empties the sample, and deals `calls` calls evenly among its latencies. Returns each latency in nanoseconds with
    /// its number of calls, or nothing if no call was timed.
    pub(crate) fn deal(&self, calls: u64) -> Vec<(u64, u64)> {
        if calls == 0 {
            return Vec::new();
        }
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        self.rank_min.store(0, Ordering::Relaxed);
        let len = std::mem::take(&mut kept.len);
        let share = |index: u64| calls * (index + 1) / len as u64 - calls * index / len as u64;
        kept.nanos[..len].iter().zip(0..).map(|(nanos, index)| (*nanos, share(index))).collect()
    }
}

impl Kept {
    fn push(&mut self, rank: u32, nanos: u64) {
        (self.ranks[self.len], self.nanos[self.len]) = (rank, nanos);
        self.len += 1;
    }

    fn retain(&mut self, rank_min: u32) {
        for index in 0..std::mem::take(&mut self.len) {
            if self.ranks[index] >= rank_min {
                self.push(self.ranks[index], self.nanos[index]);
            }
        }
    }
}

/// 2^64 divided by the golden ratio. Its multiples spread evenly, and follow no period that traffic could have.
const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;

/// Latencies per report. At 200 reports a second, every call of a process is reported up to 6,400 calls a second.
const SAMPLES_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_calls_are_all_reported_in_order() {
        let samples = Samples::default();
        let calls = SAMPLES_MAX as u64;
        (0..calls).for_each(|serial| samples.offer(serial, 100 - serial));
        assert_eq!(samples.deal(calls), (0..calls).map(|serial| (100 - serial, 1)).collect::<Vec<_>>());
        assert_eq!(samples.deal(5), []);
    }

    #[test]
    fn slow_calls_keep_their_share_wherever_they_fall_in_a_report() {
        for slow in [0..30, 500..530, 970..1_000] {
            let samples = Samples::default();
            let mut reported = [0, 0];
            for report in 0..1_000 {
                (0..1_000).for_each(|call| samples.offer(report * 1_000 + call, slow.contains(&call).into()));
                for (is_slow, calls) in samples.deal(1_000) {
                    reported[usize::from(is_slow == 1)] += calls;
                }
            }
            assert_eq!(reported[0] + reported[1], 1_000_000);
            assert!((27_000..33_000).contains(&reported[1]), "{slow:?}: {reported:?}");
        }
    }
}
