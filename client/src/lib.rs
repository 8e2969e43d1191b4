//! A client for breakerd: ask this host's agent whether a call is allowed, and report its outcome.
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
//! By default, calls are allowed if the agent is missing, stopped, at its connection limit, or sends invalid responses.
//! [`Client::acquire`] then returns a permit whose [`Permit::standing`] is [`Standing::Unguarded`], and
//! [`Client::counters`] counts the call. A busy application does not mistake its own delay for a lost agent: while the
//! agent's heartbeat continues, its rejections and limits apply, however late its responses are read.
//! [`Client::with_local_breaker`] adds a small in-process breaker, which decides while no agent answers.
//!
//! # Terms
//!
//! - A *guard* wraps a call: it acquires a permit, runs the call and reports the outcome. [`Service::call`], the layers
//!   and the middleware are guards.
//! - A service's *path* is its name, such as `payments`. `payments/refunds` is an *endpoint* of that *parent*.
//! - The *page* is shared memory in which the agent publishes its decisions, so that most calls need no request.
//! - The *kind* of a failure is a short label, such as `connect` or `http_503`.
//!
//! Some released names differ from the manual's words:
//!
//! | in this API | in the manual |
//! |---|---|
//! | `granted`, `refused` | allowed, rejected |
//! | `Standing` | why a call was allowed |
//! | `Opening` | a cluster-wide trip |
//! | `standing_hosts`, and the flag `standing` | hosts whose breaker has tripped |
//! | `Hearsay` | peer reports alone |
//! | `place` | a slot |
//! | [`LocalBreaker`] | the in-process breaker |
//!
//! # Features
//!
//! | feature | adds |
//! |---|---|
//! | `fallback` | the module `fallback`: what to return when a call is rejected or fails |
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
#[cfg(feature = "_internal")]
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
#[cfg(feature = "_internal")]
#[doc(hidden)]
pub use operators::terminal;
#[doc(hidden)]
pub use operators::{queries, text, views};
pub use options::{AcquireOptions, DEADLINE_MAX, MeasuredBy, Options};
pub use wire::{CallReport, Outcome, State};

/// Compiles the README's first example.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
