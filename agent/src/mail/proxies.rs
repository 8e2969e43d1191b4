//! Messages about this host's proxies: the guidance they get, and the calls they report.

use std::collections::{BTreeMap, BTreeSet};

use breaker_client::wire::CallReport;
use tokio::sync::oneshot;

use crate::core::name::ServiceName;
use crate::core::outcome::Sequence;
use crate::core::proxy::{Gates, Guidance, ProxyVerdict, Target, Timing, WaitingCalls, WatchedCall};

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
    /// How many calls nginx has rejected at the gates since the last report.
    Gated(BTreeMap<ServiceName, u32>),
    /// How many errors each of HAProxy's backends has answered by itself. While it is restricted, these are rejections.
    Rejected(BTreeMap<ServiceName, u32>),
    /// The changes in the calls that wait for a response.
    Waiting(BTreeMap<ServiceName, WaitingCalls>),
    /// How many more attempts have waited a second for each instance.
    Delayed(BTreeMap<ServiceName, u32>),
    /// The instances that HAProxy balances by `leastconn`, while another takes new calls. Sent when they change.
    Drainable(BTreeSet<ServiceName>),
    /// The services in which HAProxy chooses a server by a hash.
    Hashed(BTreeSet<ServiceName>),
    /// A call with a permit has ended.
    Permitted(PermittedCall),
    /// nginx is forwarding a stream, or a call to a restricted service.
    Started(WatchedCall),
    /// Such a call has ended, with these attempts.
    Ended(WatchedCall, Vec<ProxiedCalls>),
    /// HAProxy's statistics show that it has applied the agent's replies.
    Applied,
}

/// Identical calls that a proxy has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxiedCalls {
    pub target: Target,
    pub call: CallReport,
    pub calls: u32,
    pub sequence: Sequence,
    pub timing: Timing,
    /// Whether they asked for a stream, or lasted well beyond their response header.
    pub is_stream: bool,
    /// Whether the proxy had no instance left to send them to.
    pub is_unsent: bool,
}

impl ProxiedCalls {
    /// One ordinary call from a log.
    pub fn one(target: Target, call: CallReport) -> Self {
        let timing = Timing::default();
        Self { target, call, calls: 1, sequence: Sequence::Known, timing, is_stream: false, is_unsent: false }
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
