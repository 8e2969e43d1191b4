//! Every message of the protocol, as plain data. The same types print as JSON for `--format json`.
//!
//! Durations travel as whole microseconds (calls) or milliseconds (waits), ages and never points in time: the two
//! processes need not agree about any clock. Rates travel as parts per million, `None` where they are undefined.

use serde::{Deserialize, Serialize};

use super::{
    BaselinePage, BatchEntry, CallReport, Delayed, DetailsPage, DrillReport, Event, EventId, EventsPage, Evidence,
    FallbackRule, FallbackUse, Faults, HistoryPage, IncidentsPage, JudgementStatus, KeyChange, KeysPage, LatencyPage,
    Located, Member, Mesh, PeerDigest, Pick, StatusPage, Used, Waiting,
};

/// One request with the id its answer will carry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct RequestFrame {
    /// Chosen by the client; two requests in flight on one connection must differ.
    pub id: u32,
    /// What is asked.
    pub request: Request,
}

/// One answer with the id of its request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct ResponseFrame {
    /// The id of the request.
    pub id: u32,
    /// The answer.
    pub response: Response,
}

/// What a client may ask.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub enum Request {
    /// May a call to this service go ahead? Answered by [`Response::Granted`] or [`Response::Rejected`].
    Acquire {
        /// Path of the service.
        service: String,
        /// How long the call may take at most, in microseconds, where the client knows.
        timeout_us: Option<u64>,
        /// Whether the permit outlives this connection.
        hold: Hold,
        /// Which side samples the calls when only a share is admitted.
        pick: Pick,
    },
    /// How a permitted call went. Answered by [`Response::Reported`].
    Report {
        /// The permit's id; it is used up.
        permit: u64,
        /// How the call went.
        call: CallReport,
    },
    /// Outcomes of calls made without a permit. Answered by one [`Response::Reported`] with the totals.
    ReportBatch {
        /// At most [`super::BATCH_MAX`] entries.
        entries: Vec<BatchEntry>,
    },
    /// Give a permit back: the call did not happen. Answered by [`Response::Reported`].
    Cancel {
        /// The permit's id; it is used up.
        permit: u64,
    },
    /// Would a call be allowed? No side effect. Answered by [`Response::Verdict`].
    Query {
        /// Path of the service.
        service: String,
    },
    /// The agent and its services in order of name. Answered by [`Response::Status`].
    Status {
        /// Only this service, without paging.
        service: Option<String>,
        /// Only services whose name sorts after this one: the `next` of the page before.
        after: Option<String>,
        /// The most services to return; the agent may send fewer, to stay within a frame.
        limit: u32,
        /// Whether to add what peers say of each service.
        peers: WithPeers,
    },
    /// The agents of the cluster as this one knows them. Answered by [`Response::Members`].
    Members,
    /// Every transition from now on. Answered by [`Response::Watching`], then a stream of [`Response::Event`].
    Watch,
    /// An operator's action. Answered by [`Response::Done`]. Only for root and the agent's own user.
    Operate {
        /// Path of the service.
        service: String,
        /// What to do.
        action: Action,
        /// How long it applies, in milliseconds; `None` means until the next action. Not for one-off actions.
        for_ms: Option<u64>,
        /// The reason, for the record.
        reason: Option<String>,
    },
    /// Find a service's slot on the page. Answered by [`Response::Located`], which is valid for the connection that
    /// passed the page.
    Locate {
        /// Path of the service.
        service: String,
    },
    /// The calls that the page decided since the last report. Answered by [`Response::Done`].
    TellUsed {
        /// At most [`super::BATCH_MAX`] services.
        services: Vec<Used>,
    },
    /// What to do instead of a call to this service. Answered by [`Response::Fallback`].
    Fallback {
        /// Path of the service.
        service: String,
    },
    /// The details that accompany a status. Answered by [`Response::Details`].
    Details {
        /// Only this service, without paging.
        service: Option<String>,
        /// Only services whose name sorts after this one: the `next` of the page before.
        after: Option<String>,
        /// The most services to return; the agent may send fewer, to stay within a frame.
        limit: u32,
    },
    /// Long-running calls without a permit; replaces the previous report for these services. If the connection ends
    /// before they do, they count as abandoned. Answered by [`Response::Done`].
    TellWaiting {
        /// At most [`super::BATCH_MAX`] services.
        services: Vec<Waiting>,
    },
    /// What has happened, the oldest first. Answered by [`Response::Events`].
    Events {
        /// Only to this service.
        service: Option<String>,
        /// Only after this event: the previous page's `upto`. An id from another incarnation selects all events.
        after: Option<EventId>,
        /// Only events at most this many milliseconds old.
        within_ms: Option<u64>,
        /// The most events to return; the agent may send fewer, to stay within a frame.
        limit: u32,
    },
    /// What each host says of a service, this one included. Answered by [`Response::Hosts`].
    Hosts {
        /// Path of the service.
        service: String,
    },
    /// An operator's action on every host of the cluster, those that start later included. Answered by
    /// [`Response::Done`] when this host has followed it. Needs the rights of [`Request::Operate`].
    Order {
        /// Path of the service.
        service: String,
        /// What to do.
        action: Action,
        /// How long it applies, in milliseconds; `None` means until the next action. Not for one-off actions.
        for_ms: Option<u64>,
        /// The reason, for the record.
        reason: Option<String>,
    },
    /// Read the configuration again. Answered by [`Response::Reloaded`] when it holds. Needs the rights of
    /// [`Request::Operate`].
    Reload,
    /// How much the agent logs from now on, in the words of `RUST_LOG`. Answered by [`Response::Done`]. Needs the
    /// rights of [`Request::Operate`].
    Log {
        /// Such as `debug`.
        filter: String,
    },
    /// Which hosts have which keys of gossip. Answered by [`Response::Keys`]. Needs the rights of [`Request::Operate`].
    Keys,
    /// Change the keys of gossip in the whole cluster. Answered by [`Response::Keys`], as things are when this host has
    /// followed. Needs the rights of [`Request::Operate`].
    ChangeKeys {
        /// How.
        change: KeyChange,
        /// Also if that locks hosts out.
        force: bool,
    },
    /// What a service, or all of them, have been through in the last five weeks. Answered by [`Response::Past`].
    Past {
        /// Only this service.
        service: Option<String>,
        /// On all hosts together, or on this one.
        cluster: bool,
    },
    /// Which fallbacks were tried since the last report. Answered by [`Response::Done`].
    TellFallbacks {
        /// At most [`super::BATCH_MAX`].
        uses: Vec<FallbackUse>,
    },
    /// The proxies of all hosts, and what health checks say. Answered by [`Response::Mesh`].
    Mesh {
        /// The check of this service; without it, those in trouble.
        service: Option<String>,
    },
    /// Which service is at this end of the connection, so that the agent learns who calls whom. Answered by [`Response::Done`].
    Introduce {
        /// Its name, as others call it.
        service: String,
    },
    /// How long calls take, and which services are slower than usual. Answered by [`Response::Latency`].
    Latency {
        /// Only this service, without paging.
        service: Option<String>,
        /// Only services whose name sorts after this one: the `next` of the page before.
        after: Option<String>,
        /// The most services to return; the agent may send fewer, to stay within a frame.
        limit: u32,
    },
    /// Baselines, exceeded latency limits and deploys in progress. Answered by [`Response::Usual`].
    Usual {
        /// Only this service, without paging.
        service: Option<String>,
        /// Only services whose name sorts after this one: the `next` of the page before.
        after: Option<String>,
        /// The most services to return; the agent may send fewer, to stay within a frame.
        limit: u32,
    },
    /// The latest incidents of one service, or of all. Answered by [`Response::Incidents`].
    Incidents {
        /// Only this service.
        service: Option<String>,
        /// On all hosts together, or on this one.
        cluster: bool,
    },
    /// Have calls fail on purpose. Answered by [`Response::Drills`] when it has begun. Needs the rights of
    /// [`Request::Operate`].
    Drill {
        /// Path of the service.
        service: String,
        /// How.
        faults: Faults,
    },
    /// End the drill that is going on. Answered by [`Response::Drills`]. Needs the rights of [`Request::Operate`].
    EndDrill,
    /// The last drills, the newest first. Answered by [`Response::Drills`].
    Drills,
}

/// The owner of a permit, which determines how long the permit lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hold {
    /// The connection owns the permit. If the connection ends, the permit is cancelled.
    Connection,
    /// The connection's user owns the permit until its lease expires. Any connection of that user may report it.
    Detached,
}

/// Whether a status includes the peers' reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WithPeers {
    /// The status has only this agent's view.
    No,
    /// The status includes each peer's newest report (its failure digest).
    Yes,
}

/// An action that an operator can apply to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Reject all calls.
    ForceOpen,
    /// Allow all calls, and record nothing.
    Disable,
    /// Allow all calls, and record their outcomes.
    MetricsOnly,
    /// Close the breaker now, and resume automatic operation.
    ForceClose,
    /// Like `force_close`, and also reset the backoff.
    Reset,
    /// Announce a deploy of the service.
    Deploy,
}

impl Action {
    /// Returns whether the action stays in effect until it expires or another replaces it. The others take effect once.
    #[must_use]
    pub fn holds(self) -> bool {
        match self {
            Self::ForceOpen | Self::Disable | Self::MetricsOnly | Self::Deploy => true,
            Self::ForceClose | Self::Reset => false,
        }
    }
}

/// The state of a breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant is defined in agent/docs/concepts.md")]
pub enum State {
    Closed,
    Open,
    HalfOpen,
    ForcedOpen,
    Disabled,
    MetricsOnly,
    Ramping,
}

/// What the agent answers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub enum Response {
    /// The call may go ahead.
    Granted(Permit),
    /// The call may not go ahead.
    Rejected(Rejection),
    /// What became of a report, a batch, or a cancellation.
    Reported(Receipt),
    /// The answer to a query.
    Verdict(Verdict),
    /// A page of status.
    Status(StatusPage),
    /// The cluster as this agent knows it.
    Members(Vec<Member>),
    /// The watch has begun.
    Watching,
    /// An event for a watcher.
    Event(Event),
    /// The action was carried out.
    Done,
    /// The request was not carried out; nothing changed.
    Failed(Failure),
    /// The service's slot on the page.
    Located(Located),
    /// What to do instead of a call.
    Fallback(FallbackRule),
    /// The details that accompany a status.
    Details(DetailsPage),
    /// What has happened.
    Events(EventsPage),
    /// What each host that has had trouble with a service says of it, in order of name.
    Hosts(Vec<PeerDigest>),
    /// The configuration was read again.
    Reloaded(Reloaded),
    /// Which hosts have which keys of gossip.
    Keys(KeysPage),
    /// What services have been through.
    Past(HistoryPage),
    /// The proxies of all hosts, and what health checks say.
    Mesh(Mesh),
    /// How long calls take.
    Latency(LatencyPage),
    /// Baselines.
    Usual(BaselinePage),
    /// Recent incidents.
    Incidents(IncidentsPage),
    /// The answer to an acquire that holds once the caller has waited.
    Delayed(Delayed),
    /// The last drills, the newest first.
    Drills(Vec<DrillReport>),
}

/// The result of a configuration reload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Reloaded {
    /// The changes that were applied, each as `key: before -> now`.
    pub changed: Vec<String>,
    /// The changes that take effect only after a restart.
    pub restart: Vec<String>,
}

/// The agent's permission for one call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Permit {
    /// The ID with which to report or cancel the call; `null` if the agent does not track it (see `standing`).
    pub id: Option<u64>,
    /// Why the call was allowed.
    pub standing: Standing,
    /// How long the permit is valid, in milliseconds.
    pub lease_ms: u64,
    /// The policy's timeout for the call, in microseconds, if it sets one.
    pub timeout_us: Option<u64>,
    /// The slow-call threshold, in microseconds; `null` if the call is not tracked, or no rule depends on latency.
    /// While the service recovers, the threshold is much lower, and a call counts as slow as soon as it is reached.
    pub slow_us: Option<u64>,
    /// Whether the call may be retried if it fails.
    pub retry: Retry,
}

/// Whether a failed call may be retried. Retries could overload a recovering service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Retry {
    /// The call may be retried, within the caller's retry budget.
    #[default]
    Yes,
    /// The call must not be retried: the breaker rejects calls or tolerates failures, or the service has a warning.
    No,
}

/// Why a call was allowed: by the breaker's decision, because the policy is not fully enforced, or without tracking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// The breaker allowed it.
    Allowed,
    /// The breaker would have rejected it, but the policy is not fully enforced.
    WouldRefuse,
    /// The agent has reached one of its limits, and does not track this call.
    Untracked,
}

/// Why a call was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Rejection {
    /// The service whose breaker rejected the call: the requested one, or one of its ancestors.
    pub service: String,
    /// The state of that breaker.
    pub state: State,
    /// The reason for the rejection.
    pub reason: Reason,
    /// The source of the evidence for the decision.
    pub evidence: Evidence,
    /// Milliseconds until the call may be retried; `null` if unknown.
    pub retry_after_ms: Option<u64>,
    /// The number of the cluster-wide trip, if the rejection is the cluster's decision.
    pub number: Option<u64>,
    /// The evaluation behind the cluster's decision; `null` if the local breaker or an override rejected the call.
    pub judged: Option<JudgementStatus>,
}

impl std::fmt::Display for Rejection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "calls to {} are rejected: {}", self.service, self.reason.text)
    }
}

/// A reason, as a stable code and a human-readable message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Reason {
    /// The code, such as `failure_rate` or `probe_failed`.
    pub code: String,
    /// The message, such as `10 failures in a row (limit 10)`.
    pub text: String,
}

/// How the agent handled the reported outcomes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Receipt {
    /// Calls that were recorded.
    pub counted: u64,
    /// Calls that were discarded: those allowed in an earlier state, those reported in a state that records none, and
    /// calls that took too long, beyond 16,384 at once.
    pub dropped: u64,
    /// Calls to services that the agent does not track.
    pub untracked: u64,
}

/// Whether a call would be allowed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The call would be allowed, for this reason.
    Allowed(Standing),
    /// The call would be rejected, for this reason.
    Refused(Rejection),
}

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The error code, for programs.
    pub code: FailureCode,
    /// A human-readable message that says what was wrong and what was expected.
    pub text: String,
}

/// The error code of a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum FailureCode {
    /// The service name is invalid.
    InvalidName,
    /// Another argument is out of range.
    InvalidArgument,
    /// The configuration accepts only the services that it lists, and does not list this one.
    UnknownService,
    /// The permit was never granted to this client, has already been used, or has expired.
    UnknownPermit,
    /// The client's user is not authorized for this request.
    NotPermitted,
    /// The agent is overloaded. Retry later.
    Busy,
}
