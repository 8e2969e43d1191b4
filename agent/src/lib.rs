//! The agent of breakerd: one process per host that decides, for every application on it, whether a call to a service
//! may go ahead.
//!
//! `core` decides and does no I/O. `driver` owns the state and is its only writer. The edges translate: `socket` the
//! bytes of clients, `gossip` and `seal` the datagrams of peers. `daemon` wires them together, in the same way for the
//! real daemon and for the simulator.

pub use breaker_core as core;

pub mod checks;
pub mod clock;
mod commands;
pub mod config;
pub mod connection_limits;
pub mod counters;
pub mod daemon;
pub mod datagram;
pub mod driver;
mod encoding;
pub mod gossip;
pub mod history;
pub mod http;
pub mod mail;
pub mod notices;
pub mod observe;
pub mod override_wire;
pub mod page;
pub mod proxies;
mod recorder;
pub mod replay;
pub mod runner;
pub mod seal;
pub mod socket;
pub mod storage;
pub mod views;
mod workers;
