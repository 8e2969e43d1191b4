//! Integration with HTTP and gRPC libraries, and the classification of responses and errors.

#[cfg(any(feature = "reqwest", feature = "tower"))]
pub(crate) mod body;
#[cfg(feature = "http")]
pub mod classify;
mod database;
mod error_table;
pub(crate) mod fault;
#[cfg(feature = "reqwest")]
mod idleness;
#[cfg(feature = "tower")]
pub mod layer;
#[cfg(feature = "reqwest")]
pub mod middleware;
#[cfg(any(feature = "reqwest", feature = "tower"))]
mod open_stream;
#[cfg(feature = "reqwest")]
mod pooled_connection;
#[cfg(any(feature = "reqwest", feature = "tower"))]
mod upload;
#[cfg(any(feature = "reqwest", feature = "tower"))]
mod watch;
