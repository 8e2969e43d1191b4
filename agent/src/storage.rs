//! The files that the agent keeps across restarts.

pub mod incarnation;
pub mod replace;
pub mod saved;
