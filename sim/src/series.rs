//! What a run looked like over time, for plots: the calls of each service, the faults, and the state of each host.
//!
//! The world fills it and `html` draws it. It is not part of the JSON result, which stays small. Only the runs that
//! `compare --html` starts send it to their parent.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How long a bin is: short enough to show an overload that lasts one timeout.
pub const BIN: Duration = Duration::from_millis(100);

/// What a run looked like over time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Series {
    /// The seconds between two values of a service.
    pub step_s: f64,
    /// The services with the most calls that did not succeed, by name.
    pub services: Vec<ServiceSeries>,
    /// How many services are left out.
    pub more_services: usize,
    pub bands: Vec<Band>,
    /// The first hosts; none in a mode without agents.
    pub lanes: Vec<Lane>,
}

impl Series {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A service over time. Rates are in calls a second, averaged over at least a second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ServiceSeries {
    pub name: String,
    pub succeeded: Vec<f64>,
    pub failed: Vec<f64>,
    pub rejected: Vec<f64>,
    /// The peak of the calls that reached it, retries included.
    pub offered: Vec<f64>,
    /// Calls it could serve.
    pub capacity: Vec<f64>,
    /// The longest wait in its queue, in milliseconds.
    pub queue_delay: Vec<f64>,
}

/// The span of a fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Band {
    pub from_s: f64,
    pub to_s: f64,
    pub label: String,
}

/// The states of one host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Lane {
    pub zone: Option<String>,
    /// Each state, with the second at which it began.
    pub states: Vec<(f64, HostState)>,
}

/// What a host does with calls, and whether it hears its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostState {
    /// Of its breakers, the one furthest from Closed counts: C closed, R ramping, H half-open, O open. P is a paused
    /// host, and X one whose agent does not run.
    pub letter: char,
    /// Whether the agent hears too few peers, and so decides alone.
    pub is_isolated: bool,
}

/// The most services plotted: a page of more is not read.
pub const SERVICES_MAX: usize = 12;

/// The most hosts plotted: as many rows as can still be told apart.
pub const LANES_MAX: usize = 200;

/// The most values of a service: two for each point of a plot.
pub const VALUES_MAX: usize = 2_000;
