//! The result of a drill, as it is shown and kept.

use std::time::Duration;

use super::{DrillCounts, DrillStage};
use crate::time::Moment;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillSummary {
    pub number: u32,
    pub service: String,
    pub started_on: String,
    /// The user who started it; `None` for a weekly drill.
    pub uid: Option<u32>,
    pub fail_ppm: u32,
    pub delay: Duration,
    /// The share of the live hosts that were drilled.
    pub hosts_ppm: u32,
    pub lasting: Duration,
    pub began: Moment,
    pub stage: DrillStage,
    /// How many hosts were drilled.
    pub drilled: u64,
    /// The hosts that were drilled or saw a breaker open.
    pub hosts: Vec<HostSummary>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostSummary {
    pub node: String,
    pub is_drilled: bool,
    pub seen: DrillCounts,
}
