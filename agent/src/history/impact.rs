//! Keeps a service's impact in a [`Series`](super::series::Series), as the first five of its figures.

use breaker_client::views::{Impact, ServiceImpact};
use breaker_client::wire::{FIGURES, Figures};

use crate::core::outage::OutageStats;

/// The cumulative impact of a service. The order is part of the state file's format.
pub fn figures(stats: &OutageStats) -> Figures {
    let mut numbers = [0; FIGURES];
    numbers[..5].copy_from_slice(&[
        stats.unenforced,
        stats.unenforced_failed,
        stats.unenforced_failed_us,
        stats.timed_prevented_ppm,
        stats.prevented_us,
    ]);
    Figures::of(numbers)
}

/// Reads what [`figures`] has written.
pub fn of(figures: Figures) -> Impact {
    let [would_reject, would_avoid, would_save_us, timed_avoided_ppm, saved_us, ..] = figures.numbers();
    Impact { would_reject, would_avoid, would_save_us, timed_avoided_ppm, saved_us }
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
