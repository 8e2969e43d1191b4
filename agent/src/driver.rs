//! The driver: the one task that owns the agent's state. It waits for input, applies it, and carries out the effects.
//!
//! All awaiting is in [`run`]; [`Driver::apply`] and [`Driver::wake`] are synchronous and take the time as an argument.
//! All input arrives through one bounded mailbox, so nothing runs concurrently. Answers and events go to each
//! connection's outbox without blocking. A session that does not drain its outbox loses its connection, without
//! affecting the others.
//!
//! Each turn handles expired deadlines, then the mail, and then carries out the results (`effects`, `publish`). A
//! feature's decisions are in `core`. Its file here converts requests and answers, logs, and sends.
//!
//! [`run`] prefers mail to the timer. This cannot starve deadlines, because they are also handled before every mail.

mod acknowledgements;
mod checks;
mod choosers;
mod claims;
mod cluster;
pub mod convert;
mod decisions;
mod disconnect;
mod drills;
mod effects;
mod engine;
mod explain;
mod fallbacks;
mod fleet;
mod history;
mod in_flight;
mod instances;
mod keys;
mod limits;
mod lines;
mod old_peers;
mod overrides;
mod proxies;
mod publish;
mod queries;
mod rate_limits;
mod recording;
mod reductions;
mod rejections;
mod reload;
mod replication;
mod requests;
mod restart;
mod second_attempts;
mod subscriptions;
mod views;
mod waiting;
mod warnings;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{GossipHealth, Permit, Request, RequestFrame, Response, ResponseFrame};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{Notify, mpsc, watch};

use crate::clock::Clock;
use crate::config::Config;
use crate::core::calls::progress::Progress;
use crate::core::calls::wait::WaitClass;
use crate::core::cluster::overrides::{OverrideRegister, Replicator};
use crate::core::drill::{Drill, Drills, WeeklySchedule};
use crate::core::instances::Instances;
use crate::core::name::{HostId, ServiceName};
use crate::core::proxy::Proxies;
use crate::core::registry::{PERMITS_MAX, Registry, Settings};
use crate::core::services::permits::PermitId;
use crate::core::services::{OpenEnds, SERVICES_MAX};
use crate::core::switches::RuleSwitches;
use crate::core::time::MonoTime;
use crate::core::warnings::Warnings;
use crate::counters::Counters;
use crate::datagram::Datagrams;
use crate::history::reductions::Reductions;
use crate::mail::{ConnectionId, HistoryRequest, Mail, PingRequest, Published, RaisedAlert, ToPeers};
use crate::notices::Notices;
use crate::observe::Observer;
use crate::page::Page;
use crate::recorder::Recorder;
use crate::workers::WorkerPools;
use acknowledgements::{Acknowledgements, Change};
use checks::HealthChecks;
use convert::member_list::MemberList;
use engine::Engine;
use fallbacks::FallbackUsage;
use fleet::Gateway;
use in_flight::InFlight;
use in_flight::waiting::WaitingCalls;
use keys::Keys;
use limits::Limits;
use proxies::ProxyStates;
use publish::PUBLISH_EVERY;
use reload::{ReplyTo, Rollout};
use restart::Saving;
use subscriptions::Subscriptions;
use views::{AwaitedPages, Copying};

pub use fleet::GatewayOutlets;

/// The identity of this agent for one run.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// Its id in the cluster.
    pub node: String,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// The seed of all randomness in this run.
    pub seed: [u8; 32],
    /// Higher than that of any earlier run.
    pub incarnation: u64,
    /// The wall-clock start time in milliseconds since 1970. It moves when the wall clock is stepped.
    pub born_ms: u64,
    /// Where peers reach it, if it gossips.
    pub gossip_address: Option<std::net::SocketAddr>,
    /// The user the agent runs as, if any.
    pub uid: Option<u32>,
    /// Users with operator rights, besides root and the agent's own user.
    pub operators: BTreeSet<u32>,
}

impl Identity {
    pub(crate) fn is_operator(&self, uid: u32) -> bool {
        uid == 0 || self.uid == Some(uid) || self.operators.contains(&uid)
    }
}

/// The driver's outputs. None of them ever blocks it.
pub struct Outlets {
    /// What gossip publishes.
    pub published: watch::Sender<Published>,
    /// What gossip pushes.
    pub alerts: mpsc::Sender<RaisedAlert>,
    /// What gossip sends on the query plane.
    pub questions: mpsc::Sender<ToPeers>,
    /// `None` disables health checks.
    pub pings: Option<mpsc::Sender<PingRequest>>,
    pub observer: Option<Observer>,
    /// Shared memory from which clients read decisions.
    pub page: Option<Page>,
    /// The number of the latest event.
    pub happened: watch::Sender<u64>,
    /// The current configuration.
    pub config: watch::Sender<Arc<Config>>,
    /// Wakes the reload task; `None` if there is no configuration to reload.
    pub reload: Option<Arc<Notify>>,
    /// Wakes the task that saves; `None` if no state is kept across restarts.
    pub save: Option<Arc<Notify>>,
    /// Changes the log filter; `None` if the agent does not log.
    pub log: Option<LogFilter>,
}

/// Sets the log filter from `RUST_LOG` syntax, or returns why it is invalid.
pub type LogFilter = Box<dyn Fn(&str) -> Result<(), String> + Send>;

/// The agent's state and everything that happens to it.
pub struct Driver {
    engine: Engine,
    /// The configuration at startup.
    started_with: Arc<Config>,
    connections: BTreeMap<ConnectionId, Connection>,
    subscriptions: Subscriptions,
    instances: Instances,
    reductions: Reductions,
    choosers: choosers::Choosers,
    in_flight: InFlight,
    waiting: WaitingCalls,
    workers: WorkerPools,
    proxies: Proxies,
    peer_proxies: BTreeMap<HostId, ProxyStates>,
    health_checks: HealthChecks,
    datagrams: Option<Arc<dyn Datagrams>>,
    fallback_usage: FallbackUsage,
    claims: claims::Claims,
    limit_exchange: rate_limits::LimitExchange,
    warnings: Warnings,
    overrides: OverrideRegister,
    /// When an override was last refused at the limit.
    overrides_refused_at: Option<MonoTime>,
    replicator: Replicator,
    /// Set if this agent links its pool with others.
    gateway: Option<Gateway>,
    saving: Saving,
    acknowledgements: Acknowledgements,
    /// The gossip keys, if any are configured.
    keys: Option<Keys>,
    recorder: Recorder,
    awaited_pages: AwaitedPages,
    old_peers: old_peers::OldPeers,
    copying: Copying,
    drills: Drills,
    weekly_drills: WeeklySchedule,
    /// Policies chosen by automatic tuning.
    tuned: BTreeMap<ServiceName, &'static str>,
    /// Takes requests for the cluster's history to the views.
    history_requests: Option<mpsc::Sender<HistoryRequest>>,
    /// Reload requests that wait for the next read of the configuration to begin.
    reload_requested: Vec<ReplyTo>,
    /// Reload requests that the read in progress will answer.
    reload_in_progress: Vec<ReplyTo>,
    rollout: Option<Rollout>,
    limits: Limits,
    /// When the driver last ran, and until when a closed connection is put down to its own stall.
    ran_at: MonoTime,
    stalled_until: MonoTime,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, Default)]
struct Asker<'a> {
    /// `None` for a one-off request without a connection.
    connection: Option<ConnectionId>,
    uid: Option<u32>,
    /// The calling service, if a one-off request names it. A connection names it once, with `Introduce`.
    service: Option<&'a str>,
    /// How long the call of this request can wait for its permit.
    class: WaitClass,
    /// Whether its application has lifted the trips for this call.
    is_lifted: bool,
    is_proxy: bool,
    /// The permit of an outer guard, whose slot this call may borrow.
    held: Option<PermitId>,
    progress: Progress,
}

struct Connection {
    uid: Option<u32>,
    /// The calling service, if the client has named it.
    service: Option<Box<str>>,
    /// The services whose calls the client handles.
    served: Vec<Box<str>>,
    /// Whether the client decides calls by the page, or by its copy of the decisions.
    reads_page: bool,
    /// When it last reported a success.
    succeeded_at: Option<MonoTime>,
    /// `None` once an answer was lost. The rest stays until the session ends, so that its calls still have a user.
    outbox: Option<mpsc::Sender<Vec<ResponseFrame>>>,
    /// Set while the client watches events: the id of its request, and how many events it has missed.
    watch: Option<Watcher>,
}

struct Watcher {
    id: u32,
    missed: u64,
}

/// Handles mail and deadlines until the mailbox is closed.
pub async fn run(mut driver: Driver, clock: Clock, mut mailbox: mpsc::Receiver<Mail>) {
    let mut mails = Vec::with_capacity(MAILS_A_TURN);
    loop {
        let wake = clock.instant(driver.next_wake());
        tokio::select! {
            biased;
            received = mailbox.recv_many(&mut mails, MAILS_A_TURN) => {
                if received == 0 {
                    return;
                }
                let now = clock.now();
                driver.engine.follow_wall_clock(now, clock);
                mails.drain(..).for_each(|mail| driver.apply(now, mail));
                driver.engine.counters.requests_ns.add(clock.now().as_nanos().saturating_sub(now.as_nanos()));
            }
            () = tokio::time::sleep_until(wake) => {
                let now = clock.now();
                driver.engine.follow_wall_clock(now, clock);
                driver.wake(now);
            }
        }
    }
}

impl Driver {
    pub fn new(
        config: Arc<Config>,
        identity: Identity,
        gossip: GossipHealth,
        switches: RuleSwitches,
        outlets: Outlets,
    ) -> Self {
        let mut rng = StdRng::from_seed(identity.seed);
        let settings = Settings {
            services_max: SERVICES_MAX,
            permits_max: PERMITS_MAX,
            open_ends: OpenEnds::InTime,
            index_seed: rng.next_u64(),
            cluster: engine::settings(&config, &identity, gossip, switches),
        };
        let mut driver = Self {
            connections: BTreeMap::new(),
            subscriptions: Subscriptions::default(),
            instances: Instances::staggered(instances::stagger(&identity.node)),
            reductions: Reductions::default(),
            choosers: choosers::Choosers::default(),
            in_flight: InFlight::default(),
            waiting: WaitingCalls::default(),
            workers: WorkerPools::default(),
            proxies: Proxies::new(config.proxies.agent_check.value.is_some()),
            peer_proxies: BTreeMap::new(),
            health_checks: HealthChecks::new(&identity.node, engine::seed(&config)),
            datagrams: None,
            fallback_usage: FallbackUsage::default(),
            claims: claims::Claims::default(),
            limit_exchange: rate_limits::LimitExchange::default(),
            warnings: Warnings::default(),
            overrides: OverrideRegister::default(),
            overrides_refused_at: None,
            replicator: Replicator::default(),
            gateway: None,
            saving: Saving::default(),
            acknowledgements: Acknowledgements::default(),
            keys: None,
            recorder: Recorder::new(identity.incarnation, identity.born_ms),
            awaited_pages: AwaitedPages::default(),
            old_peers: old_peers::OldPeers::default(),
            copying: Copying::default(),
            drills: Drills::default(),
            weekly_drills: WeeklySchedule::default(),
            tuned: BTreeMap::new(),
            history_requests: None,
            reload_requested: Vec::new(),
            reload_in_progress: Vec::new(),
            rollout: None,
            limits: Limits::default(),
            ran_at: MonoTime::START,
            stalled_until: MonoTime::START,
            started_with: Arc::clone(&config),
            engine: Engine {
                registry: Registry::new(settings),
                members: MemberList::new(gossip, identity.incarnation),
                counters: Arc::default(),
                notices: Arc::default(),
                published_at: MonoTime::START,
                publish_at: MonoTime::START + PUBLISH_EVERY,
                config,
                identity,
                rng,
                outlets,
            },
        };
        driver.health_checks.plan(&mut driver.engine, MonoTime::START);
        driver.write_caps();
        driver
    }

    /// Uses the counters shared with the edges. `datagrams` supplies the overflow count of the gossip socket.
    pub fn with_counters(mut self, counters: Arc<Counters>, datagrams: Option<Arc<dyn Datagrams>>) -> Self {
        (self.engine.counters, self.datagrams) = (counters, datagrams);
        self
    }

    /// Uses the notices shared with the edges.
    pub fn with_notices(mut self, notices: Arc<Notices>) -> Self {
        self.engine.notices = notices;
        self.update_config_notice(MonoTime::START, self.engine.config.is_salvaged());
        self
    }

    pub fn with_history_requests(mut self, requests: mpsc::Sender<HistoryRequest>) -> Self {
        self.history_requests = Some(requests);
        self
    }

    /// Handles expired deadlines, then one mail.
    pub fn apply(&mut self, now: MonoTime, mail: Mail) {
        self.advance(now);
        // Keep events in order: the effects of deadlines come before those of the mail.
        self.flush_effects(now);
        match mail {
            Mail::Connected { connection, uid, outbox } => {
                let outbox = Some(outbox);
                self.connections.insert(
                    connection,
                    Connection {
                        uid,
                        service: None,
                        served: Vec::new(),
                        reads_page: false,
                        succeeded_at: None,
                        outbox,
                        watch: None,
                    },
                );
            }
            Mail::Asked { connection, frames } => {
                self.engine.counters.requests.add(frames.len() as u64);
                let asker = self.asker(connection);
                let answers: Vec<_> = frames.into_iter().filter_map(|frame| self.answer(now, asker, frame)).collect();
                self.send(connection, answers);
            }
            Mail::Question { uid, service, request, answer } => {
                self.engine.counters.requests.one();
                let asker = Asker { uid, service: service.as_ref().map(ServiceName::top), ..Asker::default() };
                match request {
                    Request::Reload => self.reload(asker, ReplyTo::Question(answer)),
                    request @ (Request::Operate { .. } | Request::Order { .. } | Request::ChangeKeys { .. }) => {
                        if let Some(change) = Change::decode(request) {
                            self.answer_command(now, uid, change, answer);
                        }
                    }
                    request => {
                        let answered = self.answer(now, asker, RequestFrame { id: 0, request });
                        let unsent = answered.and_then(|answered| answer.send(answered.response).err());
                        // The requester has gone, so the call will not be made.
                        if let Some(Response::Granted(Permit { id: Some(permit), .. })) = unsent {
                            self.answer(now, asker, RequestFrame { id: 0, request: Request::Cancel { permit } });
                        }
                    }
                }
            }
            Mail::Override { uid, request, answer } => {
                self.engine.counters.requests.one();
                self.answer_command(now, uid, Change::Override(request), answer);
            }
            Mail::Policy { service, answer } => {
                drop(answer.send(convert::answers::name(&service).map(|name| self.engine.config.show_service(&name))));
            }
            Mail::Workers { service, answer } => drop(answer.send(self.queries().workers(now, service.as_deref()))),
            Mail::RateLimits { service, answer } => {
                drop(answer.send(self.queries().rate_limits(now, service.as_deref())));
            }
            Mail::Instances { service, answer } => drop(answer.send(self.queries().called_instances(now, &service))),
            Mail::Rejections { service, answer } => drop(answer.send(self.rejections_of(now, &service))),
            Mail::Explain { uid, service, answer } => drop(answer.send(self.explanation(now, uid, &service))),
            Mail::Config { answer } => drop(answer.send(Arc::clone(&self.engine.config))),
            Mail::Lines { connection, exchange } => self.serve_lines(now, connection, exchange),
            Mail::Waiting { connection, message } => self.serve_waiting(now, connection, message),
            Mail::Choosing { connection, weights } => drop(self.choosers.connections.insert(connection, weights)),
            Mail::Worker { connection, note } => self.workers.shared.note(connection, note),
            Mail::Pool { connection, report, answer } => drop(answer.send(self.take_pool(now, connection, report))),
            Mail::Reading => self.reload_in_progress.append(&mut self.reload_requested),
            Mail::Configure(read) => self.configure(now, read),
            Mail::Tune { service, policy } => self.tune(now, service, policy),
            Mail::Gone { connection, by_shutdown } => self.disconnect(now, connection, by_shutdown),
            Mail::Measure { after, answer } => drop(answer.send(self.queries().measures(now, after.as_ref()))),
            Mail::Save { part, answer } => drop(answer.send(self.saved(now, &part))),
            Mail::Saved { revision, result } => self.finish_save(now, revision, result),
            Mail::Pinged { service, ended } => self.health_checks.pinged(&mut self.engine, now, &service, &ended),
            Mail::Proxy(proxy, mail) => self.serve_proxy(now, proxy, mail),
            Mail::View(mail) => self.serve_view(now, mail),
            Mail::Gossip(news) => self.receive(now, news),
            Mail::Fleet(news) => self.receive_from_fleet(now, news),
        }
        self.carry_out(now);
    }

    /// Handles expired deadlines and tells watchers how many events they missed.
    pub fn wake(&mut self, now: MonoTime) {
        self.advance(now);
        self.carry_out(now);
        self.notify_watchers(&[]);
    }

    /// When [`Self::wake`] must be called, unless mail arrives first.
    pub fn next_wake(&self) -> MonoTime {
        let beat = self.engine.outlets.page.as_ref().map(Page::next_beat);
        let rollout = self.rollout.as_ref().map(Rollout::deadline);
        [
            self.engine.registry.deadline(),
            self.health_checks.checks.deadline(),
            self.drills.current().and_then(Drill::deadline),
            self.proxies.deadline(),
            self.instances.deadline(),
            beat,
            rollout,
            self.acknowledgements.deadline(),
            self.gateway.as_ref().and_then(Gateway::deadline),
        ]
        .into_iter()
        .flatten()
        .fold(self.engine.publish_at, MonoTime::min)
    }

    fn advance(&mut self, now: MonoTime) {
        if now.since(std::mem::replace(&mut self.ran_at, now)) > STALL {
            self.stalled_until = now + STALL;
        }
        self.recorder.advance(now, self.engine.services());
        let (registry, mut context) = self.engine.context(now);
        registry.advance(&mut context);
        self.advance_drill(now);
    }

    fn carry_out(&mut self, now: MonoTime) {
        self.continue_rollout(now);
        self.settle_proxied(now);
        self.review_instances(now);
        self.health_checks.ping_due(&mut self.engine, now);
        self.flush_effects(now);
        if let Some(page) = &mut self.engine.outlets.page {
            page.beat(now);
        }
        if now >= self.engine.publish_at {
            self.publish(now);
        }
        self.summarize_if_due(now);
        self.acknowledge(now);
    }

    fn asker(&self, connection: ConnectionId) -> Asker<'static> {
        Asker { connection: Some(connection), uid: self.uid(connection), ..Asker::default() }
    }

    fn uid(&self, connection: ConnectionId) -> Option<u32> {
        self.connections.get(&connection)?.uid
    }

    /// Queues answers for a connection. The outbox has room for every request that a session lets through. If it is
    /// full anyway, it is dropped, which ends the session.
    fn send(&mut self, to: ConnectionId, answers: Vec<ResponseFrame>) {
        let Some(connection) = self.connections.get_mut(&to) else { return };
        if connection.outbox.take_if(|outbox| outbox.try_send(answers).is_err()).is_some() {
            self.engine.counters.answers_lost.one();
        }
    }
}

/// An idle driver runs every [`PUBLISH_EVERY`], so a longer gap is a stall. It catches up within the same time.
const STALL: Duration = Duration::from_millis(1_250);

/// Most mails applied at one reading of the clock: about 10 us of work, or a millisecond of full batches.
const MAILS_A_TURN: usize = 64;

#[cfg(test)]
mod tests;
