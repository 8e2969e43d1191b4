//! The mailbox of the driver: everything the edges tell it, and what it tells gossip.
//!
//! Server and gossip never import each other; both import this. The mailbox is bounded: a session that finds it full
//! answers its clients `busy`, and waits before it reads on.

mod proxies;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{
    GossipHealth, IncidentsPage, PastPage, ProxyState, Request, RequestFrame, Response, ResponseFrame,
};
use tokio::sync::{mpsc, oneshot};

use crate::config::{Config, HealthCheck};
use crate::core::checks::{Mark, Pings};
use crate::core::cluster::orders::{Order, Subject};
use crate::core::cluster::peers::Channel;
use crate::core::digest::{Alert, FailureDigest, HostStatus, HostView, Liveness, Testimony};
use crate::core::drill::DrillStatus;
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::core::warnings::Waits;
use crate::history::measures::MeasuresPage;
use crate::seal::keyring::{KeysWord, Ring};
use crate::storage::saved::Saved;

pub use self::proxies::{Guidance, PermittedCall, ProxiedCalls, ProxyKind, ProxyRefusal};

/// One connection of a client, numbered by the server in order of arrival, never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// What reaches the driver.
#[derive(Debug)]
pub enum Mail {
    /// A client said hello. Precedes everything else of its connection.
    Connected {
        connection: ConnectionId,
        /// The user at the other end; `None` for nobody, who may do no operator's action.
        uid: Option<u32>,
        /// The version of the protocol that both sides speak.
        version: u16,
        /// Where its answers go, a batch at a time. The driver never waits for it: an answer that finds it full is
        /// lost, and the session closes the connection.
        outbox: mpsc::Sender<Vec<ResponseFrame>>,
    },
    /// Requests of one connection, in order.
    Asked { connection: ConnectionId, frames: Vec<RequestFrame> },
    /// A connection ended. Its permits are cancelled. Follows everything else of its connection.
    Gone { connection: ConnectionId },
    /// A single question of somebody without a connection.
    Question {
        /// The user who asks; `None` for nobody.
        uid: Option<u32>,
        /// The service that asks, if it says so.
        service: Option<ServiceName>,
        request: Request,
        /// Where the answer goes.
        answer: oneshot::Sender<Response>,
    },
    /// Somebody writes down what is to outlive the agent, a page at a time.
    Save {
        /// Only services whose name sorts after this one.
        after: Option<ServiceName>,
        /// Where it goes.
        answer: oneshot::Sender<SavedPage>,
    },
    /// The configuration is being read again: who has asked for that so far is told what comes of it.
    Reading,
    /// The configuration was read again; or what is wrong with it.
    Configure(Result<Box<Config>, String>),
    /// What the agent remembers of a service speaks for another policy than the written one.
    Tune {
        service: ServiceName,
        /// As it would be written below `circuit_breaker`.
        policy: &'static str,
    },
    /// Somebody wants the figures of all services, a page at a time.
    Measure {
        /// Only of services whose name sorts after this one.
        after: Option<ServiceName>,
        /// Where they go.
        answer: oneshot::Sender<MeasuresPage>,
    },
    /// A peer wants to know what this host knows of a service's past, or of that of all.
    PastWanted {
        /// What of it.
        what: PastKind,
        service: Option<ServiceName>,
        /// Where it goes.
        answer: oneshot::Sender<PastAnswer>,
    },
    /// What peers answered to a question.
    Gathered {
        /// The number of the question.
        number: u64,
        pages: Vec<PastAnswer>,
    },
    /// A ping that the driver has ordered has ended.
    Pinged {
        /// Of which service.
        service: ServiceName,
        /// What was wrong, if it failed.
        ended: Result<(), String>,
    },
    /// A proxy asks what to do with calls to a service.
    Guide {
        proxy: ProxyKind,
        /// The service, or an instance of it.
        service: String,
        /// Where the answer goes: `None` for a service that nobody knows.
        answer: oneshot::Sender<Option<Guidance>>,
    },
    /// What has passed a proxy since it last told. It tells every time it is asked, also of nothing.
    Proxied { proxy: ProxyKind, calls: Vec<ProxiedCalls> },
    /// A call has ended for which a proxy had a permit.
    Permitted(PermittedCall),
    /// News from the cluster.
    Gossip(GossipNews),
}

/// A question to all peers: what they know of a service's past, or of that of all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerQuestion {
    /// By which its answers are known.
    pub number: u64,
    /// What of it.
    pub what: PastKind,
    pub service: Option<ServiceName>,
}

/// What somebody wants to know of the past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PastKind {
    /// Figures of the last weeks.
    Figures,
    /// Times in which calls were refused, and what they cost.
    Incidents,
}

/// What hosts tell of the past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PastAnswer {
    /// See [`PastKind::Figures`].
    Figures(PastPage),
    /// See [`PastKind::Incidents`].
    Incidents(IncidentsPage),
}

impl PastAnswer {
    /// That so many hosts have said nothing.
    pub fn nothing(what: PastKind, hosts: u64) -> Self {
        match what {
            PastKind::Figures => Self::Figures(PastPage { hosts, ..PastPage::default() }),
            PastKind::Incidents => Self::Incidents(IncidentsPage { hosts, ..IncidentsPage::default() }),
        }
    }

    /// What it is.
    pub fn what(&self) -> PastKind {
        match self {
            Self::Figures(_) => PastKind::Figures,
            Self::Incidents(_) => PastKind::Incidents,
        }
    }
}

/// A service is to be pinged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PingOrder {
    pub service: ServiceName,
    pub check: HealthCheck,
}

/// A page of what is to outlive the agent.
#[derive(Clone, Debug, Default)]
pub struct SavedPage {
    /// Some of it.
    pub saved: Saved,
    /// Where the next page begins; `None` on the last.
    pub next: Option<ServiceName>,
}

/// What gossip tells the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GossipNews {
    /// Gossip runs (again), died, or is off; with the incarnation it now speaks under.
    Health {
        health: GossipHealth,
        /// The present incarnation of this agent.
        incarnation: u64,
    },
    /// Everybody known, without ourselves, in order of id; replaces what was said before. Said when something changed,
    /// and every second for as long as somebody is known, because ages do.
    Members(Vec<MemberView>),
    /// A peer's digest of one service.
    Heard {
        /// What it says.
        testimony: Box<Testimony>,
        /// By which plane.
        way: Channel,
    },
    /// What a peer says of itself.
    Said {
        host: HostId,
        /// The incarnation it spoke in.
        incarnation: u64,
        /// What it said.
        word: HostStatus,
    },
    /// An operator's word for the whole cluster.
    Ordered(Box<Order>),
    /// What a peer tells of its keys.
    Keys {
        host: HostId,
        /// What it tells.
        word: KeysWord,
    },
    /// What a peer's pings say of a service in trouble; `None` once they say nothing more.
    Pings {
        host: HostId,
        service: ServiceName,
        /// What they say.
        pings: Option<Pings>,
    },
    /// Which services wait for which others at a peer.
    Waits {
        host: HostId,
        /// Who waits for whom.
        waits: Waits,
    },
    /// How a peer's proxies fare.
    Proxies { host: HostId, proxies: BTreeMap<ProxyKind, ProxyState> },
    /// What a peer tells of a drill; `None` once it says nothing more.
    Drill {
        host: HostId,
        /// What it tells.
        word: Option<Box<DrillStatus>>,
    },
    /// What a peer pings.
    Checks {
        host: HostId,
        /// The services, as marks.
        marks: BTreeSet<Mark>,
    },
    /// A peer no longer speaks of a service: it is plainly healthy there, or the peer is gone.
    Withdrawn { host: HostId, service: ServiceName },
}

/// One peer as gossip knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    pub node: HostId,
    /// Its zone, where it says.
    pub zone: Option<Arc<str>>,
    /// Where it hears gossip.
    pub address: SocketAddr,
    /// The incarnation last heard.
    pub incarnation: u64,
    /// Whether it is heard.
    pub liveness: Liveness,
    /// How long ago, when this was told, something from it was last processed; if nothing ever was, how long it has
    /// been known of.
    pub heard: Duration,
    /// Services it speaks of.
    pub digests: usize,
}

impl MemberView {
    /// The part that the core needs.
    pub fn host(&self) -> HostView {
        HostView { host: self.node.clone(), incarnation: self.incarnation, heard: self.heard, liveness: self.liveness }
    }
}

/// What this host publishes. The newest replaces all before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Published {
    /// Its digests of services that are not plainly healthy.
    pub digests: BTreeMap<ServiceName, FailureDigest>,
    /// What it says of itself.
    pub host: HostStatus,
    /// Operators' words for the whole cluster that it passes on.
    pub orders: BTreeMap<Subject, Order>,
    /// Its settings that should be the same on all hosts, in words.
    pub settings: Arc<str>,
    /// What its pings say of services in trouble.
    pub pings: BTreeMap<ServiceName, Pings>,
    /// What it pings.
    pub checks: BTreeSet<Mark>,
    /// Which services wait for which others that are slow.
    pub waits: Waits,
    /// How its proxies fare.
    pub proxies: BTreeMap<ProxyKind, ProxyState>,
    /// What it tells of a drill.
    pub drill: Option<DrillStatus>,
    /// Its keys; `None` if it gossips without.
    pub keys: Option<PublishedKeys>,
}

/// The keys to gossip with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedKeys {
    /// All of them.
    pub ring: Arc<Ring>,
    /// Whether changes are passed on to peers, or only told which keys there are.
    pub passes_on: bool,
}

impl FromIterator<FailureDigest> for Published {
    /// These digests, and nothing of the host.
    fn from_iter<I: IntoIterator<Item = FailureDigest>>(digests: I) -> Self {
        let digests = digests.into_iter().map(|digest| (digest.service.clone(), digest)).collect();
        Self { digests, ..Self::default() }
    }
}

/// News for peers on its way to gossip. It may wait there, while gossip is started again or this process does not run;
/// whoever takes it adds the time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaisedAlert {
    /// What is to be told.
    pub alert: Alert,
    /// When it was raised, on the agent's clock.
    pub at: MonoTime,
}

/// Most alerts that wait for gossip to take them; what finds no room is lost and counted, and the state plane repairs it.
pub const ALERTS_MAX: usize = 1_024;

/// Most questions that wait for gossip to ask them.
pub const QUESTIONS_MAX: usize = 16;

/// Most pings that wait to be made; what finds no room is made a quarter of its interval later.
pub const PINGS_MAX: usize = 256;

/// Most mails waiting for the driver. Each holds at most one connection's batch; a thousand connections can each have
/// one waiting.
pub const MAILBOX_MAX: usize = 2_048;

/// Most requests of one connection that wait for an answer; the session reads no further before. Enough for a client
/// that pipelines generously, and a batch of so many keeps the driver busy for well under a millisecond.
pub const IN_FLIGHT_MAX: usize = 1_024;

/// Most batches of events that wait for one watcher. While its outbox has no more than [`IN_FLIGHT_MAX`] places left
/// the driver drops events for it, and counts them for `Event::Missed`.
pub const EVENTS_MAX: usize = 256;

/// Batches an outbox holds: room for every answer in a batch of its own, beside the events. Each request has one
/// answer and no more than [`IN_FLIGHT_MAX`] requests wait, so as long as events keep to their share an answer always
/// finds a place. A driver that finds none all the same drops the outbox, and the session closes the connection.
pub const OUTBOX_MAX: usize = IN_FLIGHT_MAX + EVENTS_MAX;
