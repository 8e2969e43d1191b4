//! The totals of a service's outages.

use std::time::Duration;

use crate::breaker::state::StateKind;
use crate::services::ClusterTripView;

/// The cumulative outage statistics of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct OutageStats {
    /// How often it entered each state, in the order of [`STATES`].
    pub entered: [u64; STATES.len()],
    /// Rejected calls by the source of the evidence against the service, in the order of [`CAUSES`].
    pub rejected: [u64; CAUSES.len()],
    /// How often it came back from Open to Closed by itself.
    pub recovered: u64,
    /// The total duration of those recoveries.
    pub recovering: Duration,
    /// Rejected calls that would have failed, in millionths of a call.
    pub prevented_ppm: u64,
    /// The rejected calls for which that estimate has a basis. Nothing is known about the others.
    pub estimated: u64,
    /// How often its calls began to be rejected.
    pub trips: u64,
    /// How often each kind of fallback was tried, and had an answer.
    pub fallbacks: [[u64; 2]; FALLBACKS.len()],
    /// The second attempts of failed calls and of late ones, each with the requests that they saved. They are not
    /// stored.
    pub second_attempts: [[u64; 2]; 2],
    /// Completed calls that a fully enforced policy would have rejected.
    pub unenforced: u64,
    /// Those of them that failed, and their total duration in microseconds.
    pub unenforced_failed: u64,
    pub unenforced_failed_us: u64,
    /// The part of `prevented_ppm` from outages whose failed calls were timed, and how long it would have taken.
    pub timed_prevented_ppm: u64,
    pub prevented_us: u64,
}

/// The evidence on which a call is rejected, in the order of [`CAUSES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionSource {
    Own,
    Cluster,
    /// Reports of peers alone.
    PeerReports,
    Operator,
}

impl RejectionSource {
    /// The source, given the state of the rejecting breaker and its cluster trip, if any.
    pub fn of(state: StateKind, cluster_trip: Option<&ClusterTripView>) -> Self {
        match cluster_trip {
            _ if state == StateKind::ForcedOpen => Self::Operator,
            Some(cluster_trip) if cluster_trip.on_peer_reports => Self::PeerReports,
            Some(_) => Self::Cluster,
            None => Self::Own,
        }
    }
}

/// All states, in the order in which they are counted.
pub const STATES: [StateKind; 7] = [
    StateKind::Closed,
    StateKind::Open,
    StateKind::HalfOpen,
    StateKind::Ramping,
    StateKind::ForcedOpen,
    StateKind::Disabled,
    StateKind::MetricsOnly,
];

/// The kinds of fallback, in the order in which they are counted.
pub const FALLBACKS: [&str; 5] = ["cached", "default", "degraded", "alternative", "off"];

/// The labels of the sources of rejections, in the order in which they are counted.
pub const CAUSES: [&str; 4] = ["own", "cluster", "hearsay", "operator"];
