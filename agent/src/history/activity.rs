//! Each service's calls of the last five minutes, in buckets of five seconds.
//!
//! Nothing is recorded per call. When a bucket ends, the increase of each service's totals is stored. Buckets start at
//! multiples of their length on the wall clock as of the agent's start, so those of all hosts line up. An empty bucket
//! takes no memory, and the others about ten bytes each.

use std::time::Duration;

use super::host_report::{BUCKET_MS, BUCKETS, Buckets};
use crate::core::calls::totals::Totals;
use crate::core::services::{Service, Services, SlotId};
use crate::core::time::MonoTime;

#[derive(Debug)]
pub struct Activity {
    /// The number of the current bucket.
    current: u32,
    ends_at: MonoTime,
    /// By slot.
    services: Vec<Recent>,
}

#[derive(Debug, Default)]
struct Recent {
    /// The service that had the slot when the current bucket began.
    serial: u32,
    /// Its totals at that time.
    before: Counts,
    /// The encoded buckets, oldest first.
    finished: Vec<u8>,
}

/// Succeeded, failed and rejected calls, those that would have been rejected, timed calls, and their microseconds.
type Counts = [u64; 6];

#[derive(Clone, Copy, Debug)]
struct Bucket {
    number: u32,
    /// The first four of [`Counts`].
    calls: [u32; 4],
    /// Zero if no call was timed.
    mean_us: u32,
}

impl Activity {
    /// `born_ms` is the wall-clock time of the agent's start.
    pub fn new(born_ms: u64) -> Self {
        Self { current: 0, ends_at: MonoTime::from_millis(BUCKET_MS - born_ms % BUCKET_MS), services: Vec::new() }
    }

    /// Excludes the totals that were restored from the previous run.
    pub fn skip_restored(&mut self, services: &Services) {
        for (slot, service) in services.taken() {
            self.recent(slot, service).before = counts(&service.totals);
        }
    }

    /// Whether the current bucket has ended. It must then be finished before anything is counted.
    pub fn is_due(&self, now: MonoTime) -> bool {
        now >= self.ends_at
    }

    /// Finishes the current bucket.
    pub fn advance(&mut self, now: MonoTime, services: &Services) {
        let number = self.current;
        for (slot, service) in services.taken() {
            let (recent, counts) = (self.recent(slot, service), counts(&service.totals));
            let mut kept = &recent.finished[..];
            while let Some((oldest, rest)) = Bucket::decode(kept)
                && number.wrapping_sub(oldest.number) as usize >= BUCKETS
            {
                kept = rest;
            }
            let expired = recent.finished.len() - kept.len();
            recent.finished.drain(..expired);
            if counts != recent.before {
                Bucket::between(number, recent.before, counts).encode(&mut recent.finished);
                recent.before = counts;
            } else if recent.finished.is_empty() {
                recent.finished.shrink_to_fit();
            }
        }
        let ended = u32::try_from(now.since(self.ends_at).as_millis() / u128::from(BUCKET_MS) + 1).unwrap_or(u32::MAX);
        self.current = number.wrapping_add(ended);
        self.ends_at = self.ends_at + Duration::from_millis(BUCKET_MS) * ended;
    }

    /// How long the current bucket has lasted.
    pub fn elapsed(&self, now: MonoTime) -> Duration {
        Duration::from_millis(BUCKET_MS).saturating_sub(self.ends_at.since(now))
    }

    /// The last `length` buckets of the service at `slot` and of all below it.
    pub fn buckets(&self, services: &Services, slot: SlotId, length: usize) -> Buckets {
        let mut sums = vec![Counts::default(); length];
        for slot in std::iter::once(slot).chain(services.below(slot)) {
            let service = services.at(slot);
            let recent = self.services.get(slot.index()).filter(|recent| recent.serial == service.serial);
            let before = recent.map(|recent| recent.before).unwrap_or_default();
            let current = Bucket::between(self.current, before, counts(&service.totals));
            let oldest = recent.and_then(|recent| Bucket::decode(&recent.finished));
            let finished = std::iter::successors(oldest, |(_, rest)| Bucket::decode(rest));
            for bucket in finished.map(|(bucket, _)| bucket).chain([current]) {
                let Some(sum) = sums.get_mut(self.current.wrapping_sub(bucket.number) as usize) else { continue };
                let [succeeded, failed, rejected, would_reject] = bucket.calls.map(u64::from);
                let timed = if bucket.mean_us == 0 { 0 } else { succeeded + failed };
                let took_us = timed.saturating_mul(bucket.mean_us.into());
                let more = [succeeded, failed, rejected, would_reject, timed, took_us];
                sum.iter_mut().zip(more).for_each(|(sum, more)| *sum = sum.saturating_add(more));
            }
        }
        let column = |value: fn(&Counts) -> u64| {
            let length = sums.iter().rposition(|sum| value(sum) > 0).map_or(0, |last| last + 1);
            sums[..length].iter().map(value).collect()
        };
        Buckets {
            succeeded: column(|sum| sum[0]),
            failed: column(|sum| sum[1]),
            rejected: column(|sum| sum[2]),
            would_reject: column(|sum| sum[3]),
            mean_us: column(|sum| sum[5].checked_div(sum[4]).unwrap_or(0)),
        }
    }

    /// The record of a slot, which is cleared if another service has taken it.
    fn recent(&mut self, slot: SlotId, service: &Service) -> &mut Recent {
        if self.services.len() <= slot.index() {
            self.services.resize_with(slot.index() + 1, Recent::default);
        }
        let recent = &mut self.services[slot.index()];
        if recent.serial != service.serial {
            *recent = Recent { serial: service.serial, ..Recent::default() };
        }
        recent
    }
}

impl Bucket {
    fn between(number: u32, before: Counts, after: Counts) -> Self {
        let [succeeded, failed, rejected, would_reject, timed, took_us] =
            std::array::from_fn(|index| after[index].saturating_sub(before[index]));
        let narrow = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        let mean_us = took_us.checked_div(timed).map_or(0, |mean| narrow(mean.max(1)));
        Self { number, calls: [succeeded, failed, rejected, would_reject].map(narrow), mean_us }
    }

    /// Appends each field as LEB128: seven bits in a byte, whose highest bit says that more follow.
    fn encode(self, bytes: &mut Vec<u8>) {
        if bytes.capacity() - bytes.len() < ENCODED_MAX {
            bytes.reserve_exact(2 * ENCODED_MAX);
        }
        for mut field in [self.number, self.mean_us].into_iter().chain(self.calls) {
            while field >= 0x80 {
                bytes.push(field as u8 | 0x80);
                field >>= 7;
            }
            bytes.push(field as u8);
        }
    }

    /// Returns the first bucket and the bytes after it, or `None` at the end.
    fn decode(mut bytes: &[u8]) -> Option<(Self, &[u8])> {
        let mut fields = [0; FIELDS];
        for field in &mut fields {
            for shift in (0..u32::BITS).step_by(7) {
                let byte = *bytes.split_off_first()?;
                *field |= u32::from(byte & 0x7f) << shift;
                if byte < 0x80 {
                    break;
                }
            }
        }
        let [number, mean_us, calls @ ..] = fields;
        Some((Self { number, calls, mean_us }, bytes))
    }
}

fn counts(totals: &Totals) -> Counts {
    let Totals { ended, rejected, would_reject, timed, took_us, .. } = *totals;
    [ended.succeeded + ended.ignored, ended.unsuccessful(), rejected, would_reject, timed, took_us]
}

/// The numbers in a [`Bucket`], and the most bytes that they take.
const FIELDS: usize = 6;
const ENCODED_MAX: usize = FIELDS * 5;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bucket_is_decoded_unchanged(
            fields in prop::array::uniform6((0_u32..32).prop_flat_map(|bits| 0..=u32::MAX >> bits)),
        ) {
            let [number, mean_us, calls @ ..] = fields;
            let mut bytes = Vec::new();
            Bucket { number, calls, mean_us }.encode(&mut bytes);
            let (bucket, rest) = Bucket::decode(&bytes).unwrap();
            prop_assert_eq!((bucket.number, bucket.mean_us, bucket.calls, rest.len()), (number, mean_us, calls, 0));
        }
    }
}
