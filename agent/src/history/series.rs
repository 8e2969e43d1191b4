//! A service's history over the last hour, day, week and five weeks, at decreasing resolution.
//!
//! There are four independent rows of buckets (*stretches* in the protocol): 12 of five minutes, 24 of an hour, 7 of a
//! day, 5 of a week. They are aligned to the wall clock (UTC), so the buckets of all hosts line up. An empty bucket
//! takes no memory, and finished ones are kept encoded.
//!
//! The clock never decides what is dropped. A row drops its least recently used bucket when it is full, so a wrong clock
//! only hides history until it is corrected.

use std::collections::BTreeMap;
use std::sync::Arc;

use breaker_client::wire::{FIGURES, Figures, STRETCHES, Stretch, from_bytes, to_bytes};
use serde::Deserialize;

/// The history of one service. It deserializes from format 1 of the state file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "FirstFormat")]
pub struct Series {
    /// The cumulative counts at the last sample.
    before: [u64; FIGURES],
    /// The bucket of each row that was last added to.
    current: [Option<TimeBucket>; ROWS],
    /// The other buckets of each row, encoded, the least recently used first. Empty if there are none.
    finished: [Arc<[u8]>; ROWS],
}

/// A bucket's number, counted from 1970, and its figures.
type TimeBucket = (u64, [u64; FIGURES]);

#[derive(Deserialize)]
struct FirstFormat {
    before: [u64; FIGURES],
    /// Each bucket's row, number and figures.
    stretches: Vec<(usize, u64, [u64; FIGURES])>,
}

impl Series {
    /// Samples the cumulative counts and adds their increase to the current buckets. `now` is in milliseconds since
    /// 1970, here and below.
    pub fn note(&mut self, now: u64, counted: Figures) {
        let counted = counted.numbers();
        let mut new = counted;
        // A count that went down was reset.
        let since = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now);
        new.iter_mut().zip(self.before).for_each(|(new, before)| *new = since(*new, before));
        self.before = counted;
        // Earlier releases saved `failed` without throttled calls. The difference is not news of this period.
        let new = Figures::of(new);
        let new = Figures { failed: new.failed.min(new.calls), ..new }.numbers();
        if new != [0; FIGURES] {
            (0..ROWS).for_each(|row| self.add(row, now / STRETCHES[row].0, new));
        }
    }

    /// All non-empty buckets within the rows' periods.
    pub fn stretches(&self, now: u64) -> impl Iterator<Item = Stretch> {
        STRETCHES.into_iter().enumerate().flat_map(move |(row, (lasting_ms, most))| {
            let stretch = move |(number, figures): TimeBucket| {
                let ago = (now / lasting_ms).checked_sub(number).filter(|ago| *ago < most)?;
                Some(Stretch { lasting_ms, ago, figures: Figures::of(figures) })
            };
            self.finished_buckets(row).into_iter().chain(self.current[row]).filter_map(stretch)
        })
    }

    /// The parts to save: first the one that changes with every call, then each row's finished buckets.
    pub fn parts(&self) -> [Arc<[u8]>; PARTS] {
        let [minutes, hours, days, weeks] = self.finished.clone();
        [encode(&(self.before, self.current)), minutes, hours, days, weeks]
    }

    /// Restores one of [`Series::parts`]. Returns `None` if it is invalid.
    pub fn restore_part(&mut self, part: usize, bytes: &[u8]) -> Option<()> {
        match part.checked_sub(1) {
            None => (self.before, self.current) = from_bytes(bytes).ok()?,
            Some(row) => {
                from_bytes::<Vec<TimeBucket>>(bytes).ok().filter(|buckets| buckets.len() <= BUCKETS_MAX)?;
                *self.finished.get_mut(row)? = bytes.into();
            }
        }
        Some(())
    }

    fn finished_buckets(&self, row: usize) -> Vec<TimeBucket> {
        from_bytes(&self.finished[row]).unwrap_or_default()
    }

    fn add(&mut self, row: usize, number: u64, new: [u64; FIGURES]) {
        let counted = match self.current[row] {
            None => [0; FIGURES],
            Some((current, figures)) if current == number => figures,
            Some(current) => {
                let mut buckets = self.finished_buckets(row);
                let resumed = buckets.iter().position(|bucket| bucket.0 == number).map(|at| buckets.remove(at));
                buckets.push(current);
                self.set_finished(row, &buckets);
                resumed.unwrap_or_default().1
            }
        };
        self.current[row] = Some((number, Figures::of(counted).and(Figures::of(new)).numbers()));
    }

    fn set_finished(&mut self, row: usize, buckets: &[TimeBucket]) {
        let dropped = buckets.len().saturating_sub(STRETCHES[row].1 as usize + SPARE_BUCKETS - 1);
        self.finished[row] = if buckets.is_empty() { Arc::default() } else { encode(&&buckets[dropped..]) };
    }
}

impl From<FirstFormat> for Series {
    fn from(FirstFormat { before, stretches }: FirstFormat) -> Self {
        let mut history = Self { before, ..Self::default() };
        let buckets_of =
            |row| stretches.iter().filter(move |bucket| bucket.0 == row).map(|bucket| (bucket.1, bucket.2));
        for row in 0..ROWS {
            let mut buckets: Vec<TimeBucket> = buckets_of(row).collect();
            history.current[row] = buckets.pop();
            history.set_finished(row, &buckets);
        }
        // The earliest files have no weeks.
        if history.current[ROWS - 1].is_none() {
            buckets_of(ROWS - 2).for_each(|(day, figures)| history.add(ROWS - 1, day / 7, figures));
        }
        history
    }
}

fn encode(value: &impl serde::Serialize) -> Arc<[u8]> {
    to_bytes(value).expect("invariant: numbers have an encoding").into()
}

/// Adds up buckets of the same length and age.
pub fn sum(stretches: impl IntoIterator<Item = Stretch>) -> Vec<Stretch> {
    let mut sums: BTreeMap<(u64, u64), Figures> = BTreeMap::new();
    for Stretch { lasting_ms, ago, figures } in stretches {
        let sum = sums.entry((lasting_ms, ago)).or_default();
        *sum = sum.and(figures);
    }
    sums.into_iter().map(|((lasting_ms, ago), figures)| Stretch { lasting_ms, ago, figures }).collect()
}

const ROWS: usize = STRETCHES.len();

/// The number of [`Series::parts`].
pub const PARTS: usize = ROWS + 1;

/// Buckets kept beyond a row's period, so that those of a wrong clock displace none that are still shown.
const SPARE_BUCKETS: usize = 2;

/// More than any row holds.
const BUCKETS_MAX: usize = 64;

#[cfg(test)]
mod tests;
