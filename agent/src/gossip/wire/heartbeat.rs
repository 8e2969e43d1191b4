//! Estimates the age of a state-plane value from its writer's heartbeat.
//!
//! A value is relayed and may be held up by a partition, and no clock says for how long. But chitchat spreads
//! heartbeats faster than values. So the writer stamps a value with its heartbeat and the recent time per beat, and the
//! reader counts the beats since. (The heartbeat also advances with each received message, so its pace depends on the
//! cluster and must be sent.) The estimate omits the last hop, which takes up to two intervals. The reader ages the
//! counts by that much, so a report from the state plane has no weight in short spans.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::core::time::MonoTime;

/// When a value was written, in heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub(crate) heartbeat: u64,
    /// The recent time per heartbeat.
    pub(crate) beat: Duration,
    /// The value's age when it was written.
    pub(crate) held: Duration,
}

/// The pace of our own heartbeat in this incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatPace {
    interval: Duration,
    older: HeartbeatSample,
    newer: HeartbeatSample,
}

/// A heartbeat known at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatSample {
    pub(crate) at: MonoTime,
    pub(crate) heartbeat: u64,
}

/// A [`Stamp`] in microseconds and milliseconds, to save bytes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct WireStamp {
    heartbeat: u64,
    beat_us: u64,
    held_ms: u64,
}

impl Stamp {
    /// Estimates the value's age from the writer's current heartbeat.
    pub(crate) fn age(self, heartbeat: u64) -> Duration {
        let beats = u32::try_from(heartbeat.saturating_sub(self.heartbeat)).unwrap_or(u32::MAX);
        self.held.saturating_add(self.beat.saturating_mul(beats))
    }
}

impl HeartbeatPace {
    pub(crate) fn begin(now: MonoTime, interval: Duration) -> Self {
        let sample = HeartbeatSample { at: now, heartbeat: 0 };
        Self { interval, older: sample, newer: sample }
    }

    /// Records our current heartbeat.
    pub(crate) fn note(&mut self, sample: HeartbeatSample) {
        if sample.at.since(self.newer.at) >= LATELY {
            (self.older, self.newer) = (self.newer, sample);
        }
    }

    /// The stamp of what is written now.
    pub(crate) fn stamp(&self, sample: HeartbeatSample, held: Duration) -> Stamp {
        let beats = sample.heartbeat.saturating_sub(self.older.heartbeat);
        let beats = u32::try_from(beats).unwrap_or(u32::MAX).max(1);
        let beat = (sample.at.since(self.older.at) / beats).clamp(BEAT_MIN, self.interval);
        Stamp { heartbeat: sample.heartbeat, beat, held }
    }
}

impl From<Stamp> for WireStamp {
    fn from(Stamp { heartbeat, beat, held }: Stamp) -> Self {
        let beat_us = u64::try_from(beat.as_micros()).unwrap_or(u64::MAX);
        Self { heartbeat, beat_us, held_ms: super::digest::millis(held) }
    }
}

impl From<WireStamp> for Stamp {
    fn from(WireStamp { heartbeat, beat_us, held_ms }: WireStamp) -> Self {
        Self { heartbeat, beat: Duration::from_micros(beat_us), held: Duration::from_millis(held_ms) }
    }
}

/// The pace is that of the last one or two stretches of this length: long enough to count beats, short enough to follow
/// a cluster that grows or falls apart.
const LATELY: Duration = Duration::from_secs(8);

/// The shortest time per beat, so that a burst of messages at startup does not set the pace.
const BEAT_MIN: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(500);

    fn sample(millis: u64, heartbeat: u64) -> HeartbeatSample {
        HeartbeatSample { at: MonoTime::from_millis(millis), heartbeat }
    }

    #[test]
    fn a_value_just_written_is_as_old_as_it_was_held() {
        let stamp = HeartbeatPace::begin(MonoTime::START, INTERVAL).stamp(sample(100, 1), Duration::from_secs(7));
        for known in [0, 1] {
            assert_eq!(stamp.age(known), Duration::from_secs(7));
        }
    }

    #[test]
    fn heartbeats_since_count_as_long_as_those_before_took_lately() {
        let mut pace = HeartbeatPace::begin(MonoTime::START, INTERVAL);
        for second in 0..60 {
            // Ten a second, and in the last half minute twenty.
            pace.note(sample(second * 1_000, 10 * second + 10 * second.saturating_sub(30)));
        }
        let stamp = pace.stamp(sample(60_000, 900), Duration::ZERO);
        assert_eq!(stamp.beat, Duration::from_millis(50));
        assert_eq!(stamp.age(900 + 200), Duration::from_secs(10));
    }

    #[test]
    fn no_pace_is_slower_than_an_interval_nor_absurdly_fast() {
        let pace = HeartbeatPace::begin(MonoTime::START, INTERVAL);
        assert_eq!(pace.stamp(sample(9_000, 0), Duration::ZERO).beat, INTERVAL);
        assert_eq!(pace.stamp(sample(1, 99), Duration::ZERO).beat, BEAT_MIN);
    }

    #[test]
    fn numbers_beyond_reason_make_it_old_and_nothing_else() {
        let wire = WireStamp { heartbeat: 0, beat_us: u64::MAX, held_ms: u64::MAX };
        assert!(Stamp::from(wire).age(u64::MAX) > Duration::from_secs(1 << 40));
    }
}
