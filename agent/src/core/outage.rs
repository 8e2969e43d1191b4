//! What is recorded about a service's outages: how and where one began (`first_failure`), what it cost (`cost`), and the
//! totals of all of them (`stats`). Nothing here affects a call.

mod cost;
mod exception_lists;
mod first_failure;
mod limited;
mod stats;

pub use cost::{Cost, HostState, Incident, IncidentsOf, Ledger, Trigger};
pub use first_failure::{Failures, FirstFailure, HealthBefore, KindFailures, OutageFailures};
pub use stats::{CAUSES, FALLBACKS, OutageStats, RefusalCause, STATES};
