//! Drills, which fail or delay the calls of some hosts on purpose, and how the breakers reacted.

use serde::{Deserialize, Serialize};

use super::{Permit, Rejection};

/// The faults that a drill injects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Faults {
    /// The share of calls that fail, in parts per million.
    pub fail_ppm: u32,
    /// The latency added to each call, in milliseconds.
    pub delay_ms: u64,
    /// The share of the service's calling hosts that take part, in parts per million. At least one host takes part.
    pub hosts_ppm: u32,
    /// How long faults are injected, in milliseconds.
    pub for_ms: u64,
}

/// The response to a request for a permit on a host that takes part in a drill. The caller must wait before it acts on
/// the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delayed {
    /// How long to wait, in microseconds.
    pub wait_us: u64,
    /// The permit or rejection that applies after the wait.
    pub answer: Result<Permit, Rejection>,
}

/// A drill and its results so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct DrillReport {
    /// The drill's ID, a random number.
    pub number: u32,
    /// The name of the service.
    pub service: String,
    /// The host on which the drill was started.
    pub started_on: String,
    /// The ID of the user who started it; `null` if the agent started it from its configuration.
    pub uid: Option<u32>,
    /// The faults that it injects.
    pub faults: Faults,
    /// Milliseconds since it started.
    pub ago_ms: u64,
    /// Its current stage.
    pub state: DrillState,
    /// The number of hosts selected to take part.
    pub drilled: u64,
    /// The results of the hosts that take part or have noticed the drill, sorted by name.
    pub hosts: Vec<DrillHost>,
}

/// The stage of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum DrillState {
    /// Faults are being injected.
    Failing,
    /// The faults have ended, and the breakers are restoring traffic.
    Recovering,
    /// The drill has finished.
    Over,
    /// The drill was stopped early.
    Broken {
        /// The reason.
        why: String,
    },
}

/// The results of a drill on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct DrillHost {
    /// The name of the host.
    pub node: String,
    /// Whether faults were injected on this host. If not, the results show only what the host would have done.
    pub is_drilled: bool,
    /// Calls that were allowed, including those that got an injected failure.
    pub calls: u64,
    /// Calls that failed.
    pub failed: u64,
    /// Calls that were rejected.
    pub refused: u64,
    /// Milliseconds from the start of the drill until the breaker first opened; `null` if it has not opened.
    pub opened_ms: Option<u64>,
    /// Milliseconds from the end of the faults until all calls were allowed again; `null` if that has not happened.
    pub back_ms: Option<u64>,
}

impl DrillReport {
    /// Returns whether the breakers opened and fully recovered on each drilled host with calls. `None` while that is
    /// undecided, or if the drill ended early or saw no calls.
    #[must_use]
    pub fn has_passed(&self) -> Option<bool> {
        let met = || self.hosts.iter().filter(|host| host.is_drilled && host.calls + host.refused > 0);
        let is_over = self.state == DrillState::Over && met().next().is_some();
        is_over.then(|| met().all(|host| host.opened_ms.is_some() && host.back_ms.is_some()))
    }
}

/// The reason code of a call that a drill rejected.
pub const DRILL: &str = "drill";

/// The maximum number of hosts that take part in a drill.
pub const DRILLED_MAX: usize = 256;
