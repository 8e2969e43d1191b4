//! Drills: calls of some hosts that fail or take longer on purpose, and what the breakers made of them. Since version 13 of the
//! protocol.

use serde::{Deserialize, Serialize};

use super::{Permit, Rejection};

/// What a drill does to calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Faults {
    /// The part that fails, in parts per million.
    pub fail_ppm: u32,
    /// How much longer each takes, in milliseconds.
    pub delay_ms: u64,
    /// The part of the hosts that call the service, in parts per million; one at least.
    pub hosts_ppm: u32,
    /// For how long, in milliseconds.
    pub for_ms: u64,
}

/// The answer to an acquire on a host that takes part in a drill: it holds once the caller has waited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delayed {
    /// How long, in microseconds.
    pub wait_us: u64,
    /// What holds then.
    pub answer: Result<Permit, Rejection>,
}

/// A drill, and what came of it so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct DrillReport {
    /// Its number: drawn, so that no two have the same.
    pub number: u32,
    /// The service.
    pub service: String,
    /// The host where it was started.
    pub started_on: String,
    /// The user who started it there; `None` if the agent did, as its configuration says.
    pub uid: Option<u32>,
    /// What it does to calls.
    pub faults: Faults,
    /// How long ago it began, in milliseconds.
    pub ago_ms: u64,
    /// How far it has come.
    pub state: DrillState,
    /// How many hosts were chosen.
    pub drilled: u64,
    /// What is known of those that take part or have noticed, in order of name.
    pub hosts: Vec<DrillHost>,
}

/// How far a drill has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum DrillState {
    /// Calls fail.
    Failing,
    /// They do no more, and the breakers let them in again.
    Recovering,
    /// It is over.
    Over,
    /// It was ended early.
    Broken {
        /// Why.
        why: String,
    },
}

/// What a drill came to on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct DrillHost {
    /// The host.
    pub node: String,
    /// Whether its calls failed. On others only what they would have done is known.
    pub is_drilled: bool,
    /// Calls that went, or failed by the drill.
    pub calls: u64,
    /// Those that failed.
    pub failed: u64,
    /// Calls that were refused.
    pub refused: u64,
    /// After how many milliseconds the breaker opened.
    pub opened_ms: Option<u64>,
    /// How many milliseconds after the faults had ended all calls went again.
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

/// The reason code of a call that a drill refused.
pub const DRILL: &str = "drill";

/// Most hosts that take part in a drill.
pub const DRILLED_MAX: usize = 256;
