//! The fields of an incident that reports and copies encode by position. The others have tags there.

use breaker_client::wire::IncidentReport;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::history::incidents::{HostIncident, Origin};

impl Serialize for HostIncident {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.report(), &self.origin, self.unenforced).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for HostIncident {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (report, origin, unenforced) = <(IncidentReport, Option<Origin>, u64)>::deserialize(deserializer)?;
        Ok(Self { origin, unenforced, ..report.into() })
    }
}
