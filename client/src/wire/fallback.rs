//! What an application is to do instead of a call, as the agent's configuration says it for a service.

use serde::{Deserialize, Serialize};

/// What to do instead of a call that is refused or fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FallbackRule {
    /// Nothing.
    Off,
    /// Give the last good answer.
    CachedResponse {
        /// If it is no older than this, in milliseconds.
        max_age_ms: u64,
        /// Most answers kept.
        max_entries: Option<u64>,
        /// Most bytes kept.
        max_bytes: Option<u64>,
    },
    /// Give this answer.
    DefaultValue {
        /// As JSON.
        json: String,
    },
    /// Run the application's fallback function.
    DegradedFunction,
    /// Ask others, in this order.
    AlternativeServices {
        /// Their paths.
        services: Vec<String>,
    },
    /// Leave the feature out.
    FeatureOff,
    /// Ask others, first the one that is likely to answer soonest. Since version 12; before it is [`Self::AlternativeServices`].
    BestService {
        /// Their paths.
        services: Vec<String>,
    },
}

impl FallbackRule {
    /// The most cached answers, if a rule has no `max_entries`.
    pub const DEFAULT_ENTRIES: u64 = 1_000;

    /// The most cached bytes, if a rule has no `max_bytes`.
    pub const DEFAULT_BYTES: u64 = 16 << 20;
}
