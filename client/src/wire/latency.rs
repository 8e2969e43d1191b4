//! How long calls take, and warnings of services that are slower than usual.

use serde::{Deserialize, Serialize};

/// A page of latencies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatencyPage {
    /// The services that have latencies or a warning to report, sorted by name.
    pub services: Vec<ServiceLatency>,
    /// Where the next page begins; `None` on the last.
    pub next: Option<String>,
}

/// The latency of this host's calls to a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ServiceLatency {
    /// The name of the service.
    pub service: String,
    /// Latency percentiles of the last one to two minutes; `null` if no call was reported with a duration.
    pub quantiles: Option<Quantiles>,
    /// The active warning, if the latency or failure rate is too high.
    pub warning: Option<WarningStatus>,
}

/// Latency percentiles, accurate to within 2 %.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Quantiles {
    /// The median, in microseconds.
    pub p50_us: u64,
    /// The 95th percentile, in microseconds.
    pub p95_us: u64,
    /// The 99th percentile, in microseconds.
    pub p99_us: u64,
}

/// A warning that a service's latency or failure rate is too high.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct WarningStatus {
    /// Milliseconds since the warning began.
    pub ago_ms: u64,
    /// `true` if the failure rate is above the baseline; `false` if the warning is about latency.
    pub failing: bool,
    /// The service where the problem began: this one, or one of its dependencies.
    pub first_cause: String,
}
