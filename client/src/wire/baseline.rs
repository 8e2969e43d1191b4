//! The baselines that the agent has learned, and current deviations from them. Since version 11 of the protocol.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::text::brief_us;

/// A page of baselines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaselinePage {
    /// Services of which there is something to say, in order of name.
    pub services: Vec<ServiceBaseline>,
    /// Where the next page begins; `None` on the last.
    pub next: Option<String>,
}

/// What is usual of a service, and what is not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "ServiceUsual"))]
pub struct ServiceBaseline {
    /// Its path.
    pub service: String,
    /// The share of its calls that usually fail at this time of the day, in parts per million, where its policy judges by that and
    /// enough calls are known.
    pub failing_ppm: Option<u32>,
    /// Its calls take longer than its policy says.
    pub exceeded: Option<LimitExceeded>,
    /// It is being deployed.
    pub deploy: Option<Deploy>,
}

/// Calls take longer than the policy of their service says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct LimitExceeded {
    /// The part of them that the limit is for.
    pub quantile: Quantile,
    /// How long they may take, in microseconds.
    pub limit_us: u64,
    /// How long they take.
    pub took_us: u64,
    /// Whether longer calls are timeouts meanwhile.
    pub is_critical: bool,
}

/// A part of the calls, the fastest ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant is the word itself")]
pub enum Quantile {
    P50,
    P95,
    P99,
}

/// A service is being deployed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Deploy {
    /// Who said so.
    pub uid: u32,
    /// What they said.
    pub reason: Option<String>,
    /// Milliseconds until it is over.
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
