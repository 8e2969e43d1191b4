//! The rule that picks an entry of a list.
//!
//! An instance that answers every call with a quick 404 keeps its weight, and would always be the least busy one. The
//! agent then tells the libraries to choose at random. It does so only while no weight is reduced, because a random
//! choice also ignores the weights.
//!
//! If a process's calls still hang at a repaired instance, that instance looks busy to it until those calls end.

use rand::{Rng, RngExt};

/// What the order of a list means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Nothing: the instances are equal alternatives.
    Any,
    /// A primary, and then its backups.
    Preference,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    /// Zero excludes it.
    pub(super) weight: f64,
    pub(super) is_failing: bool,
    pub(super) in_flight: u32,
}

/// Takes the first entry that is not failing. A failing one still gets a trickle, one call at a time.
pub(super) fn first_usable(candidates: impl Iterator<Item = Candidate>, rng: &mut impl Rng) -> Option<usize> {
    let mut first_failing = None;
    for (index, candidate) in candidates.enumerate().filter(|(_, of)| of.weight > 0.0) {
        if !candidate.is_failing || candidate.in_flight == 0 && happens(candidate.weight, rng) {
            return Some(index);
        }
        first_failing.get_or_insert(index);
    }
    first_failing
}

/// Visits the entries in random order, accepts each by its weight, and takes the less busy of the first two. If it accepts
/// none, it draws one in proportion to the weights. A weight of zero is never ignored.
pub(super) fn better_of_two(
    order: &mut Shuffle,
    ignores_weights: bool,
    mut candidate_at: impl FnMut(usize) -> Candidate,
    rng: &mut impl Rng,
) -> Option<usize> {
    let (mut accepted, mut drawn, mut total) = (None, None, 0.0);
    while let Some(index) = order.draw(rng) {
        let Candidate { weight, in_flight, .. } = candidate_at(index);
        match accepted {
            _ if weight == 0.0 => {}
            _ if ignores_weights => return Some(index),
            _ if !happens(weight, rng) => {
                total += weight;
                drawn = if happens(weight / total, rng) { Some(index) } else { drawn };
            }
            None => accepted = Some((index, in_flight)),
            Some((first, its_calls)) => return Some(if in_flight < its_calls { index } else { first }),
        }
    }
    accepted.map(|(index, _)| index).or(drawn)
}

pub(super) fn happens(probability: f64, rng: &mut impl Rng) -> bool {
    probability >= 1.0 || probability > 0.0 && rng.random_bool(probability)
}

/// A Fisher-Yates shuffle whose cost depends only on how many indexes are drawn.
#[derive(Debug, Default)]
pub(super) struct Shuffle {
    indexes: Vec<usize>,
    /// The position that each draw has taken its index from.
    swaps: Vec<usize>,
    len: usize,
}

impl Shuffle {
    pub(super) fn restart(&mut self, len: usize) -> &mut Self {
        while let Some(other) = self.swaps.pop() {
            self.indexes.swap(self.swaps.len(), other);
        }
        self.indexes.extend(self.indexes.len()..len);
        self.len = len;
        self
    }

    fn draw(&mut self, rng: &mut impl Rng) -> Option<usize> {
        let position = Some(self.swaps.len()).filter(|position| *position < self.len)?;
        let other = rng.random_range(position..self.len);
        self.indexes.swap(position, other);
        self.swaps.push(other);
        Some(self.indexes[position])
    }
}
