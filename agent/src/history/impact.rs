//! Keeps a service's impact in a [`Series`](super::series::Series), as the first six of its figures.
//!
//! In shadow mode, the rejections that were not enforced were real calls, so their outcomes are counted, not estimated.
//! A failed call that was not timed adds the mean of the others to the waiting that enforcing would have saved.

use breaker_client::views::{Impact, ServiceImpact, Step};
use breaker_client::wire::Figures;

use crate::core::outage::OutageStats;

/// The cumulative impact of a service.
pub fn figures(stats: &OutageStats) -> Figures {
    let impact = Impact {
        would_reject: stats.unenforced,
        would_avoid: stats.unenforced_failed,
        would_save_us: stats.unenforced_failed_us,
        timed_avoided_ppm: stats.timed_prevented_ppm,
        saved_us: stats.prevented_us,
    };
    pack(impact, stats.estimated)
}

/// The order is part of the state file's format.
pub fn pack(impact: Impact, estimated: u64) -> Figures {
    let Impact { would_reject, would_avoid, would_save_us, timed_avoided_ppm, saved_us } = impact;
    Figures::of([would_reject, would_avoid, would_save_us, timed_avoided_ppm, saved_us, estimated, 0, 0, 0, 0, 0])
}

/// Reads what [`pack`] has written, as a step without calls.
pub fn unpack(figures: Figures) -> Step {
    let [would_reject, would_avoid, would_save_us, timed_avoided_ppm, saved_us, estimated, ..] = figures.numbers();
    let impact = Impact { would_reject, would_avoid, would_save_us, timed_avoided_ppm, saved_us };
    Step { impact, estimated, ..Step::default() }
}

/// Keeps the services with the most rejected calls, real or hypothetical.
pub fn largest(mut services: Vec<ServiceImpact>) -> Vec<ServiceImpact> {
    let calls = |impact: Impact| impact.would_reject.saturating_add(impact.timed_avoided_ppm / 1_000_000);
    services.sort_by_key(|service| std::cmp::Reverse(calls(service.impact)));
    services.truncate(SERVICES_MAX);
    services
}

/// With the longest names, this many take a fifth of a message.
const SERVICES_MAX: usize = 50;
