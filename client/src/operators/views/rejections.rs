//! The periods in which a host rejected calls, and why it did.

use serde::{Deserialize, Serialize};

/// What one host knows about the rejections of a service, its endpoints and its ancestors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Rejections {
    /// Why calls are being rejected, or would be if one were made.
    pub current: Option<RejectionCause>,
    /// The retained periods, newest first.
    pub periods: Vec<RejectionPeriod>,
    /// No period after this time is missing, except in the gaps. In milliseconds since 1970.
    pub complete_since_ms: u64,
    /// The restarts of the agent, oldest first.
    pub gaps: Vec<RecordGap>,
}

/// The time from an agent's last save to its next start, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct RecordGap {
    /// Its start.
    pub from_ms: u64,
    /// Its end.
    pub until_ms: u64,
}

/// A period in which a host rejected calls for one reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RejectionPeriod {
    /// The service whose breaker or limit rejected the calls.
    pub service: String,
    /// The code of the reason.
    pub code: String,
    /// The time of the first rejection, in milliseconds since 1970.
    pub first_ms: u64,
    /// The time of the latest rejection, in milliseconds since 1970.
    pub last_ms: u64,
    /// The number of rejected calls.
    pub calls: u64,
    /// Whether more may follow.
    pub is_ongoing: bool,
    /// Whether a limit or a drill rejected the calls, and not the breaker's state.
    pub is_limit: bool,
    /// The cause when the period began. A cluster view has it only for each host's latest periods.
    pub cause: Option<RejectionCause>,
}

/// The decision behind rejections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RejectionCause {
    /// The code of the reason.
    pub code: String,
    /// The reason as a sentence.
    pub text: String,
    /// What was measured, unless no measurement caused the decision.
    pub measured: Option<String>,
    /// What it was compared with.
    pub limit: Option<String>,
    /// The settings that govern the decision, the most important first.
    pub settings: Vec<GoverningSetting>,
}

/// A setting as it was at a decision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct GoverningSetting {
    /// A key of `circuit_breaker`, the agent's key `drills`, `override`, or `workers` for the size of a caller's pool.
    pub key: String,
    /// Its value.
    pub value: String,
    /// Where the value came from, such as `default` or `breakerd.yaml:12`.
    pub source: String,
    /// The entry of the file that set it: a service, a pattern or `defaults`.
    pub layer: Option<String>,
}

impl RejectionPeriod {
    /// Whether it has a part between these times, in milliseconds since 1970.
    #[must_use]
    pub fn overlaps(&self, from_ms: u64, until_ms: u64) -> bool {
        self.first_ms <= until_ms && from_ms <= self.last_ms
    }
}
