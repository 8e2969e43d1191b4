//! A hook that sees every decision of a running agent as it is made.
//!
//! The daemon runs without one. The simulator uses it to check invariants at every event. A client could not do that:
//! it sees the agent's answers, but not the evidence behind them.
//!
//! **Invariant:** an observer only receives events; it cannot change what the agent does.

use crate::core::breaker::notice::{HostNotice, Notice};
use crate::core::digest::PeerReport;
use crate::core::fleet::Outages;
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;

/// An event for the observer.
#[derive(Clone, Copy, Debug)]
pub enum Observed<'a> {
    /// Something happened to a service's breakers.
    Service(&'a ServiceName, &'a Notice),
    /// Something happened to the host.
    Host(&'a HostNotice),
    /// A peer's failure digest was received.
    Report(&'a PeerReport),
    /// A gateway has reported the outages of global services in other pools.
    OtherRegions(&'a Outages),
}

/// Called for each event, with the time on the agent's clock.
pub type Observer = Box<dyn FnMut(MonoTime, Observed<'_>) + Send>;
