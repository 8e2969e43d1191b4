//! What a service has been through: its figures in the last hour, day, week and five weeks, the older the coarser.
//!
//! There are four rows of stretches, each complete in itself: 12 of five minutes, 24 of an hour, 7 of a day, 5 of a week. They
//! begin when the clock on the wall shows a round time (UTC), so those of all hosts fit on each other. A stretch in which nothing
//! happened takes no room; a service that is called all the time takes 4.7 KB.

use std::collections::BTreeMap;

use breaker_client::wire::{Cost, FIGURES, Figures, IncidentReport, PastPage, STRETCHES, Stretch};
use serde::{Deserialize, Serialize};

use super::incidents::one_of_each;

/// The figures of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// All that was counted when this was last looked at.
    before: [u64; FIGURES],
    rows: [Vec<Slot>; STRETCHES.len()],
}

/// A stretch, by its number since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Slot {
    number: u64,
    figures: Figures,
}

/// What is written down of a past.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPast {
    before: [u64; FIGURES],
    /// Which row, the number of the stretch, and the figures.
    stretches: Vec<(usize, u64, [u64; FIGURES])>,
}

impl Past {
    /// Takes in all that was ever counted; whatever is new happened since the last time. `now` is in milliseconds since 1970, here and
    /// below.
    pub fn note(&mut self, now: u64, counted: Figures) {
        let counted = counted.numbers();
        let mut new = counted;
        // Less than before: that was forgotten, and counted anew.
        let since = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now);
        new.iter_mut().zip(self.before).for_each(|(new, before)| *new = since(*new, before));
        self.before = counted;
        if new != [0; FIGURES] {
            self.add(now, Figures::of(new));
        }
    }

    /// All stretches in which something happened.
    pub fn stretches(&self, now: u64) -> impl Iterator<Item = Stretch> {
        STRETCHES.iter().zip(&self.rows).flat_map(move |((lasting_ms, most), slots)| {
            let stretch = move |slot: &Slot| Stretch {
                lasting_ms: *lasting_ms,
                ago: (now / lasting_ms).saturating_sub(slot.number),
                figures: slot.figures,
            };
            slots.iter().map(stretch).filter(|stretch| stretch.ago < *most)
        })
    }

    /// What is to be written down; nothing of a past in which nothing happened.
    pub fn saved(&self) -> Option<SavedPast> {
        let of_row = |(row, slots): (usize, &Vec<Slot>)| -> Vec<_> {
            slots.iter().map(|slot| (row, slot.number, slot.figures.numbers())).collect()
        };
        let stretches = self.rows.iter().enumerate().flat_map(of_row).collect();
        (self.before != [0; FIGURES]).then_some(SavedPast { before: self.before, stretches })
    }

    /// The past that a former life wrote down.
    pub fn restored(saved: &SavedPast) -> Self {
        let mut past = Self { before: saved.before, ..Self::default() };
        for (row, number, figures) in &saved.stretches {
            if let Some(slots) = past.rows.get_mut(*row) {
                slots.push(Slot { number: *number, figures: Figures::of(*figures) });
            }
        }
        past.fill_weeks();
        past
    }

    /// Agents that kept no weeks have written down days.
    fn fill_weeks(&mut self) {
        let [.., days, weeks] = &mut self.rows;
        if weeks.is_empty() {
            for Slot { number, figures } in days {
                match weeks.last_mut().filter(|week| week.number == *number / 7) {
                    Some(week) => week.figures = week.figures.and(*figures),
                    None => weeks.push(Slot { number: *number / 7, figures: *figures }),
                }
            }
        }
    }

    fn add(&mut self, now: u64, new: Figures) {
        for ((lasting, most), slots) in STRETCHES.iter().zip(&mut self.rows) {
            let number = now / lasting;
            // A clock that was set back must not bring stretches out of order.
            slots.retain(|slot| slot.number <= number && number - slot.number < *most);
            match slots.last_mut().filter(|slot| slot.number == number) {
                Some(slot) => slot.figures = slot.figures.and(new),
                None => {
                    slots.reserve_exact(1);
                    slots.push(Slot { number, figures: new });
                }
            }
        }
    }
}

/// One stretch for all that are as long and as long ago.
pub fn sum(stretches: impl IntoIterator<Item = Stretch>) -> Vec<Stretch> {
    let mut sums: BTreeMap<(u64, u64), Figures> = BTreeMap::new();
    for Stretch { lasting_ms, ago, figures } in stretches {
        let sum = sums.entry((lasting_ms, ago)).or_default();
        *sum = sum.and(figures);
    }
    sums.into_iter().map(|((lasting_ms, ago), figures)| Stretch { lasting_ms, ago, figures }).collect()
}

/// What hosts say together. Stretches are laid on each other by how long ago they were, and times in which several refused a
/// service become one.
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
    all.incidents = one_of_each(incidents).into_iter().map(|report| report.incident).collect();
    all
}

#[cfg(test)]
mod tests;
