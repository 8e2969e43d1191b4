//! The baselines that the agent has learned, and current deviations from them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::brief::brief_us;

/// A page of baselines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaselinePage {
    /// The services that have a baseline, an exceeded latency limit or a deploy to report, sorted by name.
    pub services: Vec<ServiceBaseline>,
    /// Where the next page begins; `None` on the last.
    pub next: Option<String>,
}

/// The baseline of a service, and any exceeded latency limit or deploy in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "ServiceUsual"))]
pub struct ServiceBaseline {
    /// The name of the service.
    pub service: String,
    /// The baseline failure rate for this time of day, in parts per million; `null` unless the policy uses adaptive
    /// detection and enough calls have been seen.
    pub failing_ppm: Option<u32>,
    /// The latency limit that its calls exceed, if any.
    pub exceeded: Option<LimitExceeded>,
    /// The deploy in progress, if any.
    pub deploy: Option<Deploy>,
}

/// A latency limit of the service's policy that is exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct LimitExceeded {
    /// The percentile that the limit applies to.
    pub quantile: Quantile,
    /// The limit, in microseconds.
    pub limit_us: u64,
    /// The measured latency at that percentile, in microseconds.
    pub took_us: u64,
    /// Whether this is the critical limit. While that is exceeded, calls above it count as timeouts.
    pub is_critical: bool,
}

/// A latency percentile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant is the word itself")]
pub enum Quantile {
    P50,
    P95,
    P99,
}

/// An announced deploy of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Deploy {
    /// The ID of the user who announced it.
    pub uid: u32,
    /// The reason that the user gave, if any.
    pub reason: Option<String>,
    /// Milliseconds until it ends.
    pub ends_in_ms: u64,
}

impl fmt::Display for LimitExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { quantile, limit_us, took_us, is_critical } = *self;
        let quantile = match quantile {
            Quantile::P50 => "p50",
            Quantile::P95 => "p95",
            Quantile::P99 => "p99",
        };
        write!(f, "{quantile} is {}, above {}", brief_us(took_us), brief_us(limit_us))?;
        if is_critical { f.write_str("; longer calls count as timeouts") } else { Ok(()) }
    }
}
