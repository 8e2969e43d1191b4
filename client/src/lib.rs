//! Ask the host's agent whether a call may go ahead, and report how it went.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use breaker_client::{Client, wire::CallReport};
//!
//! let payments = Client::connect_default().service("payments");
//! let permit = payments.acquire().await?;
//! // … make the call …
//! permit.success();
//!
//! let answer = payments
//!     .call(async { Ok::<_, std::io::Error>(42) }, |ended| match ended {
//!         Ok(_) => CallReport::success(),
//!         Err(_) => CallReport::failure("connect"),
//!     })
//!     .await?;
//! # let _ = answer; Ok(())
//! # }
//! ```
//!
//! Without an agent, or with one that is stopped, full or confused, calls go ahead: [`Client::acquire`] returns a permit
//! whose [`Permit::standing`] is [`Standing::Unguarded`], and [`Client::counters`] counts it. A busy application is not a
//! lost agent: while the agent's heartbeat continues, its refusals and limits hold, however late its answers are read.
//!
//! Code map: `client` is the handle, `queue` what it hands to the background task, `link` the task that connects, `session` one
//! connection, `transport` how streams are opened, [`wire`] the protocol, which the agent uses too.

#![deny(missing_docs)]

pub mod accounts;
mod acquire;
mod admin;
mod agent_loss;
mod backlog;
pub mod blocking;
#[cfg(any(feature = "reqwest", feature = "tower"))]
mod body;
mod budget;
mod bulkhead;
#[cfg(feature = "http")]
pub mod classify;
mod client;
mod cold_box;
pub mod deadline;
pub mod documents;
pub mod duration;
pub mod encoding;
mod entry;
mod error;
pub mod explain;
#[cfg(feature = "fallback")]
pub mod fallback;
mod fault;
mod frame_split;
mod hedging;
mod holder;
#[cfg(feature = "tower")]
pub mod layer;
mod lineage;
mod link;
mod liveness;
mod long_running;
#[cfg(feature = "reqwest")]
pub mod middleware;
mod names;
mod nesting;
mod options;
mod owner;
mod page;
mod page_call;
mod pass;
mod permit;
mod queue;
mod reasons;
mod reconnect;
mod report_batcher;
mod retry;
mod service;
mod session;
pub mod socket_path;
mod stripes;
mod tally;
pub mod text;
mod ticks;
mod transport;
mod watch;
mod weave;
pub mod wire;

pub use acquire::Acquire;
pub use admin::{Operation, Reach};
pub use agent_loss::OnAgentLoss;
pub use bulkhead::{Bulkhead, BulkheadSlot, BulkheadSlot as Place, Placed};
pub use client::Client;
pub use error::{AskError, CallError, Rejected};
pub use fault::is_own_fault;
pub use nesting::EnclosingGuards;
pub use options::{AcquireOptions, DEADLINE_MAX, MeasuredBy, Options};
pub use permit::{Permit, Standing};
pub use retry::Attempts;
pub use service::Service;
pub use tally::Counters;
pub use transport::{Connector, Stream};
pub use watch::Watch;
