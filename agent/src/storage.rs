//! The files that the agent keeps across restarts.

mod first_format;
pub mod incarnation;
mod records;
pub mod replace;
pub mod saved;
mod store;

pub use store::{Loaded, MemoryDisk, Scope, Store, set_aside};
