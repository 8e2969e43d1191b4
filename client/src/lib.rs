//! Ask the host's agent whether a call may go ahead, and report how it went.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use breaker_client::{Client, LocalBreaker};
//!
//! let payments = Client::connect_default().with_local_breaker(LocalBreaker::default()).service("payments");
//! let permit = payments.acquire().await?;
//! // … make the call …
//! permit.success();
//!
//! let answer = payments.run(async { Ok::<_, std::io::Error>(42) }).await??;
//! # let _ = answer; Ok(())
//! # }
//! ```
//!
//! Without an agent, or with one that is stopped, full or confused, calls go ahead: [`Client::acquire`] returns a permit
//! whose [`Permit::standing`] is [`Fixtureing::Unguarded`], and [`Client::counters`] counts it. A busy application is not a
//! lost agent: while the agent's heartbeat continues, its refusals and limits hold, however late its answers are read.
//! [`Client::with_local_breaker`] adds a small breaker in the process for the time without an agent.
//!
//! # Features
//!
//! | feature | adds |
//! |---|---|
//! | `fallback` | the module `fallback`: what to return when a call is refused or fails |
//! | `http` | the module `classify`: HTTP and gRPC responses as outcomes |
//! | `tower` | the module `layer`: a layer for hyper, axum and tonic |
//! | `reqwest` | the module `middleware`: a middleware for reqwest |
//! | `balance` | `BreakerMiddleware::balance`: a reqwest client that avoids sick instances |
//! | `cli` (default) | the program `breakerctl`. Set `default-features = false` to build only the library |
//!
//! Each of these modules has an example. [`blocking`] is for threads without tokio, [`testing`] has a test double, and
//! [`wire`] has the protocol's types.

#![deny(missing_docs)]

mod adapters;
mod agent_loss;
#[cfg(any(feature = "_internal", feature = "balance"))]
#[doc(hidden)]
pub mod balance;
pub mod blocking;
mod brief;
mod call;
mod cancel;
mod client;
mod connection;
mod counters;
pub mod deadline;
mod earlier_names;
#[doc(hidden)]
pub mod encoding;
mod error;
mod fast_path;
#[doc(hidden)]
pub mod instances;
mod listener;
mod local_breaker;
mod name;
#[doc(hidden)]
pub mod namespace;
mod operators;
mod options;
mod pool;
pub mod request;
#[doc(hidden)]
pub mod reserve;
pub mod testing;
pub mod wire;

#[cfg(feature = "http")]
pub use adapters::classify;
pub use adapters::fault::is_own_fault;
#[cfg(feature = "tower")]
pub use adapters::layer;
#[cfg(feature = "reqwest")]
pub use adapters::middleware;
pub use agent_loss::OnAgentLoss;
pub use call::acquire::Acquire;
pub use call::bulkhead::{Bulkhead, BulkheadPermit, BulkheadSlot};
#[cfg(feature = "fallback")]
pub use call::fallback;
pub use call::nesting::EnclosingGuards;
pub use call::permit::{Permit, Standing};
pub use call::repeat::Repeatable;
#[doc(hidden)]
pub use call::repeat::RepeatableCall;
pub use call::retry::RetryPolicy;
pub use call::service::Service;
pub use client::Client;
pub use connection::socket_path;
pub use connection::transport::{Connector, Stream};
pub use connection::watch::Watch;
pub use counters::Counters;
pub use error::as_error::AsError;
pub use error::{AskError, CallError, GuardError, Rejected};
#[doc(hidden)]
pub use fast_path::retry_account::RetryAccount;
pub use listener::BreakerEvent;
pub use local_breaker::LocalBreaker;
pub use operators::admin::{Operation, Reach};
#[cfg(feature = "_internal")]
#[doc(hidden)]
pub use operators::commands;
pub use operators::display::documents::Applied;
#[doc(hidden)]
pub use operators::display::{accounts, documents, duration, explain, rejections, summary};
#[doc(hidden)]
pub use operators::{queries, text, views};
pub use options::{AcquireOptions, DEADLINE_MAX, MeasuredBy, Options};
pub use wire::{CallReport, Outcome, State};

// The names of earlier releases.
pub use self::{BulkheadPermit as Placed, BulkheadSlot as Place, RetryPolicy as Attempts};

/// Compiles the README's first example.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
