//! Guarding one call: the permit, and what builds on it (retries, bulkheads and fallbacks).

pub(crate) mod acquire;
pub(crate) mod bulkhead;
#[cfg(feature = "fallback")]
pub mod fallback;
pub(crate) mod holder;
pub(crate) mod nesting;
pub(crate) mod permit;
pub(crate) mod retry;
pub(crate) mod service;
