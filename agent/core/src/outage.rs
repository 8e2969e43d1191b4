//! Records the outages that callers experience: whether a service fails more than usual (`error_rate`), how and where
//! that began (`first_failure`), whether it is slow or hangs (`symptoms`), its incidents (`ledger`), and their totals
//! (`stats`).
//! Nothing here affects a call.

mod avoided;
mod beginning;
mod error_rate;
mod exception_lists;
mod failing_period;
mod finding;
mod first_failure;
mod incident;
mod ledger;
mod ramp_progress;
mod selection;
mod significance;
mod stats;
mod symptoms;

pub use failing_period::FailingPeriod;
pub(crate) use first_failure::kind_of;
pub use first_failure::{Failures, FirstFailure, KindFailures, OutageFailures};
pub use incident::{Cost, Finding, Incident, ShadowCost, Symptom, Trigger};
pub use ledger::{HostState, IncidentsOf, Ledger};
pub use selection::{Relevance, by_relevance};
pub use significance::CallCount;
pub use stats::{CAUSES, FALLBACKS, OutageStats, RejectionSource, STATES};
pub use symptoms::Symptoms;
