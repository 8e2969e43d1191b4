//! The fallback that the agent's configuration sets for a service.

use serde::{Deserialize, Serialize};

/// A service's configured fallback: what to do when a call is rejected or fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FallbackRule {
    /// Use no fallback.
    Off,
    /// Return the last successful response.
    CachedResponse {
        /// The maximum age of that response, in milliseconds.
        max_age_ms: u64,
        /// The maximum number of cached responses.
        max_entries: Option<u64>,
        /// The maximum size of the cache, in bytes.
        max_bytes: Option<u64>,
    },
    /// Return a fixed value.
    DefaultValue {
        /// The value, as JSON.
        json: String,
    },
    /// Run the application's fallback function.
    DegradedFunction,
    /// Call other services, in this order.
    AlternativeServices {
        /// The names of those services.
        services: Vec<String>,
    },
    /// Turn off the feature that needs the call.
    FeatureOff,
    /// Call other services, beginning with the one that is likely to respond soonest.
    BestService {
        /// The names of those services.
        services: Vec<String>,
    },
}

/// Ends the service's name in a request for the errors that its policy lists, instead of its fallback. They arrive as
/// the names of [`FallbackRule::AlternativeServices`], because the enums are frozen. An older agent refuses the name.
#[doc(hidden)]
pub const LISTED_SUFFIX: &str = "\u{1f}listed=1";

impl FallbackRule {
    /// The maximum number of cached responses, if a rule has no `max_entries`.
    pub const DEFAULT_ENTRIES: u64 = 1_000;

    /// The maximum size of the cache in bytes, if a rule has no `max_bytes`.
    pub const DEFAULT_BYTES: u64 = 16 << 20;
}
