//! What `breakerctl` and the agent's HTTP interface need to inspect and control an agent. No guarded call uses it.

pub(crate) mod admin;
#[cfg(feature = "_internal")]
pub mod commands;
pub(crate) mod display;
#[cfg(feature = "_internal")]
mod fetch;
pub mod queries;
#[cfg(feature = "_internal")]
#[doc(hidden)]
pub mod terminal;
pub mod text;
pub mod views;
