//! The rulings a breaker obeys, one by one, by example: at the boundary, just before it and just after it.
//!
//! Their numbers are those of the design's list. What a law covers (windows, backoff, permits, eviction, paths) is not
//! said again here.

#[path = "../support/mod.rs"]
mod support;

mod abandoned;
mod conditions;
mod degraded;
mod early_probes;
mod half_open;
mod operators;
mod overload;
mod permits;
mod reopening;
mod retry_after;
mod sustained;
mod traffic;
mod unused;
mod users;
