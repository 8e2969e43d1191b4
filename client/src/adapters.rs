//! Integration with HTTP and gRPC libraries, and the classification of their responses and errors.

#[cfg(any(feature = "reqwest", feature = "tower"))]
pub(crate) mod body;
#[cfg(feature = "http")]
pub mod classify;
pub(crate) mod fault;
#[cfg(feature = "tower")]
pub mod layer;
#[cfg(feature = "reqwest")]
pub mod middleware;
#[cfg(any(feature = "reqwest", feature = "tower"))]
mod watch;
