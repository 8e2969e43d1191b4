//! Counts the calls that a ramp's limits have refused in the last five seconds.

use std::time::Duration;

use crate::calls::trailing::Trailing;
use crate::policy::Rate;
use crate::time::MonoTime;

/// For each second, the calls within the share, and those that the limit refused, in millionths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Refusals(Trailing<(u64, u64), 5>);

impl Refusals {
    /// Records an acquire, of which the share allows this `part`.
    pub(super) fn record(&mut self, now: MonoTime, part: Rate, is_refused: bool) {
        let (asked, refused) = self.0.at(now.count_of(SLICE));
        *asked += u64::from(part.ppm());
        *refused += u64::from(part.ppm()) * u64::from(is_refused);
    }

    /// Returns the refused share, or zero if bursts explain it.
    pub(super) fn share(&self, now: MonoTime) -> Rate {
        let add = |(asked, refused), slice: &(u64, u64)| (asked + slice.0, refused + slice.1);
        let (asked, refused) = self.0.left(now.count_of(SLICE)).iter().fold((0, 0), add);
        Rate::of(refused, asked).filter(|share| refused > 1_000_000 && *share >= BY_CHANCE).unwrap_or_default()
    }
}

const SLICE: Duration = Duration::from_secs(1);
const BY_CHANCE: Rate = Rate::percent(1);
