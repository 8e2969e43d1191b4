//! What proxies report, and what they are answered.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::breaker::state::StateKind;
use crate::name::ServiceName;
use crate::outcome::Call;
use crate::policy::Rate;
use crate::services::users::Caller;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProxyKind {
    HaProxy,
    Envoy,
    Nginx,
}

/// A proxy and the user that runs it. Its questions and reports count as that user's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProxyId {
    pub kind: ProxyKind,
    /// `None` if the kernel cannot identify the user.
    pub uid: Option<u32>,
}

impl ProxyId {
    pub fn caller(self) -> Caller {
        self.uid.map_or(Caller::Unnumbered, Caller::User)
    }
}

/// The restricted services, each with the share of its calls that is allowed now.
pub type Gates = BTreeMap<ServiceName, Rate>;

/// The decision on one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyVerdict {
    Allowed { permit: Option<u64> },
    Rejected { retry_after: Option<Duration> },
}

/// What a proxy should do with calls to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guidance {
    /// The deciding state: the service's own, or that of its most restrictive ancestor.
    pub state: StateKind,
    /// The state of the service's own breaker.
    pub own_state: StateKind,
    /// The share of the calls that may be sent. In HalfOpen a few are enough, whatever this says.
    pub share: Rate,
    /// An instance's weight relative to its siblings, which rejects no call. Zero ejects it.
    pub weight: Rate,
    /// The weight that an instance keeps even while its breaker is open, because its siblings cannot carry its calls.
    pub spread: Rate,
    /// The share of the rejections that is enforced. The other calls are sent, whatever the state.
    pub enforced: Rate,
    /// Whether overdue calls or an overload limit this proxy's calls, so that they need not return in small steps.
    pub is_limited: bool,
    /// Why the next call would be rejected, if it would be.
    pub rejection: Option<ProxyRejection>,
}

/// Why calls are rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyRejection {
    pub reason: String,
    /// The time until calls may be retried, if known.
    pub retry_after: Option<Duration>,
}

/// What a proxy has called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub service: ServiceName,
    /// The path of the instance. `None` if it is unknown, a socket path, or does not fit below the service.
    pub instance: Option<ServiceName>,
}

impl Target {
    pub fn new(service: &ServiceName, instance: Option<&str>) -> Self {
        let instance = instance.filter(|instance| !instance.contains('/'));
        let instance = instance.and_then(|instance| ServiceName::parse(&[service.as_str(), instance].join("/")).ok());
        Self { service: service.clone(), instance }
    }

    /// The name that its calls count against.
    pub fn name(&self) -> &ServiceName {
        self.instance.as_ref().unwrap_or(&self.service)
    }
}

/// Splits the path of an instance into its service and its own name.
pub(super) fn split_instance(path: &ServiceName) -> Option<(ServiceName, &str)> {
    path.parent().zip(path.as_str().rsplit('/').next())
}

/// What a proxy shows of the latency of calls, beside a duration. Only the weights of instances use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timing {
    /// For successes without a duration: the mean of their instance's latest responses.
    pub mean: Option<Duration>,
    /// With that mean: how long the instance needs for the calls that wait there, if it has answered enough to tell.
    pub backlog: Option<Duration>,
    /// Whether they were already reported as waiting for their instance.
    pub was_delayed: bool,
}

/// Identical calls that a proxy has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedCalls {
    pub target: Target,
    pub call: Call,
    pub calls: u32,
    pub timing: Timing,
    /// Whether they asked for a stream, or lasted well beyond their response header.
    pub is_stream: bool,
}

/// How a service's calls that wait for a response header have changed since a proxy's last report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitingCalls {
    pub began: u32,
    pub ended: u32,
    /// The responses whose outcomes are reported without durations, and the service's average latency.
    pub answered: u32,
    pub latency: Duration,
}

impl WaitingCalls {
    /// Adds other calls to the same service. The slowest instance gives the latency.
    pub fn merge(&mut self, other: Self) {
        self.began = self.began.saturating_add(other.began);
        self.ended = self.ended.saturating_add(other.ended);
        self.answered = self.answered.saturating_add(other.answered);
        self.latency = self.latency.max(other.latency);
    }
}

/// A call whose start nginx reports as well as its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedCall {
    /// Identifies the request among those of its nginx.
    pub request: Box<str>,
    pub service: ServiceName,
    /// Whether the caller asks for a WebSocket or an event stream.
    pub is_stream: bool,
}
