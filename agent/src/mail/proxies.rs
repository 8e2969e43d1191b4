//! Messages about this host's proxies: the guidance they get, and the calls they report.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::wire::CallReport;
pub use breaker_client::wire::ProxyKind;
use tokio::sync::oneshot;

use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::outcome::Sequence;
use crate::core::policy::Rate;

/// A proxy and the user that runs it. Its questions and reports count as that user's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProxyId {
    pub kind: ProxyKind,
    /// `None` if the kernel cannot identify the user.
    pub uid: Option<u32>,
}

/// A question or a report of a proxy.
#[derive(Debug)]
pub enum ProxyMail {
    /// Asks what to do with the next calls to a service or instance. The answer is `None` if it is unknown.
    Guide { service: ServiceName, answer: oneshot::Sender<Option<Guidance>> },
    /// Asks whether one call is allowed. `is_logged` means that its outcome will be reported.
    Admit { service: ServiceName, is_logged: bool, answer: oneshot::Sender<ProxyVerdict> },
    /// Asks for all restricted services.
    Gates { answer: oneshot::Sender<Gates> },
    /// The calls since the last report. Sent at every poll, even if empty.
    Calls(Vec<ProxiedCalls>),
    /// How many calls nginx has refused at the gates since the last report.
    Gated(BTreeMap<ServiceName, u32>),
    /// How many errors each of HAProxy's backends has answered by itself. While it is restricted, these are refusals.
    Refused(BTreeMap<ServiceName, u32>),
    /// A call with a permit has ended.
    Permitted(PermittedCall),
    /// nginx is forwarding a stream, or a call to a restricted service.
    Started(WatchedCall),
    /// Such a call has ended, with these attempts.
    Ended(WatchedCall, Vec<ProxiedCalls>),
    /// HAProxy's statistics show that it has applied the agent's replies.
    Applied,
}

/// The restricted services, each with the share of its calls that is allowed now.
pub type Gates = BTreeMap<ServiceName, Rate>;

/// The decision on one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyVerdict {
    Allowed { permit: Option<u64> },
    Refused { retry_after: Option<Duration> },
}

/// What a proxy should do with calls to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guidance {
    /// The deciding state: the service's own, or that of its most restrictive ancestor.
    pub state: StateKind,
    /// The state of the service's own breaker.
    pub own_state: StateKind,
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

/// Identical calls that a proxy has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxiedCalls {
    pub target: Target,
    pub call: CallReport,
    pub calls: u32,
    pub sequence: Sequence,
    /// Whether they asked for a stream, or lasted well beyond their response header.
    pub is_stream: bool,
}

impl ProxiedCalls {
    /// One ordinary call from a log.
    pub fn one(target: Target, call: CallReport) -> Self {
        Self { target, call, calls: 1, sequence: Sequence::Known, is_stream: false }
    }
}

/// A call for which a proxy names a permit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PermittedCall {
    pub permit: u64,
    pub call: ProxiedCalls,
    /// Whether an earlier line may have reported it. If not, it counts even if the permit has expired.
    pub is_repeat: bool,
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
