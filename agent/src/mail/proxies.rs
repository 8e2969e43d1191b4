//! Messages about this host's proxies: the guidance they get, and the calls they report.

use std::time::Duration;

use breaker_client::wire::CallReport;
pub use breaker_client::wire::ProxyKind;

use crate::core::breaker::state::StateKind;
use crate::core::policy::Rate;

/// A proxy and the user that runs it. Its questions and reports count as that user's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProxyId {
    pub kind: ProxyKind,
    /// `None` if the kernel cannot identify the user.
    pub uid: Option<u32>,
}

/// What a proxy should do with calls to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guidance {
    /// The deciding state: the service's own, or that of its most restrictive ancestor.
    pub state: StateKind,
    /// The share of the calls that may go. In HalfOpen a few are enough, whatever this says.
    pub share: Rate,
    /// The part of the refusals that is enforced: the other calls go, whatever the state.
    pub enforced: Rate,
    /// Why the next call would be refused, if it would be.
    pub refusal: Option<ProxyRefusal>,
}

/// Why calls are refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyRefusal {
    pub reason: String,
    /// The time until calls may be retried, if known.
    pub retry_after: Option<Duration>,
}

/// Identical calls that a proxy made to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxiedCalls {
    /// The service, or an instance of it.
    pub service: String,
    pub call: CallReport,
    pub calls: u32,
}

/// A call for which a proxy had a permit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PermittedCall {
    /// The service it asked for.
    pub service: String,
    pub permit: u64,
    pub call: CallReport,
}
