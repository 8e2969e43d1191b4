//! The one task that owns the state: waits, applies, carries out.
//!
//! All the awaiting is in [`run`]; [`Driver::apply`] and [`Driver::wake`] are synchronous and take the time as an
//! argument. Everything arrives through one bounded mailbox, so that no two things ever happen at once. Answers and
//! events leave through each connection's outbox without waiting; a session that does not take its answers loses its
//! connection, and nobody else notices.
//!
//! Each turn first asks whether it comes too late (`cluster`), then does what is due, then what it came for, and then
//! carries out what follows from that (`tell`, `publish`).
//!
//! The order of selection in [`run`] is fixed: mail, then time. Time may come last because every mail is preceded by
//! what is due; an agent that always has mail never waits for its alarm, and is never late all the same.

pub mod answers;
mod checks;
mod cluster;
mod decisions;
mod details;
mod drills;
mod effects;
mod events;
mod evidence;
mod failures;
mod keys;
mod latency;
mod ledger;
mod listed;
mod member_list;
mod mesh;
mod orders;
mod past;
mod proxies;
mod publish;
mod reload;
mod requests;
mod restart;
mod status;
mod under_way;
mod usual;
mod waiting;
pub mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use breaker_client::wire::{GossipHealth, Permit, Request, RequestFrame, Response, ResponseFrame};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{Notify, mpsc, watch};

use crate::clock::Clock;
use crate::config::Config;
use crate::core::cluster::orders::Orders;
use crate::core::guards::Guards;
use crate::core::name::ServiceName;
use crate::core::registry::{PERMITS_MAX, Registry, Settings};
use crate::core::services::users::Caller;
use crate::core::services::{OpenEnds, SERVICES_MAX, Turn};
use crate::core::time::MonoTime;
use crate::core::warnings::Warnings;
use crate::counters::Counters;
use crate::datagram::Datagrams;
use crate::mail::{ConnectionId, Mail, PastKind, PeerQuestion, PingOrder, Published, RaisedAlert};
use crate::observe::Observer;
use crate::page::Page;
use checks::HealthChecks;
use drills::Drills;
use events::Events;
use failures::Failures;
use keys::Keys;
use ledger::Ledger;
use member_list::MemberList;
use past::{Gathering, Pasts};
use proxies::Proxies;
use publish::PUBLISH_EVERY;
use reload::ReplyTo;
use under_way::UnderWay;
use waiting::WaitingCalls;

pub use details::NoticeSource;

/// Who this agent is, in one life.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Its id in the cluster.
    pub node: String,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// Where all chance of this life comes from.
    pub seed: [u8; 32],
    /// The number of this life, higher than that of any before.
    pub incarnation: u64,
    /// What the clock on the wall showed when the agent started, in milliseconds since 1970. Only for what people read.
    pub born_ms: u64,
    /// Where peers reach it, if it gossips.
    pub gossip_address: Option<std::net::SocketAddr>,
    /// The user the agent runs as; `None` for nobody.
    pub uid: Option<u32>,
    /// Other users who may do what an operator may, beside root and the agent's own.
    pub operators: BTreeSet<u32>,
}

impl Identity {
    /// Whether a user may do what an operator may.
    fn is_operator(&self, uid: u32) -> bool {
        uid == 0 || self.uid == Some(uid) || self.operators.contains(&uid)
    }
}

/// Where the driver tells others what it does, without ever waiting for them.
pub struct Outlets {
    /// What gossip publishes.
    pub published: watch::Sender<Published>,
    /// What gossip pushes.
    pub alerts: mpsc::Sender<RaisedAlert>,
    /// What gossip asks all peers.
    pub questions: mpsc::Sender<PeerQuestion>,
    /// What makes health checks; `None` where nothing does.
    pub pings: Option<mpsc::Sender<PingOrder>>,
    /// Who looks on.
    pub observer: Option<Observer>,
    /// Where clients read what is decided.
    pub page: Option<Page>,
    /// The number of the last event: changes when something has happened.
    pub happened: watch::Sender<u64>,
    /// The configuration that holds.
    pub config: watch::Sender<Arc<Config>>,
    /// Wakes whoever reads the configuration again; `None` where there is none to read.
    pub reload: Option<Arc<Notify>>,
    /// Changes how much is logged; `None` where nothing is.
    pub log: Option<LogFilter>,
}

/// Takes the words of `RUST_LOG`; what is wrong with them.
pub type LogFilter = Box<dyn Fn(&str) -> Result<(), String> + Send>;

/// The agent's state and everything that happens to it.
pub struct Driver {
    config: Arc<Config>,
    /// What held when the agent started.
    started_with: Arc<Config>,
    identity: Identity,
    registry: Registry,
    rng: StdRng,
    connections: BTreeMap<ConnectionId, Connection>,
    under_way: UnderWay,
    waiting: WaitingCalls,
    peers: MemberList,
    proxies: Proxies,
    checking: HealthChecks,
    outlets: Outlets,
    published_at: MonoTime,
    publish_at: MonoTime,
    counters: Arc<Counters>,
    datagrams: Option<Arc<dyn Datagrams>>,
    notice_sources: Vec<NoticeSource>,
    failures: Failures,
    warnings: Warnings,
    events: Events,
    ledger: Ledger,
    orders: Orders,
    /// The keys of gossip; `None` without.
    keys: Option<Keys>,
    pasts: Pasts,
    drills: Drills,
    /// Policies that the agent has learned.
    tuned: BTreeMap<ServiceName, &'static str>,
    /// Who waits for other hosts, by the number of the question.
    gatherings: BTreeMap<u64, Gathering>,
    /// Who waits for the configuration to be read again.
    reloading: Vec<ReplyTo>,
    /// Who is told what comes of the present reading.
    told_next: Vec<ReplyTo>,
}

/// Who asks something.
#[derive(Clone, Copy, Debug)]
struct Asker<'a> {
    /// By which connection; `None` for who asks a single question.
    connection: Option<ConnectionId>,
    uid: Option<u32>,
    /// Which service asks, if a single question says so. A connection says it once.
    service: Option<&'a str>,
}

struct Connection {
    uid: Option<u32>,
    /// The version of the protocol that it speaks.
    version: u16,
    /// Which service is at the other end, if it says so.
    service: Option<Box<str>>,
    outbox: mpsc::Sender<Vec<ResponseFrame>>,
    /// The request whose answers are events, if it watches, and events it was not told.
    watch: Option<Watcher>,
}

struct Watcher {
    id: u32,
    missed: u64,
}

/// Does what arrives and what is due, until the mailbox is closed.
pub async fn run(mut driver: Driver, clock: Clock, mut mailbox: mpsc::Receiver<Mail>) {
    let mut mails = Vec::with_capacity(MAILS_A_TURN);
    loop {
        let wake = clock.instant(driver.next_wake());
        tokio::select! {
            biased;
            received = mailbox.recv_many(&mut mails, MAILS_A_TURN) => {
                if received == 0 {
                    // What has just changed is still to be written down.
                    driver.publish(clock.now());
                    return;
                }
                let now = clock.now();
                mails.drain(..).for_each(|mail| driver.apply(now, mail));
                driver.counters.requests_ns.add(clock.now().as_nanos().saturating_sub(now.as_nanos()));
            }
            () = tokio::time::sleep_until(wake) => driver.wake(clock.now()),
        }
    }
}

impl Driver {
    /// An agent that has just started.
    pub fn new(
        config: Arc<Config>,
        identity: Identity,
        gossip: GossipHealth,
        guards: Guards,
        outlets: Outlets,
    ) -> Self {
        let mut rng = StdRng::from_seed(identity.seed);
        let settings = Settings {
            services_max: SERVICES_MAX,
            permits_max: PERMITS_MAX,
            open_ends: OpenEnds::InTime,
            index_seed: rng.next_u64(),
            cluster: cluster::settings(&config, &identity, gossip, guards),
        };
        let mut driver = Self {
            registry: Registry::new(settings),
            peers: MemberList::new(gossip, identity.incarnation),
            connections: BTreeMap::new(),
            under_way: UnderWay::default(),
            waiting: WaitingCalls::default(),
            proxies: Proxies::default(),
            checking: HealthChecks::new(&identity.node, cluster::seed(&config)),
            published_at: MonoTime::START,
            publish_at: MonoTime::START + PUBLISH_EVERY,
            counters: Arc::default(),
            datagrams: None,
            notice_sources: Vec::new(),
            failures: Failures::default(),
            warnings: Warnings::default(),
            events: Events::of(identity.incarnation),
            ledger: Ledger::default(),
            orders: Orders::default(),
            keys: None,
            pasts: Pasts::default(),
            drills: Drills::default(),
            tuned: BTreeMap::new(),
            gatherings: BTreeMap::new(),
            reloading: Vec::new(),
            told_next: Vec::new(),
            started_with: Arc::clone(&config),
            config,
            identity,
            rng,
            outlets,
        };
        let config = Arc::clone(&driver.config);
        driver.plan_checks(MonoTime::START, &config);
        driver
    }

    /// Counts into the set that the edges share. The kernel counts what overflows gossip's socket.
    pub fn with_counters(mut self, counters: Arc<Counters>, datagrams: Option<Arc<dyn Datagrams>>) -> Self {
        (self.counters, self.datagrams) = (counters, datagrams);
        self
    }

    /// Takes in one mail, after what is due.
    pub fn apply(&mut self, now: MonoTime, mail: Mail) {
        self.advance(now);
        // In the order in which it happened: what was due before what the mail brings.
        self.tell(now);
        match mail {
            Mail::Connected { connection, uid, version, outbox } => {
                self.connections.insert(connection, Connection { uid, version, service: None, outbox, watch: None });
            }
            Mail::Asked { connection, frames } => {
                self.counters.requests.add(frames.len() as u64);
                let asker = Asker { connection: Some(connection), uid: self.uid(connection), service: None };
                let answers: Vec<_> = frames.into_iter().filter_map(|frame| self.answer(now, asker, frame)).collect();
                self.send(connection, answers);
            }
            Mail::Question { uid, service, request, answer } => {
                self.counters.requests.one();
                let asker = Asker { connection: None, uid, service: service.as_ref().map(ServiceName::top) };
                match request {
                    Request::Reload => self.reload(asker, ReplyTo::Question(answer)),
                    Request::Past { service, cluster } => {
                        self.past(now, PastKind::Figures, (service.as_deref(), cluster), ReplyTo::Question(answer));
                    }
                    Request::Incidents { service, cluster } => {
                        self.past(now, PastKind::Incidents, (service.as_deref(), cluster), ReplyTo::Question(answer));
                    }
                    request => {
                        let told = self.answer(now, asker, RequestFrame { id: 0, request });
                        let unsent = told.and_then(|told| answer.send(told.response).err());
                        // Who has gone meanwhile makes no call.
                        if let Some(Response::Granted(Permit { id: Some(permit), .. })) = unsent {
                            self.answer(now, asker, RequestFrame { id: 0, request: Request::Cancel { permit } });
                        }
                    }
                }
            }
            Mail::Reading => self.told_next.append(&mut self.reloading),
            Mail::Configure(read) => self.configure(now, read),
            Mail::Tune { service, policy } => self.tune(now, service, policy),
            Mail::PastWanted { what, service, answer } => {
                drop(answer.send(self.past_of(now, what, service.as_ref())));
            }
            Mail::Gathered { number, pages } => self.gathered(number, pages),
            Mail::Gone { connection } => {
                let asker = Asker { connection: Some(connection), uid: self.uid(connection), service: None };
                self.under_way.end(connection);
                if let Some(gone) = self.connections.get_mut(&connection) {
                    gone.watch = None;
                }
                self.abandon_waiting(now, connection, asker);
                self.abandon_permitted(now, connection, asker);
                self.connections.remove(&connection);
            }
            Mail::Measure { after, answer } => drop(answer.send(self.measures(now, after.as_ref()))),
            Mail::Save { after, answer } => drop(answer.send(self.saved(now, after.as_ref()))),
            Mail::Pinged { service, ended } => self.pinged(now, &service, &ended),
            Mail::Guide { proxy, service, answer } => drop(answer.send(self.guide(now, proxy, &service))),
            Mail::Proxied { proxy, calls } => self.take_proxied(now, proxy, calls),
            Mail::Permitted(call) => self.take_permitted(now, &call),
            Mail::Gossip(news) => self.hear(now, news),
        }
        self.carry_out(now);
    }

    /// Does what is due, and reminds watchers of what they missed.
    pub fn wake(&mut self, now: MonoTime) {
        self.advance(now);
        self.carry_out(now);
        self.tell_watchers(&[]);
    }

    /// When to be woken, if nothing arrives before.
    pub fn next_wake(&self) -> MonoTime {
        let beat = self.outlets.page.as_ref().map(Page::next_beat);
        [self.registry.deadline(), self.checking.checks.deadline(), self.drill_deadline(), beat]
            .into_iter()
            .flatten()
            .fold(self.publish_at, MonoTime::min)
    }

    fn advance(&mut self, now: MonoTime) {
        let (registry, mut turn) = self.turn(now);
        registry.advance(&mut turn);
        self.advance_drill(now);
    }

    fn carry_out(&mut self, now: MonoTime) {
        self.ping_due(now);
        self.tell(now);
        if let Some(page) = &mut self.outlets.page {
            page.beat(now);
        }
        if now >= self.publish_at {
            self.publish(now);
        }
    }

    /// What an operation of the registry needs that nobody asked for.
    fn turn(&mut self, now: MonoTime) -> (&mut Registry, Turn<'_>) {
        self.turn_of(now, Caller::Nobody)
    }

    /// What an operation of the registry needs that is on somebody's behalf.
    fn turn_of(&mut self, now: MonoTime, caller: Caller) -> (&mut Registry, Turn<'_>) {
        let Self { registry, rng, config, .. } = self;
        (registry, Turn { now, caller, rng, rulings: &**config })
    }

    fn uid(&self, connection: ConnectionId) -> Option<u32> {
        self.connections.get(&connection)?.uid
    }

    /// Hands answers to a connection. The outbox has room for every request a session lets through; should it be full
    /// all the same, the connection loses it, and its session ends.
    fn send(&mut self, to: ConnectionId, answers: Vec<ResponseFrame>) {
        let Some(connection) = self.connections.get(&to) else { return };
        if connection.outbox.try_send(answers).is_err() {
            self.counters.answers_lost.one();
            self.connections.remove(&to);
        }
    }
}

/// Most mails applied at one reading of the clock: about 10 us of work, or a millisecond of full batches.
const MAILS_A_TURN: usize = 64;

#[cfg(test)]
mod tests;
