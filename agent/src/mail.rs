//! The messages that the edges send to the driver, and those that the driver sends to gossip.
//!
//! Server and gossip never import each other; both import this. The mailbox is bounded: a session that finds it full
//! answers its clients `busy`, and waits before it reads on.

mod instances;
mod lines;
mod proxies;
mod reports;
mod shares;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use breaker_client::commands::Override;
use breaker_client::queries::Explanation;
use breaker_client::views::{CalledInstances, RateLimitUse, Rejections, WorkerUse};
use breaker_client::wire::{
    Failure, GossipHealth, ProxyKind, ProxyState, Request, RequestFrame, Response, ResponseFrame, waiting, workers,
};
use tokio::sync::{mpsc, oneshot};

use crate::config::{Config, HealthCheck, Listing, Update};
use crate::core::checks::{Mark, Pings};
use crate::core::cluster::overrides::Replication;
use crate::core::cluster::peers::Channel;
use crate::core::digest::{Alert, FailureDigest, HostStatus, PeerReport};
use crate::core::drill::DrillStatus;
use crate::core::fleet::{Outages, RegionReport};
use crate::core::instances::{Evidence, Faults, LatestCalls};
use crate::core::members::{AgentInfo, MemberView};
use crate::core::name::{HostId, ServiceName};
use crate::core::proxy::ProxyId;
use crate::core::time::MonoTime;
use crate::core::warnings::Waits;
use crate::history::copies::CopyMessage;
use crate::history::host_report::{ReportMessage, ReportPeer};
use crate::history::metrics::MeasuresPage;
use crate::seal::keyring::{KeyId, KeyringStatus, Ring};
use crate::storage::saved::Saved;

pub use self::instances::{Choices, InstanceCalls, PendingWeights};
pub use self::lines::{AgentRole, LineExchange, LineReply, LineRequest, Terms, Ticket, UsedCounts};
pub use self::proxies::{PermittedCall, ProxiedCalls, ProxyMail};
pub use self::reports::{ReportFields, ReportedCalls};
pub use self::shares::{LimitReport, LimitReports};
pub use self::views::{HistoryKind, HistoryRequest, Roster, RosterHost, ViewMail};
pub use crate::core::calls::progress::Progress;
pub use crate::core::outcome::Call;

/// One connection of a client, numbered by the server in order of arrival, never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// A message to the driver.
#[derive(Debug)]
pub enum Mail {
    /// A client said hello. Precedes everything else of its connection.
    Connected {
        connection: ConnectionId,
        /// The client's user. `None` if unknown, which rules out operator actions.
        uid: Option<u32>,
        /// Receives the answers in batches. The driver never blocks on it: if it is full, the answer is lost and the
        /// session closes the connection.
        outbox: mpsc::Sender<Vec<ResponseFrame>>,
    },
    /// Requests of one connection, in order.
    Asked { connection: ConnectionId, frames: Vec<RequestFrame> },
    /// Requests of a connection that speaks the line protocol.
    Lines { connection: ConnectionId, exchange: LineExchange },
    /// A report on a worker pool, in the binary protocol.
    Pool { connection: ConnectionId, report: workers::PoolReport, answer: oneshot::Sender<Option<workers::Limits>> },
    /// An attempt or a report of calls that can wait, in the binary protocol.
    Waiting { connection: ConnectionId, message: waiting::WaitMessage },
    /// Says where the weights for a connection of the binary protocol go. It precedes the first choice.
    Choosing { connection: ConnectionId, weights: PendingWeights },
    /// A note on the requests of a shared pool.
    Worker { connection: ConnectionId, note: workers::WorkerNote },
    /// A connection ended. This is its last mail. Its unfinished calls count as abandoned, unless the agent's shutdown,
    /// its stall or a reload ended it: they then continue.
    Gone { connection: ConnectionId, by_shutdown: bool },
    /// A one-off request without a connection.
    Question {
        /// The requesting user, if known.
        uid: Option<u32>,
        /// The calling service, if the client has named it.
        service: Option<ServiceName>,
        request: Request,
        answer: oneshot::Sender<Response>,
    },
    /// An operator's override. The answer lists the members that have not confirmed it, if any.
    Override { uid: Option<u32>, request: Override, answer: oneshot::Sender<Response> },
    /// Requests the settings in effect for a service.
    Policy { service: String, answer: oneshot::Sender<Result<Listing, Failure>> },
    /// Requests the instances of a service that this host calls.
    Instances { service: String, answer: oneshot::Sender<Result<CalledInstances, Failure>> },
    /// Requests a service's periods of rejections.
    Rejections { service: String, answer: oneshot::Sender<Rejections> },
    /// Requests all that this host knows of a service.
    Explain { uid: Option<u32>, service: String, answer: oneshot::Sender<Result<Explanation, Failure>> },
    /// Requests the fullest worker pools.
    Workers { service: Option<String>, answer: oneshot::Sender<Vec<WorkerUse>> },
    /// Requests the rate limits and their use.
    RateLimits { service: Option<String>, answer: oneshot::Sender<Vec<RateLimitUse>> },
    /// Asks for the configuration in effect.
    Config { answer: oneshot::Sender<Arc<Config>> },
    /// Requests state to save.
    Save { part: SavePart, answer: oneshot::Sender<SavedPage> },
    /// A save has ended.
    Saved {
        /// The revision of its first page.
        revision: u64,
        /// The error names the file and the cause.
        result: Result<(), String>,
    },
    /// A reload has begun. Its result answers all reload requests received so far.
    Reading,
    /// The result of a reload.
    Configure(Result<Box<Update>, String>),
    /// Tuning has found a better policy for a service.
    Tune {
        service: ServiceName,
        /// As it would be written below `circuit_breaker`.
        policy: &'static str,
    },
    /// Requests one page of per-service metrics.
    Measure {
        /// Only of services whose name sorts after this one.
        after: Option<ServiceName>,
        answer: oneshot::Sender<MeasuresPage>,
    },
    /// The result of a ping that the driver requested.
    Pinged { service: ServiceName, ended: Result<(), PingError> },
    /// A question or a report of a proxy.
    Proxy(ProxyId, ProxyMail),
    /// A request for the material of a cluster view.
    View(ViewMail),
    /// News from the cluster.
    Gossip(GossipNews),
    /// News from the cluster of gateways.
    Fleet(GossipNews),
}

/// What the driver sends to peers on the query plane.
#[derive(Clone, Debug, PartialEq)]
pub enum ToPeers {
    Replication {
        to: Vec<SocketAddr>,
        message: Box<Replication>,
    },
    Report {
        to: ReportPeer,
        message: Box<ReportMessage>,
    },
    Copies {
        to: SocketAddr,
        message: CopyMessage,
    },
    Instances {
        to: Vec<SocketAddr>,
        host: HostId,
        service: ServiceName,
        evidence: Evidence,
        faults: Faults,
    },
    /// Its latest calls to the outliers of a service.
    LatestCalls {
        to: Vec<SocketAddr>,
        host: HostId,
        service: ServiceName,
        calls: LatestCalls,
    },
    Shares {
        to: Vec<SocketAddr>,
        reports: LimitReports,
    },
    Pool {
        to: Vec<SocketAddr>,
        report: Box<RegionReport>,
    },
    Outages {
        to: Vec<SocketAddr>,
        outages: Outages,
    },
}

/// A request to ping a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PingRequest {
    pub service: ServiceName,
    pub check: HealthCheck,
}

/// Why a ping did not pass. Anyone may read the text, so it holds no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PingError {
    /// The service is unhealthy or unreachable.
    Failed(String),
    /// This host could not send the ping, so nothing is known about the service.
    CannotStart(String),
}

/// Which state to save.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SavePart {
    /// What operators have changed since the last save.
    Commands,
    /// The state that belongs to no service. It begins a complete save.
    Agent,
    /// The next services in order of name.
    Services { after: Option<ServiceName> },
}

/// One page of the state to save.
#[derive(Clone, Debug, Default)]
pub struct SavedPage {
    pub saved: Saved,
    /// Where the next page of services begins; `None` on the last.
    pub next: Option<ServiceName>,
    /// The number of changes that have asked for a save so far.
    pub revision: u64,
    /// The gossip keys, unless this is a page of services.
    pub keys: Option<Arc<Ring>>,
}

/// What gossip tells the driver.
#[derive(Clone, Debug, PartialEq)]
pub enum GossipNews {
    /// Gossip has started, restarted or died, or is off.
    Health {
        health: GossipHealth,
        /// This agent's current incarnation.
        incarnation: u64,
    },
    /// All known peers in order of id, replacing the previous list. Sent on every change, and once a second while there
    /// are peers, to refresh the ages.
    Members(Vec<MemberView>),
    /// A peer's reports on rate limits.
    Shares(LimitReports),
    /// A peer's digest of one service.
    Report {
        peer_report: Box<PeerReport>,
        /// The plane it arrived on.
        way: Channel,
    },
    /// A peer's own status.
    Status {
        host: HostId,
        /// The peer's incarnation when it sent the status.
        incarnation: u64,
        status: HostStatus,
    },
    /// A message from a peer's override register.
    Replication { from: SocketAddr, message: Box<Replication> },
    /// A peer's question for a cluster view, or its answer.
    HostReport { from: ReportPeer, message: Box<ReportMessage> },
    /// A peer offers or confirms copies of incidents.
    Copies { from: SocketAddr, message: CopyMessage },
    /// A peer's calls to the instances of a service.
    Instances { host: HostId, service: ServiceName, evidence: Evidence },
    /// Those of its calls that it has made since their instances' faults began.
    Faults { host: HostId, service: ServiceName, faults: Faults },
    /// A peer's latest calls to the outliers of a service.
    LatestCalls { host: HostId, service: ServiceName, calls: LatestCalls },
    /// Another gateway's summary of its pool.
    Pool(Box<RegionReport>),
    /// The outages of global services in other pools, from a gateway of this one.
    Outages { from: SocketAddr, outages: Outages },
    /// A peer's keys.
    Keys { host: HostId, status: KeyringStatus },
    /// A peer's ping results for an unhealthy service; `None` withdraws them.
    Pings { host: HostId, service: ServiceName, pings: Option<Pings> },
    /// Which services wait for which others at a peer.
    Waits { host: HostId, waits: Waits },
    /// The states of a peer's proxies.
    Proxies { host: HostId, proxies: BTreeMap<ProxyKind, ProxyState> },
    /// Which applications use which services at a peer.
    Claims { host: HostId, claims: ClaimHashes },
    /// A peer's drill status; `None` withdraws it.
    Drill { host: HostId, status: Option<Box<DrillStatus>> },
    /// The services that a peer health-checks.
    Checks {
        host: HostId,
        /// The services, as marks.
        marks: BTreeSet<Mark>,
    },
    /// A peer's failure digest is withdrawn: the service is clearly healthy there, or the peer is gone.
    Withdrawn { host: HostId, service: ServiceName },
}

/// What this host publishes. Each value replaces the previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Published {
    /// Its digests of services that are not plainly healthy.
    pub digests: BTreeMap<ServiceName, FailureDigest>,
    /// Its own status.
    pub host: HostStatus,
    /// `None` until the driver has published for the first time.
    pub agent: Option<AgentInfo>,
    /// The settings that should match on all hosts, as text.
    pub settings: Arc<str>,
    /// Its ping results for unhealthy services.
    pub pings: BTreeMap<ServiceName, Pings>,
    /// The services that it health-checks.
    pub checks: BTreeSet<Mark>,
    /// Which services wait for which others that are slow.
    pub waits: Waits,
    pub proxies: BTreeMap<ProxyKind, ProxyState>,
    pub claims: ClaimHashes,
    pub drill: Option<DrillStatus>,
    /// Its keys; `None` if it gossips without.
    pub keys: Option<PublishedKeys>,
    /// The summary of its pool, published only to other gateways.
    pub pool: Option<RegionReport>,
}

/// The hashes of a service's name, and of an application that has a breaker of its own under that name.
pub type ClaimHashes = BTreeSet<(u32, u32)>;

/// That many fit in 1.5 KB.
pub const CLAIMS_PUBLISHED_MAX: usize = 128;

/// The keys to gossip with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedKeys {
    pub ring: Arc<Ring>,
    /// Removed keys that still open datagrams, because a peer has not confirmed their removal.
    pub retiring: BTreeSet<KeyId>,
    /// Whether this host relays key changes, rather than only listing its keys.
    pub passes_on: bool,
}

impl FromIterator<FailureDigest> for Published {
    /// Publishes only these failure digests, with defaults for the rest.
    fn from_iter<I: IntoIterator<Item = FailureDigest>>(digests: I) -> Self {
        let digests = digests.into_iter().map(|digest| (digest.service.clone(), digest)).collect();
        Self { digests, ..Self::default() }
    }
}

/// An alert queued for gossip. It may wait while gossip restarts or the process is paused, so the receiver adds the
/// waiting time to its age.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaisedAlert {
    pub alert: Alert,
    /// When it was raised, on the agent's clock.
    pub at: MonoTime,
}

/// Most alerts queued for gossip. Further ones are dropped and counted, and the state plane repairs the loss.
pub const ALERTS_MAX: usize = 1_024;

/// Most messages that wait for the query plane. One that is dropped is sent or asked for again.
pub const QUESTIONS_MAX: usize = 256;

/// Most queued pings. A ping that does not fit is retried after a quarter of its interval.
pub const PINGS_MAX: usize = 256;

/// Most mails waiting for the driver. Each holds at most one connection's batch; a thousand connections can each have
/// one waiting.
pub const MAILBOX_MAX: usize = 2_048;

/// Most unanswered requests of one connection; the session stops reading at this limit. It allows generous pipelining,
/// and a full batch keeps the driver busy for well under a millisecond.
pub const IN_FLIGHT_MAX: usize = 1_024;

/// Most batches of events that wait for one watcher. While its outbox has no more than [`IN_FLIGHT_MAX`] slots left,
/// the driver drops events for it, and counts them for `Event::Missed`.
pub const EVENTS_MAX: usize = 256;

/// The capacity of an outbox in batches: one for each of [`IN_FLIGHT_MAX`] answers, plus the events. An answer always
/// fits as long as events stay within their share. If one does not, the driver drops the outbox and the session closes
/// the connection.
pub const OUTBOX_MAX: usize = IN_FLIGHT_MAX + EVENTS_MAX;
