//! The view from which a scenario is captured: who calls a service, from which hosts, and how often.

use serde::{Deserialize, Serialize};

use super::{Coverage, Traffic, WorkerUse};

/// The calls to one top-level service in the last five minutes, including those to its endpoints.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CallsView {
    /// The hosts that it covers.
    pub coverage: Coverage,
    /// Its full name.
    pub service: String,
    /// The hosts that have answered and track it.
    pub hosts: Vec<HostCalls>,
    /// For each interval of the traffic, the mean latency in microseconds.
    pub mean_latency_us: Vec<Option<u64>>,
    /// The latencies of the last one to two minutes: microseconds and calls, in ascending order.
    pub latency: Vec<(u64, u32)>,
    /// The last parts of the names directly below it that have recent calls.
    pub instances: Vec<String>,
}

/// The calls of one host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HostCalls {
    /// The host.
    pub node: String,
    /// Its calls over time. All hosts have the same intervals.
    pub traffic: Traffic,
    /// The programs that made them, each with a weight. Those without a name share the empty one.
    pub callers: Vec<(String, u64)>,
    /// Whether the weights are numbers of recent calls. Otherwise each caller has the same.
    pub is_counted: bool,
    /// The worker pools of those programs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<WorkerUse>,
}
