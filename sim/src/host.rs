//! One host: an agent, started through the agent's own `daemon::run`, and the applications beside it.
//!
//! Only the daemon's arguments are built here: a configuration validated like a user's, a fabric socket, an in-memory
//! listener, an identity and an observer. The applications use the real client library.
//!
//! An agent restarts after a host crash, or gracefully while its applications keep running. Each restart gets a new
//! seed and an incarnation above any that gossip has used. Shortly afterwards it receives replays of the previous
//! incarnation's datagrams. Agent, client and applications share one future, so the simulation notices if any of them
//! ends or panics.

mod operator;
mod poll;
mod viewer;

pub use operator::Task;
pub use viewer::ViewKind;

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use breaker_agent::checks::Pinger;
use breaker_agent::clock;
use breaker_agent::config::Config;
use breaker_agent::connection_limits::ConnectionLimits;
use breaker_agent::core::switches::RuleSwitches;
use breaker_agent::daemon::{self, GossipSeam, Persistence, Reload, Runner, Seams};
use breaker_agent::driver::Identity;
use breaker_agent::gossip::{GivenPeer, Membership};
use breaker_agent::http::Doors;
use breaker_agent::mail::PingError;
use breaker_agent::observe::Observer;
use breaker_agent::seal::keyring::{Keyring, Ring};
use breaker_agent::storage::MemoryDisk;
use breaker_agent::storage::peers::SavedPeers;
use breaker_client::views::HistoryQuery;
use breaker_client::wire::WithPeers;
use breaker_client::{Client, Connector, Options};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use crate::fabric::{Clock, Ended, Port, node_name};
use crate::listener::{self, Dialer};
use crate::news::News;
use crate::outcome::Remembered;
use crate::world::{Batches, Clients, HostChange, IncarnationFacts, Spent, World};

/// A host, across all restarts of its agent.
pub struct Host {
    number: usize,
    port: Arc<Port>,
    setup: Setup,
    around: HostContext,
    state: Mutex<HostState>,
    /// The highest incarnation gossip took.
    highest: Arc<AtomicU64>,
    /// The peers on the host's disk, if it has one.
    saved_peers: Option<watch::Sender<SavedPeers>>,
    /// Signals the agent to restart.
    stop: Notify,
    /// Requests a read of the agent's counters.
    ask: Notify,
    /// Signals that an operator has a task here.
    operate: Notify,
    /// Requests a view.
    view: Notify,
}

/// A host's parameters.
#[derive(Clone)]
pub struct Setup {
    /// The host's agent; `None` in modes without agents.
    pub agent: Option<AgentSetup>,
    /// The host's random seed.
    pub chance: u64,
    /// The seed of its requests, if they must not depend on what its agent draws.
    pub arrivals: Option<u64>,
    /// How long after the simulation the host starts: hosts of a cluster do not start in one moment.
    pub starts_after: Duration,
    /// When the host joins the cluster, if it is not there from the beginning.
    pub joins_at: Option<Duration>,
    /// Where its agents save their state, if they do.
    pub disk: Option<MemoryDisk>,
}

/// What an agent needs to know of its cluster.
#[derive(Clone)]
pub struct AgentSetup {
    /// The versions of its configuration file, each with the time at which it is written. The first is there from the start.
    pub configs: Arc<[(Duration, Arc<Config>)]>,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// The keyring that a new host is provisioned with. Operators update it when they rotate the keys.
    pub keyring: Arc<Mutex<Keyring>>,
    /// The gateways' keyring, in a fleet.
    pub fleet_keyring: Option<Keyring>,
    /// The static peer list, including this host; `None` for discovery by gossip.
    pub given: Option<Arc<[GivenPeer]>>,
    /// Which protections are on.
    pub switches: RuleSwitches,
    /// How far the wall clock is ahead, in milliseconds.
    pub clock_ahead_ms: i64,
    /// Whether the agent's status is read with its counters.
    pub is_polled: bool,
    /// Whether its applications report in batches.
    pub has_batches: bool,
}

/// What all hosts share.
#[derive(Clone)]
pub struct HostContext {
    pub clock: Clock,
    /// The callers and the checks.
    pub world: World,
    /// Measures how fast the first trip spreads.
    pub news: News,
    /// Where services are.
    pub services: Arc<BTreeMap<String, SocketAddr>>,
}

struct HostState {
    rng: StdRng,
    machine_lives: u64,
    life: Option<AgentRun>,
    /// Where clients find the present agent.
    door: Option<Dialer>,
    ended: Vec<EndedIncarnation>,
    /// The service that the agent is to be asked about.
    asked_about: Option<String>,
    remembered: Option<Remembered>,
    /// The keyring file, written when the first agent starts.
    keyring: Option<Keyring>,
    /// Operators' tasks that have not begun.
    tasks: Vec<Task>,
    pending_view: Option<ViewKind>,
    has_started: bool,
    /// Whether the agent stays down when it stops.
    is_leaving: bool,
}

/// The agent's current incarnation.
struct AgentRun {
    incarnation: u64,
    began: Duration,
    counters: BTreeMap<String, u64>,
    spent: Vec<Spent>,
}

/// A finished incarnation and its counters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedIncarnation {
    /// Its network statistics.
    pub facts: IncarnationFacts,
    /// What the agent counted, by name.
    pub counters: BTreeMap<String, u64>,
}

impl Host {
    /// A host that has not started.
    pub fn new(number: usize, port: Arc<Port>, setup: Setup, around: HostContext) -> Self {
        let rng = StdRng::seed_from_u64(setup.chance);
        let state = HostState {
            rng,
            machine_lives: 0,
            life: None,
            door: None,
            ended: Vec::new(),
            asked_about: None,
            remembered: None,
            keyring: None,
            tasks: Vec::new(),
            pending_view: None,
            has_started: false,
            is_leaving: false,
        };
        Self {
            number,
            port,
            saved_peers: setup.disk.is_some().then(watch::Sender::default),
            setup,
            around,
            state: Mutex::new(state),
            highest: Arc::new(AtomicU64::new(0)),
            stop: Notify::new(),
            ask: Notify::new(),
            operate: Notify::new(),
            view: Notify::new(),
        }
    }

    /// Where it is on the network.
    pub fn port(&self) -> &Port {
        &self.port
    }

    /// Runs agent and applications until one of them fails: the software of a host.
    ///
    /// # Errors
    /// The error of whichever failed.
    pub async fn run(self: Arc<Self>) -> Ended {
        let is_first = self.begin_machine_life() == 1;
        match self.setup.joins_at {
            Some(at) => sleep(at.saturating_sub(self.around.clock.now())).await,
            None if is_first => sleep(self.setup.starts_after).await,
            None => {}
        }
        if self.lock().is_leaving {
            return pending().await;
        }
        self.lock().has_started = true;
        self.lock().tasks.clear();
        self.lock().pending_view = None;
        // Discard signals meant for the previous incarnation.
        let _ = (self.stop.notified().now_or_never(), self.ask.notified().now_or_never());
        let ended = match &self.setup.agent {
            None => {
                self.around.world.host_changed(self.number, self.around.clock.now(), HostChange::Started);
                self.applications(Clients::default()).await
            }
            Some(agent) => self.guarded(agent).await,
        };
        ended.map_err(|error| format!("{}: {error}", self.port.name()).into())
    }

    /// Requests the agent's counters, which arrive within the next step.
    pub fn ask_counters(&self) {
        self.ask.notify_one();
    }

    /// Also requests a service's history with the next counters.
    pub fn ask_what_it_remembers(&self, service: &str) {
        self.lock().asked_about = Some(service.to_owned());
    }

    /// Returns the history that the agent sent.
    pub fn remembered(&self) -> Option<Remembered> {
        self.lock().remembered.clone()
    }

    /// Restarts the agent while the applications keep running.
    pub fn restart_agent(&self) {
        self.stop.notify_one();
    }

    /// Stops the agent for good.
    pub fn stop_agent(&self) {
        self.lock().is_leaving = true;
        self.stop.notify_one();
    }

    /// Has an operator carry out a task here. It is lost if the host is down.
    pub fn operate(&self, task: Task) {
        self.lock().tasks.push(task);
        self.operate.notify_one();
    }

    /// Whether the host has ever run.
    pub fn has_started(&self) -> bool {
        self.lock().has_started
    }

    /// Whether an agent runs.
    pub fn is_alive(&self) -> bool {
        self.lock().life.is_some()
    }

    /// Ends the current incarnation, on a crash or at the end of the run.
    pub fn end_incarnation(&self) {
        let mut state = self.lock();
        state.door = None;
        let Some(life) = state.life.take() else { return };
        let facts = IncarnationFacts {
            host: self.number,
            incarnation: life.incarnation,
            delivered_distinct: self.port.delivered_distinct(),
            accepted: counted(&life.counters, "seal_accepted"),
            spent: life.spent,
        };
        state.ended.push(EndedIncarnation { facts, counters: life.counters });
    }

    /// Returns all finished incarnations, in order.
    pub fn ended_incarnations(&self) -> Vec<EndedIncarnation> {
        self.lock().ended.clone()
    }

    /// Agents, one after the other, and the applications that ask them.
    async fn guarded(self: &Arc<Self>, agent: &AgentSetup) -> Ended {
        let seed = self.lock().rng.random();
        let (client, link) =
            Client::unspawned(self.connector(APPLICATION_USER), &Options { seed, ..Options::default() });
        // The applications keep their own reserves, so the client's large size only tells the agent not to assume one.
        let declared = self.around.world.declared_pools(self.number);
        let client = if declared.is_empty() || declared.contains(&false) {
            client.with_unknown_workers()
        } else {
            client.with_workers(u32::MAX)
        };
        let process = |number: usize| {
            let options = Options { seed: seed ^ (number as u64 + 1), ..Options::default() };
            let (client, link) = Client::unspawned(self.connector(APPLICATION_USER), &options);
            ((number, client.with_unknown_workers()), link)
        };
        let (of_processes, mut links): (_, FuturesUnordered<_>) =
            self.around.world.processes(self.number).into_iter().map(process).unzip();
        // The agent first: it must be there before it is asked.
        tokio::select! {
            biased;
            ended = self.agents(agent) => ended,
            ended = self.applications(Clients { shared: Some(client.clone()), of_processes }) => ended,
            ended = self.count(agent, &client) => ended,
            ended = self.operators(agent) => ended,
            ended = self.viewer(&client) => ended,
            () = link => Err("the client's task has ended".into()),
            Some(()) = links.next() => Err("the task of a process's client has ended".into()),
        }
    }

    /// The applications. Those that are done leave the agent running.
    async fn applications(&self, clients: Clients) -> Ended {
        let (calls, seed) = (self.port.bind_calls()?, self.lock().rng.random());
        let (services, seed) = (Arc::clone(&self.around.services), self.setup.arrivals.unwrap_or(seed));
        let batches = self
            .setup
            .agent
            .as_ref()
            .filter(|agent| agent.has_batches || self.around.world.declared_pools(self.number).contains(&true))
            .map(|agent| Arc::new(Batches::new(agent.has_batches)));
        let reports = async {
            match &batches {
                Some(batches) => batches.run(|| self.dial(APPLICATION_USER)).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = reports => {}
            ended = self.around.world.callers(self.number, clients, batches.clone(), calls, services, seed) => ended?,
        }
        pending().await
    }

    /// Runs the agent, restarting it whenever it stops.
    async fn agents(&self, agent: &AgentSetup) -> Ended {
        loop {
            self.live(agent).await?;
            self.end_incarnation();
            self.around.world.host_changed(self.number, self.around.clock.now(), HostChange::Crashed);
            sleep(RESTART_TAKES).await;
            if self.lock().is_leaving {
                return pending().await;
            }
        }
    }

    /// Runs one incarnation, until it fails or is told to stop.
    async fn live(&self, agent: &AgentSetup) -> Ended {
        let (listener, dialer) = listener::in_memory();
        let identity = self.begin_life(agent, dialer);
        let config = agent.config(self.around.clock.now());
        let gossip = config.gossip.on.value.then(|| self.gossip(agent)).transpose()?;
        let observer = Some(self.observer(identity.incarnation));
        self.around.world.host_changed(self.number, self.around.clock.now(), HostChange::Started);
        let (clock, switches) = (clock::Clock::start(), agent.switches);
        let memory =
            self.setup.disk.as_ref().map(|disk| Persistence::in_memory(disk, &identity.node, identity.born_ms));
        let seams = Seams {
            connection_limits: ConnectionLimits::FULL,
            listener,
            gossip,
            fleet: config.fleet.as_ref().map(|_| self.fleet(agent)).transpose()?,
            identity,
            clock,
            switches,
            observer,
            page: None,
            http: Doors::default(),
            proxies: breaker_agent::proxies::Doors::default(),
            pinger: Some(self.pinger()),
            reload: Some(agent.reload(&self.around.clock)),
            log: None,
            memory,
            watchdog: None,
            runner: Runner::Inline,
        };
        let replays = async {
            sleep(REPLAY_AFTER).await;
            self.port.replay();
            pending::<Ended>().await
        };
        tokio::select! {
            biased;
            stopped = daemon::run(config, seams, self.stop.notified()) => Ok(stopped?),
            never = replays => never,
        }
    }

    /// Reads the agent's counters on each request.
    async fn count(&self, agent: &AgentSetup, client: &Client) -> Ended {
        loop {
            self.ask.notified().await;
            // If the agent is down, keep its last counters.
            let Ok(page) = client.status_of(ANY_SERVICE, WithPeers::No).await else { continue };
            let counters = page.agent.counters.into_iter().map(|counter| (counter.name, counter.count));
            let unguarded = ("client_unguarded".to_owned(), client.counters().unguarded);
            let now = self.around.clock.now();
            if let Some(life) = &mut self.lock().life {
                life.take(now, counters.chain([unguarded]).collect());
            }
            if agent.is_polled
                && let Ok(status) = poll::status(client).await
            {
                self.around.world.polled(self.number, &status);
            }
            let asked_about = self.lock().asked_about.take();
            if let Some(service) = asked_about {
                let history = client.history_view(&HistoryQuery::new(Some(&service), false)).await.ok();
                self.lock().remembered = history.map(|history| Remembered { service, history });
            }
        }
    }

    fn gossip(&self, agent: &AgentSetup) -> io::Result<GossipSeam> {
        let keyring = self.lock().keyring.get_or_insert_with(|| agent.provisioned().clone()).clone();
        let keys = self.setup.disk.as_ref().map_or_else(|| Ring::of(&keyring), |disk| disk.keys(&keyring));
        Ok(GossipSeam {
            datagrams: Arc::new(self.port.bind_gossip()?),
            advertise: self.port.gossip_address(),
            keys: Some(keys),
            on_incarnation: self.incarnation_keeper(),
            saved_peers: self.saved_peers.clone().unwrap_or_default(),
            membership: agent.membership(&node_name(self.number)),
        })
    }

    fn fleet(&self, agent: &AgentSetup) -> io::Result<GossipSeam> {
        Ok(GossipSeam {
            datagrams: self.port.bind_fleet()?,
            advertise: self.port.fleet_address(),
            keys: agent.fleet_keyring.as_ref().map(Ring::of),
            on_incarnation: self.incarnation_keeper(),
            saved_peers: watch::Sender::default(),
            membership: Membership::Gossiped,
        })
    }

    fn incarnation_keeper(&self) -> Arc<dyn Fn(u64) + Send + Sync> {
        let highest = Arc::clone(&self.highest);
        Arc::new(move |raised| _ = highest.fetch_max(raised, Ordering::Relaxed))
    }

    fn observer(&self, incarnation: u64) -> Observer {
        let (number, around) = (self.number, self.around.clone());
        Box::new(move |_, seen| {
            let at = around.clock.now();
            around.news.observe(number, at, seen);
            around.world.observe(number, incarnation, at, seen);
        })
    }

    /// Pings simulated services.
    fn pinger(&self) -> Pinger {
        let (number, around) = (self.number, self.around.clone());
        Arc::new(move |order| {
            let ended = around.world.ping(number, around.clock.now(), &order.service);
            Box::pin(async move { ended.map_err(PingError::Failed) })
        })
    }

    /// Reaches whatever agent runs at the time.
    fn connector(self: &Arc<Self>, user: u32) -> Connector {
        let host = Arc::downgrade(self);
        Connector::new(move || {
            let dialed = host.upgrade().map(|host| host.dial(user));
            async move { dialed.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into())) }
        })
    }

    fn dial(&self, user: u32) -> io::Result<tokio::io::DuplexStream> {
        self.lock().door.as_ref().ok_or(io::ErrorKind::NotFound)?.dial(Some(user))
    }

    fn begin_machine_life(&self) -> u64 {
        let mut state = self.lock();
        state.machine_lives += 1;
        state.machine_lives
    }

    fn begin_life(&self, agent: &AgentSetup, door: Dialer) -> Identity {
        let incarnation = self.highest.fetch_add(1, Ordering::Relaxed) + 1;
        let mut state = self.lock();
        state.door = Some(door);
        let began = self.around.clock.now();
        state.life = Some(AgentRun { incarnation, began, counters: BTreeMap::new(), spent: Vec::new() });
        let mut seed = [0; 32];
        state.rng.fill_bytes(&mut seed);
        Identity {
            node: node_name(self.number),
            zone: agent.zone.clone(),
            seed,
            incarnation,
            born_ms: agent.wall_clock_ms(began),
            gossip_address: agent.config(began).gossip.on.value.then(|| self.port.gossip_address()),
            uid: None,
            operators: BTreeSet::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, HostState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AgentRun {
    /// Records the agent's current counters.
    fn take(&mut self, now: Duration, counters: BTreeMap<String, u64>) {
        self.spent.push(Spent {
            by: now.saturating_sub(self.began),
            alerts: counted(&counters, "gossip_alert_datagrams_sent"),
            values: counted(&counters, "gossip_writes"),
        });
        self.counters = counters;
    }
}

fn counted(counters: &BTreeMap<String, u64>, name: &str) -> u64 {
    counters.get(name).copied().unwrap_or_default()
}

impl AgentSetup {
    /// What the host's wall clock shows at this simulated time, in milliseconds since 1970.
    fn wall_clock_ms(&self, at: Duration) -> u64 {
        (EPOCH_MS + u64::try_from(at.as_millis()).unwrap_or_default()).saturating_add_signed(self.clock_ahead_ms)
    }

    fn provisioned(&self) -> MutexGuard<'_, Keyring> {
        self.keyring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn config(&self, at: Duration) -> Arc<Config> {
        Arc::clone(&self.configs[self.configs.partition_point(|(from, _)| *from <= at) - 1].1)
    }

    fn reload(&self, clock: &Clock) -> Reload {
        let (agent, now) = (self.clone(), clock.reader());
        Reload {
            read: Arc::new(move || Ok(Config::clone(&agent.config(now())))),
            changed_files: Arc::new(|_| Vec::new()),
            wanted: Arc::default(),
            runner: Runner::Inline,
        }
    }

    /// How peers of this agent become known.
    fn membership(&self, node: &str) -> Membership {
        let others = |all: &Arc<[GivenPeer]>| all.iter().filter(|peer| peer.node != node).cloned().collect();
        self.given.as_ref().map_or(Membership::Gossiped, |all| Membership::Given(others(all)))
    }
}

/// The wall-clock time at which every run begins: a whole number of weeks since 1970, in 2025.
const EPOCH_MS: u64 = 2_900 * 7 * 24 * 3_600_000;

/// The user applications run as: not root, and not the agent's, which has none.
const APPLICATION_USER: u32 = 1_000;

/// Counters come with the status of a service, so this names one that is never called.
const ANY_SERVICE: &str = "simulator";

/// When a new incarnation gets the replays: it is listening by then, but has not contacted all its peers.
const REPLAY_AFTER: Duration = Duration::from_millis(100);

/// How long after its end an agent is started again in place, as a service manager does it.
const RESTART_TAKES: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests;
