//! Distinguishes a ramp that restores traffic from one that is *held* at the share that the service can take.

use std::time::Duration;

use crate::policy::Rate;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug)]
pub(super) struct RampProgress {
    /// The allowed share at the last clear gain, and its time.
    best: Rate,
    gained_at: MonoTime,
    /// Whether the service has forced the ramp back.
    pub(super) was_cut: bool,
    pub(super) held_since: Option<MonoTime>,
    /// When the ramp last held calls back.
    limited_at: MonoTime,
}

impl RampProgress {
    pub(super) fn new(now: MonoTime, is_overloaded: bool) -> Self {
        let held_since = is_overloaded.then_some(now);
        Self { best: Rate::default(), gained_at: now, was_cut: false, held_since, limited_at: now }
    }

    /// Records the allowed share, or `None` outside a ramp. A hold outlasts a brief trip.
    pub(super) fn record(&mut self, now: MonoTime, allowed: Option<Rate>) {
        let Some(allowed) = allowed.filter(|allowed| *allowed < NEARLY_ALL) else {
            if now.since(self.limited_at) >= RELEASE_AFTER {
                *self = Self { limited_at: self.limited_at, ..Self::new(now, false) };
            }
            return;
        };
        self.limited_at = now;
        if allowed.ppm() > self.best.ppm() + self.best.ppm() / 4 {
            self.best = allowed;
            self.gained_at = now;
        } else if self.was_cut && now.since(self.gained_at) >= HELD_AFTER {
            self.held_since.get_or_insert(self.gained_at);
        }
    }
}

const NEARLY_ALL: Rate = Rate::percent(99);

/// A ramp that was cut and has not gained for this long is held. An unhindered one grows by a quarter several times a
/// second.
const HELD_AFTER: Duration = Duration::from_secs(2);

/// A hold ends after this long at the full share. A held ramp tries the full share now and then, but more briefly.
const RELEASE_AFTER: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ramp_is_held_from_when_it_stops_gaining_until_it_allows_all_calls() {
        let held = |shares: &[u32]| {
            let mut progress = RampProgress { was_cut: true, ..RampProgress::new(MonoTime::START, false) };
            for (second, share) in (0..).zip(shares) {
                progress.record(MonoTime::from_millis(second * 1_000), Some(Rate::percent(*share)));
            }
            progress.held_since.is_some()
        };
        assert!(!held(&[10, 20, 18, 27, 25, 40, 55]));
        assert!(held(&[10, 60, 45, 50, 55, 48, 100, 100, 50]));
        assert!(!held(&[10, 60, 45, 50, 55, 48, 100, 100, 100, 100]));
    }
}
