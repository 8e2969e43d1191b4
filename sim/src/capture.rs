//! Writes the scenario of a running cluster.
//!
//! `fetch` asks one agent for its views. The rest is pure: `usual` finds each service's traffic outside of incidents,
//! `layout` scales the hosts down, `graph` turns named callers into applications, and `text` writes the file.
//!
//! A capture needs 15 s of traffic. Proxies and unnamed programs get no worker pool, so they never run out of threads.
//! If some hosts of an application have more users than others, the scenario must describe them as two applications.

mod fetch;
mod graph;
mod layout;
mod policy;
mod text;
mod usual;
mod yaml;

#[cfg(test)]
mod tests;

use std::fmt;

use breaker_client::AskError;

use crate::scenario::file::{Changes, File};
use graph::Graph;
use layout::Layout;

pub use fetch::{Snapshot, fetch};
pub use layout::Limits;
pub use text::Captured;

/// Why there is no scenario.
#[derive(Debug)]
pub enum CaptureError {
    Agent(AskError),
    NoTraffic,
    /// The scenario would be invalid, for this reason.
    Invalid(String),
}

/// Returns the scenario of a snapshot.
///
/// # Errors
/// If the snapshot has too few calls, or exceeds the limits of a scenario.
pub fn scenario(snapshot: &Snapshot, limits: Limits) -> Result<Captured, CaptureError> {
    let services = usual::of(&snapshot.services);
    if services.is_empty() {
        return Err(CaptureError::NoTraffic);
    }
    let layout = Layout::new(&snapshot.hosts.hosts, &services, limits);
    let graph = Graph::new(&services, &layout);
    let policy = policy::Policy::new(&snapshot.policy, &graph).map_err(CaptureError::Invalid)?;
    let captured = text::Scenario { snapshot, layout: &layout, graph: &graph, policy: &policy }.captured();
    let read = File { name: "capture", text: &captured.text }.read(&Changes::default());
    read.map(|_| captured).map_err(|errors| CaptureError::Invalid(errors.to_string()))
}

impl fmt::Display for CaptureError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agent(error) => write!(f, "cannot capture the cluster: {error}"),
            Self::NoTraffic => f.write_str(
                "the agents have seen no calls for a full 5 s interval in the last five minutes: capture again after at \
                 least 15 s of traffic",
            ),
            Self::Invalid(why) => write!(f, "the cluster does not fit into a scenario; try fewer --services:\n{why}"),
        }
    }
}

impl std::error::Error for CaptureError {}

impl From<AskError> for CaptureError {
    fn from(error: AskError) -> Self {
        Self::Agent(error)
    }
}
