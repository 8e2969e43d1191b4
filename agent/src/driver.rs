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
mod drills;
mod effects;
mod engine;
mod events;
mod evidence;
mod failures;
mod keys;
mod latency;
mod ledger;
mod member_list;
mod orders;
mod past;
mod proxies;
mod publish;
mod queries;
mod reload;
mod requests;
mod restart;
mod under_way;
mod waiting;
pub mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use breaker_client::wire::{GossipHealth, Permit, Reason, Request, RequestFrame, Response, ResponseFrame};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{Notify, mpsc, watch};

use crate::clock::Clock;
use crate::config::Config;
use crate::core::cluster::orders::Orders;
use crate::core::guards::Guards;
use crate::core::name::ServiceName;
use crate::core::registry::{PERMITS_MAX, Registry, Settings};
use crate::core::services::{OpenEnds, SERVICES_MAX};
use crate::core::time::MonoTime;
use crate::core::warnings::Warnings;
use crate::counters::Counters;
use crate::datagram::Datagrams;
use crate::mail::{ConnectionId, Mail, PastKind, PeerQuestion, PingOrder, Published, RaisedAlert};
use crate::observe::Observer;
use crate::page::Page;
use checks::HealthChecks;
use drills::Drills;
use engine::Engine;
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

/// Reads what another part of the agent finds amiss.
pub type NoticeSource = Box<dyn Fn() -> Vec<Reason> + Send>;

/// The agent's state and everything that happens to it.
pub struct Driver {
    engine: Engine,
    /// What held when the agent started.
    started_with: Arc<Config>,
    connections: BTreeMap<ConnectionId, Connection>,
    under_way: UnderWay,
    waiting: WaitingCalls,
    proxies: Proxies,
    health_checks: HealthChecks,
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
                driver.engine.counters.requests_ns.add(clock.now().as_nanos().saturating_sub(now.as_nanos()));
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
            cluster: engine::settings(&config, &identity, gossip, guards),
        };
        let mut driver = Self {
            connections: BTreeMap::new(),
            under_way: UnderWay::default(),
            waiting: WaitingCalls::default(),
            proxies: Proxies::default(),
            health_checks: HealthChecks::new(&identity.node, engine::seed(&config)),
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
            engine: Engine {
                registry: Registry::new(settings),
                members: MemberList::new(gossip, identity.incarnation),
                counters: Arc::default(),
                published_at: MonoTime::START,
                publish_at: MonoTime::START + PUBLISH_EVERY,
                config,
                identity,
                rng,
                outlets,
            },
        };
        driver.health_checks.plan(&mut driver.engine, MonoTime::START);
        driver
    }

    /// Counts into the set that the edges share. The kernel counts what overflows gossip's socket.
    pub fn with_counters(mut self, counters: Arc<Counters>, datagrams: Option<Arc<dyn Datagrams>>) -> Self {
        (self.engine.counters, self.datagrams) = (counters, datagrams);
        self
    }

    /// Adds notices that details show.
    pub fn with_notices(mut self, source: NoticeSource) -> Self {
        self.notice_sources.push(source);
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
                self.engine.counters.requests.add(frames.len() as u64);
                let asker = Asker { connection: Some(connection), uid: self.uid(connection), service: None };
                let answers: Vec<_> = frames.into_iter().filter_map(|frame| self.answer(now, asker, frame)).collect();
                self.send(connection, answers);
            }
            Mail::Question { uid, service, request, answer } => {
                self.engine.counters.requests.one();
                let asker = Asker { connection: None, uid, service: service.as_ref().map(ServiceName::top) };
                match request {
                    Request::Reload => self.reload(asker, ReplyTo::Question(answer)),
                    Request::Past { service, cluster } => {
                        self.past(now, PastKind::Figures, service.as_deref(), cluster, ReplyTo::Question(answer));
                    }
                    Request::Incidents { service, cluster } => {
                        self.past(now, PastKind::Incidents, service.as_deref(), cluster, ReplyTo::Question(answer));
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
            Mail::Measure { after, answer } => drop(answer.send(self.queries().measures(now, after.as_ref()))),
            Mail::Save { after, answer } => drop(answer.send(self.saved(now, after.as_ref()))),
            Mail::Pinged { service, ended } => self.health_checks.pinged(&mut self.engine, now, &service, &ended),
            Mail::Guide { proxy, service, answer } => {
                drop(answer.send(self.proxies.guide(&mut self.engine, now, proxy, &service)))
            }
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
        let beat = self.engine.outlets.page.as_ref().map(Page::next_beat);
        [self.engine.registry.deadline(), self.health_checks.checks.deadline(), self.drills.deadline(), beat]
            .into_iter()
            .flatten()
            .fold(self.engine.publish_at, MonoTime::min)
    }

    fn advance(&mut self, now: MonoTime) {
        let (registry, mut turn) = self.engine.turn(now);
        registry.advance(&mut turn);
        self.drills.advance(&mut self.engine, now);
    }

    fn carry_out(&mut self, now: MonoTime) {
        self.health_checks.ping_due(&mut self.engine, now);
        self.tell(now);
        if let Some(page) = &mut self.engine.outlets.page {
            page.beat(now);
        }
        if now >= self.engine.publish_at {
            self.publish(now);
        }
    }

    fn uid(&self, connection: ConnectionId) -> Option<u32> {
        self.connections.get(&connection)?.uid
    }

    /// Hands answers to a connection. The outbox has room for every request a session lets through; should it be full
    /// all the same, the connection loses it, and its session ends.
    fn send(&mut self, to: ConnectionId, answers: Vec<ResponseFrame>) {
        let Some(connection) = self.connections.get(&to) else { return };
        if connection.outbox.try_send(answers).is_err() {
            self.engine.counters.answers_lost.one();
            self.connections.remove(&to);
        }
    }
}

/// Most mails applied at one reading of the clock: about 10 us of work, or a millisecond of full batches.
const MAILS_A_TURN: usize = 64;

#[cfg(test)]
mod tests;
