//! The connection to the agent: `queue` holds the callers' requests, `task` connects and reconnects in the background,
//! `session` speaks the protocol on one connection, and `transport` opens the stream.

pub(crate) mod backlog;
mod incoming;
mod lag;
pub(crate) mod open_clients;
pub(crate) mod queue;
pub(crate) mod reconnect;
pub(crate) mod served;
pub(crate) mod session;
pub mod socket_path;
pub(crate) mod task;
pub(crate) mod transport;
pub(crate) mod watch;
