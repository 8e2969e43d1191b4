//! The rules of a breaker, by example: at each boundary, just before it and just after it.
//!
//! What the property tests cover (windows, backoff, permits, eviction, paths) is not repeated here.

#[path = "../support/mod.rs"]
mod support;

mod abandoned;
mod conditions;
mod degraded;
mod early_probes;
mod half_open;
mod health;
mod held_slots;
mod inconclusive_probes;
mod instances;
mod jobs;
mod lag;
mod listed_statuses;
mod operators;
mod outliers;
mod overdue;
mod overload;
mod permits;
mod rate_limits;
mod reopening;
mod requests;
mod retry_after;
mod shadow;
mod sustained;
mod traffic;
mod unused;
mod users;
