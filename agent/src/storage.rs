//! The files that the agent keeps across restarts.

pub mod edit;
mod first_format;
pub mod incarnation;
mod pacing;
pub mod peers;
mod records;
pub mod replace;
mod rollback;
pub mod saved;
mod store;

pub use store::{Loaded, MemoryDisk, Scope, Store, set_aside};
// The parsers, for the fuzz targets.
pub use {first_format::read as read_first_format, records::Decoder as RecordDecoder};
