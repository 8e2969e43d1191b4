//! Incidents, with what began them and what they cost.

use serde::{Deserialize, Serialize};

use super::Incident;

/// Recent incidents, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct IncidentsPage {
    /// The number of hosts queried, including this one.
    pub hosts: u64,
    /// The number of hosts whose data is included.
    pub answered: u64,
    /// The incidents.
    pub incidents: Vec<IncidentReport>,
}

/// An incident, with its cause and cost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct IncidentReport {
    /// When the incident happened, and which host saw it first.
    pub incident: Incident,
    /// A slow or failing dependency that the service was waiting for, if any.
    pub first_cause: Option<String>,
    /// The calls that failed or were rejected.
    pub cost: Cost,
}

/// The cost of an incident, summed over the hosts that it affected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Cost {
    /// Calls that failed, from the first failure to the end of the incident.
    pub failed: u64,
    /// Calls that were rejected.
    pub refused: u64,
    /// The estimated number of rejected calls that would have failed, in millionths of a call. Rejections during an
    /// overload, a ramp or an override have no estimate, and add nothing.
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
