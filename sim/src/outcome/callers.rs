//! What a run did to the callers: their requests, and the calls to each service.

use serde::{Deserialize, Serialize};

/// The requests and calls from the first fault on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CallerFigures {
    /// When the count began.
    pub from_s: f64,
    /// All requests from outside: those of `callers`, and those of the applications' users.
    pub total: RequestFigures,
    /// The requests by the service or application that they were made to.
    pub entries: Vec<RequestFigures>,
    /// The requests by the pool of their host. Empty unless the scenario has several.
    pub pools: Vec<RequestFigures>,
    /// The requests by the zone of their host. Empty unless the scenario has several.
    pub zones: Vec<RequestFigures>,
    pub services: Vec<ServiceFigures>,
}

/// A group of requests. A request includes its retries, its failover and its fan-out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RequestFigures {
    pub name: String,
    pub requests: u64,
    /// The requests that got no good response in time.
    pub lost: u64,
    #[serde(flatten)]
    pub latency: Latency,
}

/// The calls to a service or an instance, including retries and those of applications.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ServiceFigures {
    pub service: String,
    pub succeeded: u64,
    pub failed: u64,
    pub rejected: u64,
    /// That of the calls that were sent.
    #[serde(flatten)]
    pub latency: Latency,
}

/// How long callers waited, whatever the result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Latency {
    pub p50_ms: Option<f64>,
    pub p99_ms: Option<f64>,
}

impl RequestFigures {
    pub fn lost_share(&self) -> f64 {
        self.lost as f64 / self.requests.max(1) as f64
    }
}

impl ServiceFigures {
    /// Returns the calls that failed or were rejected.
    pub fn unsuccessful(&self) -> u64 {
        self.failed + self.rejected
    }
}
