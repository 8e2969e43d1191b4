//! Times in which calls were refused, with what began them and what they cost. Since version 11 of the protocol.

use serde::{Deserialize, Serialize};

use super::Incident;

/// The last incidents, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct IncidentsPage {
    /// Hosts that were asked, the one that answers included.
    pub hosts: u64,
    /// Hosts whose word is in it.
    pub answered: u64,
    /// The incidents.
    pub incidents: Vec<IncidentReport>,
}

/// An incident, with what began it and what it cost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct IncidentReport {
    /// When it was, and who noticed it.
    pub incident: Incident,
    /// Another service that was slow or failing, and that this one waited for.
    pub first_cause: Option<String>,
    /// What it cost.
    pub cost: Cost,
}

/// What an incident cost, on all hosts that refused calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Cost {
    /// Calls that failed, from the first failure until all was over.
    pub failed: u64,
    /// Calls that were refused.
    pub refused: u64,
    /// Refused calls that would have failed, estimated, in millionths of a call.
    pub spared_ppm: u64,
}

impl Cost {
    /// Returns the sum of both.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            failed: self.failed.saturating_add(other.failed),
            refused: self.refused.saturating_add(other.refused),
            spared_ppm: self.spared_ppm.saturating_add(other.spared_ppm),
        }
    }
}
