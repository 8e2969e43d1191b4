//! The calls that a ramp's limit on calls in flight has refused in the last five seconds.

use std::time::Duration;

use crate::calls::trailing::Trailing;
use crate::policy::Rate;
use crate::time::MonoTime;

/// For each second, the calls that reached the limit's check, and those that it refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Refusals(Trailing<(u32, u32), 5>);

impl Refusals {
    pub(super) fn record(&mut self, now: MonoTime, is_refused: bool) {
        let (asked, refused) = self.0.at(now.count_of(SLICE));
        (*asked, *refused) = (asked.saturating_add(1), refused.saturating_add(is_refused.into()));
    }

    /// Returns the refused share, or zero if bursts explain it.
    pub(super) fn share(&self, now: MonoTime) -> Rate {
        let add = |(asked, refused), slice: &(u32, u32)| (asked + u64::from(slice.0), refused + u64::from(slice.1));
        let (asked, refused) = self.0.left(now.count_of(SLICE)).iter().fold((0, 0), add);
        Rate::of(refused, asked).filter(|share| refused > 1 && *share >= BY_CHANCE).unwrap_or_default()
    }
}

const SLICE: Duration = Duration::from_secs(1);
const BY_CHANCE: Rate = Rate::percent(1);
