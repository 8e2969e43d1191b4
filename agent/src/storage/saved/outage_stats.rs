//! The stored form of [`OutageStats`].

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::core::outage::OutageStats;

/// The lengths of the arrays are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedOutageStats {
    entered: [u64; 7],
    refused: [u64; 4],
    recovered: u64,
    recovering: Duration,
    prevented_ppm: u64,
    #[serde(default)]
    trips: u64,
    #[serde(default)]
    fallbacks: [[u64; 2]; 5],
    /// Calls that would have been rejected, those of them that failed, and the duration of these in microseconds.
    #[serde(default)]
    unenforced: [u64; 3],
    /// Prevented failures of known duration in millionths of a call, and that duration in microseconds.
    #[serde(default)]
    prevented_time: [u64; 2],
    #[serde(default)]
    estimated: u64,
}

impl SavedOutageStats {
    pub(super) fn of(stats: OutageStats) -> Self {
        let OutageStats {
            entered,
            rejected: refused,
            recovered,
            recovering,
            prevented_ppm,
            trips,
            fallbacks,
            estimated,
            ..
        } = stats;
        let unenforced = [stats.unenforced, stats.unenforced_failed, stats.unenforced_failed_us];
        let prevented_time = [stats.timed_prevented_ppm, stats.prevented_us];
        Self {
            entered,
            refused,
            recovered,
            recovering,
            prevented_ppm,
            trips,
            fallbacks,
            unenforced,
            prevented_time,
            estimated,
        }
    }

    pub(super) fn restored(self) -> OutageStats {
        let Self { entered, refused, recovered, recovering, prevented_ppm, trips, fallbacks, estimated, .. } = self;
        let [unenforced, unenforced_failed, unenforced_failed_us] = self.unenforced;
        let [timed_prevented_ppm, prevented_us] = self.prevented_time;
        OutageStats {
            entered,
            rejected: refused,
            recovered,
            recovering,
            prevented_ppm,
            estimated,
            trips,
            fallbacks,
            unenforced,
            unenforced_failed,
            unenforced_failed_us,
            timed_prevented_ppm,
            prevented_us,
            second_attempts: Default::default(),
        }
    }
}
