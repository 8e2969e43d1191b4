//! A service's history over the last hour, day, week and five weeks, at decreasing resolution.
//!
//! There are four independent rows of buckets (*stretches* in the protocol): 12 of five minutes, 24 of an hour, 7 of a
//! day, 5 of a week. They are aligned to the wall clock (UTC), so the buckets of all hosts line up. An empty bucket
//! takes no memory; a service that is called all the time takes 4.7 KB.

use std::collections::BTreeMap;

use breaker_client::wire::{Cost, FIGURES, Figures, IncidentReport, PastPage, STRETCHES, Stretch};
use serde::{Deserialize, Serialize};

use super::incidents::merge_overlapping;

/// The history of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// The cumulative counts at the last sample.
    before: [u64; FIGURES],
    rows: [Vec<TimeBucket>; STRETCHES.len()],
}

/// A bucket, numbered from 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TimeBucket {
    number: u64,
    figures: Figures,
}

/// The saved form of a [`Past`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPast {
    before: [u64; FIGURES],
    /// Each bucket's row, number and figures.
    stretches: Vec<(usize, u64, [u64; FIGURES])>,
}

impl Past {
    /// Samples the cumulative counts and adds their increase to the current buckets. `now` is in milliseconds since
    /// 1970, here and below.
    pub fn note(&mut self, now: u64, counted: Figures) {
        let counted = counted.numbers();
        let mut new = counted;
        // A count that went down was reset.
        let since = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now);
        new.iter_mut().zip(self.before).for_each(|(new, before)| *new = since(*new, before));
        self.before = counted;
        if new != [0; FIGURES] {
            self.add(now, Figures::of(new));
        }
    }

    /// All non-empty buckets.
    pub fn stretches(&self, now: u64) -> impl Iterator<Item = Stretch> {
        STRETCHES.iter().zip(&self.rows).flat_map(move |((lasting_ms, most), buckets)| {
            let stretch = move |bucket: &TimeBucket| Stretch {
                lasting_ms: *lasting_ms,
                ago: (now / lasting_ms).saturating_sub(bucket.number),
                figures: bucket.figures,
            };
            buckets.iter().map(stretch).filter(|stretch| stretch.ago < *most)
        })
    }

    /// The form to save; `None` if nothing was ever counted.
    pub fn saved(&self) -> Option<SavedPast> {
        let of_row = |(row, buckets): (usize, &Vec<TimeBucket>)| -> Vec<_> {
            buckets.iter().map(|bucket| (row, bucket.number, bucket.figures.numbers())).collect()
        };
        let stretches = self.rows.iter().enumerate().flat_map(of_row).collect();
        (self.before != [0; FIGURES]).then_some(SavedPast { before: self.before, stretches })
    }

    pub fn restored(saved: &SavedPast) -> Self {
        let mut past = Self { before: saved.before, ..Self::default() };
        for (row, number, figures) in &saved.stretches {
            if let Some(buckets) = past.rows.get_mut(*row) {
                buckets.push(TimeBucket { number: *number, figures: Figures::of(*figures) });
            }
        }
        past.fill_weeks();
        past
    }

    /// Derives the weeks from the days, for state files that have no weeks.
    fn fill_weeks(&mut self) {
        let [.., days, weeks] = &mut self.rows;
        if weeks.is_empty() {
            for TimeBucket { number, figures } in days {
                match weeks.last_mut().filter(|week| week.number == *number / 7) {
                    Some(week) => week.figures = week.figures.and(*figures),
                    None => weeks.push(TimeBucket { number: *number / 7, figures: *figures }),
                }
            }
        }
    }

    fn add(&mut self, now: u64, new: Figures) {
        for ((lasting, most), buckets) in STRETCHES.iter().zip(&mut self.rows) {
            let number = now / lasting;
            // A clock that was set back must not leave buckets out of order.
            buckets.retain(|bucket| bucket.number <= number && number - bucket.number < *most);
            match buckets.last_mut().filter(|bucket| bucket.number == number) {
                Some(bucket) => bucket.figures = bucket.figures.and(new),
                None => {
                    buckets.reserve_exact(1);
                    buckets.push(TimeBucket { number, figures: new });
                }
            }
        }
    }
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

/// Merges the pages of several hosts: adds up buckets by age, and merges overlapping incidents.
pub fn together(pages: impl IntoIterator<Item = PastPage>) -> PastPage {
    let mut all = PastPage::default();
    let (mut stretches, mut incidents) = (Vec::new(), Vec::new());
    for page in pages {
        (all.hosts, all.answered) = (all.hosts + page.hosts, all.answered + page.answered);
        stretches.extend(page.stretches);
        let report = |incident| IncidentReport { incident, first_cause: None, cost: Cost::default() };
        incidents.push(page.incidents.into_iter().map(report).collect());
    }
    all.stretches = sum(stretches);
    all.incidents = merge_overlapping(incidents).into_iter().map(|report| report.incident).collect();
    all
}

#[cfg(test)]
mod tests;
