//! The files that the agent keeps across restarts.
//!
//! Later releases must be able to read each of them.
//!
//! - `agent.state`: a redb database (`store`, `records`). An earlier format is converted at startup (`first_format`).
//! - `agent.keys`: the line `breakerd-keys 1`, then lines `key NUMBER ID KEY`, `removed NUMBER ID KEY` and
//!   `seals NUMBER ID`. `seal/keyring/ring.rs` reads and writes it.
//! - `agent.peers`, and `agent.gateways` on a gateway: JSON with `cluster`, `seeds` and `addresses` (`peers`).
//! - `agent.incarnation`: one decimal number (`incarnation`).
//!
//! Overrides, deploys and key changes are synced before their command is answered. Everything else is saved twice a
//! minute and at shutdown. A wrong clock hides history until it is corrected, but erases none.

pub mod edit;
mod first_format;
pub mod folder;
pub mod incarnation;
mod pacing;
pub mod peers;
mod records;
pub mod replace;
pub mod saved;
mod store;

pub use store::{Loaded, MemoryDisk, Scope, Store, set_aside};
// The parsers, for the fuzz targets.
pub use {first_format::read as read_first_format, records::Decoder as RecordDecoder};
