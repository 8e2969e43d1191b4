//! The test harness: real agent processes, a real service and its client, and ways to disturb them from outside.
//!
//! Tests observe an agent only as a user would: through the socket, the command line, the log, the exit status and
//! files. Every process ends when its handle is dropped, and runs in a clean environment.
//!
//! **Invariant:** nothing waits for a fixed time; everything waits for a condition, with a deadline that fails the test
//! and says what was waited for.

mod agent;
mod binaries;
mod browser;
mod cluster;
mod ctl;
mod folder;
mod frames;
mod hosts;
mod http;
mod isolation;
mod ledger;
mod namespaces;
mod relay;
mod signals;
mod terminal;
mod timing;
mod wait;
mod web;

pub use agent::{Agent, Plan};
pub use binaries::{Binaries, binaries, example, library_program};
pub use browser::Browser;
pub use cluster::{Cluster, INTERVAL, LONG_WINDOW, counting_policy, free_address, keyring, member, policy};
pub use ctl::Ended;
pub use folder::Folder;
pub use frames::Frames;
pub(crate) use frames::{framed, open};
pub use hosts::{Ground, Hosts, Impairment};
pub use http::{HttpClient, HttpRequest, HttpResponse};
pub use isolation::{require_root, without_system_agent};
pub use ledger::Ledger;
pub use namespaces::{Network, Space};
pub use relay::{Relay, RelayedDatagram};
pub use signals::send_signal;
pub use timing::Timing;
pub use wait::{PATIENCE, Patience, eventually, flush, wait_for, wait_until};
pub use web::{Web, WebHealth};
