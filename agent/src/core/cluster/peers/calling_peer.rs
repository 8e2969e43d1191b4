//! One peer as a caller of a service: what it saw, in which opening it is, and what it is fit for.
//!
//! Calls from before this host closed an opening say nothing of how the service is now: probes have shown better since. Taken
//! for evidence, they would open the service again in the moment it is closed, and once more for each peer that hears late. So
//! they are left out of what a peer tells.

use std::time::Duration;

use super::Cutoff;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::{SPANS, Span, Spans, span};
use crate::core::digest::{HostStatus, Stay, Testimony};
use crate::core::name::HostId;
use crate::core::policy::Rate;

#[derive(Clone, Copy, Debug)]
pub struct CallingPeer<'a> {
    pub host: &'a HostId,
    /// What it says of itself.
    pub word: &'a HostStatus,
    /// How often it calls, in calls per 1,000 s; 0 if it does not say.
    pub rate: u32,
    /// What it told last, and when that was made.
    pub told: Option<(&'a Testimony, Duration)>,
}

impl<'a> CallingPeer<'a> {
    /// Its calls, as it told them, without those from before we closed an opening; and how long ago it told them.
    pub fn spans(self, cutoff: Cutoff) -> (Spans, Duration) {
        let Some((told, age)) = self.told else { return (Spans::default(), Duration::ZERO) };
        let mut spans = told.digest.spans;
        match &told.digest.stay {
            // It is still in an opening that is closed here: all of them are from before.
            Some(stay) if stay.is_in() && stay.number <= cutoff.left_number => return (Spans::default(), age),
            // It is in a later one, or has closed this one too, and forgot what was before.
            Some(stay) if stay.is_in() || stay.number >= cutoff.left_number => {}
            // It was not in the opening, and still counts calls from before: a span that reaches back so far takes the calls of
            // the longest that does not.
            Some(_) | None => {
                let mut since = Span::default();
                for (index, counted) in spans.iter_mut().enumerate() {
                    let reaches_back = span(index).saturating_add(age) > cutoff.closed_ago;
                    since = if reaches_back { since } else { *counted };
                    *counted = since;
                }
            }
        }
        (spans, age)
    }

    /// Its stay in an opening, if it is in one.
    pub fn stay(self) -> Option<&'a Stay> {
        self.told.and_then(|(told, _)| told.digest.stay.as_ref()).filter(|stay| stay.is_in())
    }

    /// Whether it says that it fails where others do not.
    pub fn is_sick(self) -> bool {
        self.word.sick || self.told.is_some_and(|(told, _)| told.digest.flags.sick)
    }

    /// Whether its own breaker is open on the service's failures. What an opening that was left here rests on is over
    /// here, as is what opened a breaker before we closed one.
    pub fn is_standing(self, cutoff: Cutoff) -> bool {
        let Some((told, age)) = self.told.filter(|(told, _)| told.digest.flags.standing) else { return false };
        match self.stay() {
            Some(stay) => stay.number > cutoff.left_number,
            None => told.digest.age.saturating_add(age) <= cutoff.closed_ago,
        }
    }

    /// Whether any of its recent calls failed.
    pub fn fails(self, cutoff: Cutoff) -> bool {
        let (spans, age) = self.spans(cutoff);
        age < span(SPANS - 1) && (self.is_standing(cutoff) || spans[SPANS - 1].failed > 0)
    }

    /// The ramp it is on, with the number of the opening that it followed.
    pub fn ramp(self) -> Option<(u64, Rate)> {
        let digest = &self.told?.0.digest;
        Some((digest.stay?.number, digest.ramp.as_ref()?.share))
    }

    /// Whether an operator there lets nothing or everything through.
    pub fn is_held(self) -> bool {
        self.told.is_some_and(|(told, _)| matches!(told.digest.state, StateKind::ForcedOpen | StateKind::Disabled))
    }
}

#[cfg(test)]
mod tests;
