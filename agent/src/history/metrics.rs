//! Per-service counters and gauges for Prometheus.
//!
//! The driver returns them in pages, so that a scrape of thousands of services never keeps a call waiting.

use std::time::Duration;

use breaker_client::views::{RateLimitUse, ReducedInstance, WorkerUse};
use breaker_client::wire::{Quantiles, WarningStatus};

use crate::config::Monitoring;
use crate::core::breaker::state::StateKind;
use crate::core::calls::totals::Totals;
use crate::core::name::ServiceName;
use crate::core::outage::OutageStats;

/// The metrics of one service.
#[derive(Clone, Debug, PartialEq)]
pub struct Measures {
    pub service: ServiceName,
    pub state: StateKind,
    /// How long it has been in that state.
    pub since: Duration,
    /// The time until its next scheduled change, if any.
    pub next: Option<Duration>,
    /// The share of calls admitted while ramping.
    pub share_ppm: Option<u32>,
    pub is_degraded: bool,
    /// The reason code of a limit without a trip.
    pub limit: Option<&'static str>,
    pub overdue: u64,
    /// The limit that is set on its own name.
    pub rate_limit: Option<RateLimitUse>,
    /// Its calls that a rate limit has rejected, if one applies or has rejected any.
    pub rate_limited: Option<u64>,
    /// The calls that wait for a permit.
    pub waiting: u64,
    /// The pool of which it holds the largest share.
    pub workers: Option<WorkerUse>,
    /// Whether it is Open or HalfOpen, but has no calls, no proxy that asks and no failing health check.
    pub is_unused: bool,
    /// Whether it is an instance that has retired.
    pub is_retired: bool,
    /// Whether its policy enforces no rejections.
    pub is_shadow: bool,
    /// The failed share of its window, where that is defined.
    pub failed_ppm: Option<u32>,
    /// The slow share of its window, where that is defined.
    pub slow_ppm: Option<u32>,
    /// How long calls of the last minute or two took.
    pub latency: Option<Quantiles>,
    /// Whether it is slower or fails more than its baseline.
    pub warning: Option<WarningStatus>,
    /// The dependency at the root of its trouble.
    pub first_cause: Option<String>,
    /// Calls in flight.
    pub in_flight: u64,
    pub has_endpoints: bool,
    pub reduced_instances: Vec<ReducedInstance>,
    pub totals: Totals,
    pub outage_stats: OutageStats,
    /// Which of its metrics may be exported.
    pub monitoring: Monitoring,
}

impl Measures {
    /// Whether anything has happened to it, or is happening. The calls in flight of a parent may be its endpoints'.
    pub fn is_used(&self) -> bool {
        let has_calls = self.waiting > 0 || self.in_flight > 0 && !self.has_endpoints;
        has_calls || self.totals != Totals::default() || self.outage_stats != OutageStats::default()
    }
}

/// A page of metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MeasuresPage {
    /// Services in order of name.
    pub services: Vec<Measures>,
    /// Where the next page begins; `None` on the last.
    pub next: Option<ServiceName>,
}
