//! Guarding one call: the permit, and what builds on it (retries, bulkheads and fallbacks).

pub(crate) mod acquire;
pub(crate) mod attempt;
pub(crate) mod bulkhead;
pub(crate) mod choose;
mod events;
#[cfg(feature = "fallback")]
pub mod fallback;
pub(crate) mod holder;
#[cfg(feature = "fallback")]
pub(crate) mod inner_outcome;
mod local;
pub(crate) mod nesting;
pub(crate) mod permit;
pub(crate) mod repeat;
pub(crate) mod retry;
pub(crate) mod service;
mod slot;
mod state;
mod uncounted;
mod workers;
