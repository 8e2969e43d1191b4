//! The one quantity that a ramp controls.

use crate::policy::Rate;

/// How much load a ramp admits, in parts per million of the demand. Up to 100 % it is the share. The limit on calls in
/// flight is proportional to it, also above 100 %.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Level(u32);

impl Level {
    /// The highest level, at which the limit is lifted. The limit then allows eight times the calls in flight that the
    /// baseline latency needs.
    pub(super) const UNLIMITED: Self = Self(4_000_000);

    pub(super) fn of(share: Rate) -> Self {
        Self(share.ppm())
    }

    pub(super) fn ppm(self) -> u32 {
        self.0
    }

    pub(super) fn share(self) -> Rate {
        Rate::from_ppm(self.0).unwrap_or(Rate::ALL)
    }

    pub(super) fn of_rate(self, rate: u32) -> u32 {
        (u64::from(rate) * u64::from(self.0) / 1_000_000).try_into().unwrap_or(u32::MAX)
    }

    pub(super) fn halved(self) -> Self {
        Self(self.0 / 2)
    }

    /// Applies a relative change, in parts per million.
    pub(super) fn changed_by(self, change: i64) -> Self {
        let all = i64::from(Rate::ALL.ppm());
        let changed = i64::from(self.0) * (all + change) / all;
        u32::try_from(changed.max(0)).map_or(Self::UNLIMITED, Self).min(Self::UNLIMITED)
    }
}
