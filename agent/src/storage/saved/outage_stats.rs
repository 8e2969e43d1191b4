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
}

impl SavedOutageStats {
    pub(super) fn of(stats: OutageStats) -> Self {
        let OutageStats { entered, refused, recovered, recovering, prevented_ppm, trips, fallbacks } = stats;
        Self { entered, refused, recovered, recovering, prevented_ppm, trips, fallbacks }
    }

    pub(super) fn restored(self) -> OutageStats {
        let Self { entered, refused, recovered, recovering, prevented_ppm, trips, fallbacks } = self;
        OutageStats { entered, refused, recovered, recovering, prevented_ppm, trips, fallbacks }
    }
}
