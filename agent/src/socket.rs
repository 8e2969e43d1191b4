//! The interface for applications: the Unix socket.
//!
//! `listener` binds it, `server` accepts connections, and a `session` for each turns frames into mail for the driver.

pub mod access;
pub mod accounts;
pub mod line_codec;
pub mod listener;
pub mod path;
pub mod server;
pub mod session;
