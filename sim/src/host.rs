//! One host: an agent, started through the agent's own `daemon::run`, and the applications beside it.
//!
//! Only the daemon's arguments are built here: a configuration validated like a user's, a fabric socket, an in-memory
//! listener, an identity and an observer. The applications use the real client library.
//!
//! An agent restarts after a host crash, or gracefully while its applications keep running. Each restart gets a new
//! seed and an incarnation above any that gossip has used. Shortly afterwards it receives replays of the previous
//! incarnation's datagrams. Agent, client and applications share one future, so the simulation notices if any of them
//! ends or panics.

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
use breaker_agent::core::guards::Guards;
use breaker_agent::daemon::{self, GossipSeam, Seams};
use breaker_agent::driver::Identity;
use breaker_agent::gossip::{GivenPeer, Membership};
use breaker_agent::http::Doors;
use breaker_agent::observe::Observer;
use breaker_agent::seal::keyring::{Keyring, Ring};
use breaker_client::wire::WithPeers;
use breaker_client::{Client, Connector, Options, Reach};
use futures_util::FutureExt;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::fabric::{Clock, Ended, Port};
use crate::listener::{self, Dialer};
use crate::news::News;
use crate::outcome::Remembered;
use crate::world::{HostChange, IncarnationFacts, Spent, World};

/// A host, across all restarts of its agent.
pub struct Host {
    number: usize,
    port: Arc<Port>,
    setup: Setup,
    around: HostContext,
    state: Mutex<HostState>,
    /// The highest incarnation gossip took.
    highest: Arc<AtomicU64>,
    /// Signals the agent to restart.
    stop: Notify,
    /// Requests a read of the agent's counters.
    ask: Notify,
}

/// A host's parameters.
#[derive(Clone)]
pub struct Setup {
    /// The host's agent; `None` in modes without agents.
    pub agent: Option<AgentSetup>,
    /// The host's random seed.
    pub chance: u64,
    /// How long after the simulation the host starts: hosts of a cluster do not start in one moment.
    pub starts_after: Duration,
}

/// What an agent needs to know of its cluster.
#[derive(Clone)]
pub struct AgentSetup {
    pub config: Arc<Config>,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// The key gossip is sealed with.
    pub keyring: Keyring,
    /// The static peer list, including this host; `None` for discovery by gossip.
    pub given: Option<Arc<[GivenPeer]>>,
    /// Which protections are on.
    pub guards: Guards,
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
    past: Vec<PastIncarnation>,
    /// The service that the agent is to be asked about.
    asked_about: Option<String>,
    remembered: Option<Remembered>,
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
pub struct PastIncarnation {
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
            past: Vec::new(),
            asked_about: None,
            remembered: None,
        };
        Self {
            number,
            port,
            setup,
            around,
            state: Mutex::new(state),
            highest: Arc::new(AtomicU64::new(0)),
            stop: Notify::new(),
            ask: Notify::new(),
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
        if self.begin_machine_life() == 1 {
            sleep(self.setup.starts_after).await;
        }
        // Discard signals meant for the previous incarnation.
        let _ = (self.stop.notified().now_or_never(), self.ask.notified().now_or_never());
        let ended = match &self.setup.agent {
            None => {
                self.around.world.host_changed(self.number, self.around.clock.now(), HostChange::Started);
                self.applications(None).await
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
        state.past.push(PastIncarnation { facts, counters: life.counters });
    }

    /// Returns all finished incarnations, in order.
    pub fn past_incarnations(&self) -> Vec<PastIncarnation> {
        self.lock().past.clone()
    }

    /// Agents, one after the other, and the applications that ask them.
    async fn guarded(self: &Arc<Self>, agent: &AgentSetup) -> Ended {
        let seed = self.lock().rng.random();
        let (client, link) = Client::unspawned(self.connector(), &Options { seed, ..Options::default() });
        // The agent first: it must be there before it is asked.
        tokio::select! {
            biased;
            ended = self.agents(agent) => ended,
            ended = self.applications(Some(client.clone())) => ended,
            ended = self.count(&client) => ended,
            () = link => Err("the client's task has ended".into()),
        }
    }

    /// The applications. Those that are done leave the agent running.
    async fn applications(&self, client: Option<Client>) -> Ended {
        let (calls, seed) = (self.port.bind_calls()?, self.lock().rng.random());
        let services = Arc::clone(&self.around.services);
        self.around.world.callers(self.number, client, calls, services, seed).await?;
        pending().await
    }

    /// Runs the agent, restarting it whenever it stops.
    async fn agents(&self, agent: &AgentSetup) -> Ended {
        loop {
            self.live(agent).await?;
            self.end_incarnation();
            self.around.world.host_changed(self.number, self.around.clock.now(), HostChange::Crashed);
            sleep(RESTART_TAKES).await;
        }
    }

    /// Runs one incarnation, until it fails or is told to stop.
    async fn live(&self, agent: &AgentSetup) -> Ended {
        let (listener, dialer) = listener::in_memory();
        let identity = self.begin_life(agent, dialer);
        let gossip = agent.config.gossip.on.value.then(|| self.gossip(agent)).transpose()?;
        let observer = Some(self.observer(identity.incarnation));
        self.around.world.host_changed(self.number, self.around.clock.now(), HostChange::Started);
        let (clock, guards) = (clock::Clock::start(), agent.guards);
        let seams = Seams {
            listener,
            gossip,
            identity,
            clock,
            guards,
            observer,
            page: None,
            http: Doors::default(),
            proxies: breaker_agent::proxies::Doors::default(),
            pinger: Some(self.pinger()),
            reload: None,
            log: None,
            memory: None,
            watchdog: None,
        };
        let replays = async {
            sleep(REPLAY_AFTER).await;
            self.port.replay();
            pending::<Ended>().await
        };
        tokio::select! {
            biased;
            stopped = daemon::run(Arc::clone(&agent.config), seams, self.stop.notified()) => Ok(stopped?),
            never = replays => never,
        }
    }

    /// Reads the agent's counters on each request.
    async fn count(&self, client: &Client) -> Ended {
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
            let asked_about = self.lock().asked_about.take();
            if let Some(service) = asked_about {
                let name = Some(service.as_str());
                let past = client.past(name, Reach::Host).await;
                let incidents = client.incidents(name, Reach::Host).await;
                let known = past.ok().zip(incidents.ok());
                self.lock().remembered = known.map(|(past, incidents)| Remembered { service, past, incidents });
            }
        }
    }

    fn gossip(&self, agent: &AgentSetup) -> io::Result<GossipSeam> {
        let highest = Arc::clone(&self.highest);
        Ok(GossipSeam {
            datagrams: Arc::new(self.port.bind_gossip()?),
            advertise: self.port.gossip_address(),
            keys: Some(Ring::of(&agent.keyring)),
            on_incarnation: Arc::new(move |raised| {
                highest.fetch_max(raised, Ordering::Relaxed);
            }),
            membership: agent.membership(self.port.name()),
        })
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
            Box::pin(async move { ended })
        })
    }

    /// Reaches whatever agent runs at the time.
    fn connector(self: &Arc<Self>) -> Connector {
        let host = Arc::downgrade(self);
        Connector::new(move || {
            let door = host.upgrade().and_then(|host| host.lock().door.clone());
            let opening = door.map(|door| door.dial(Some(APPLICATION_USER)));
            async move { opening.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into())) }
        })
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
            node: self.port.name().to_owned(),
            zone: agent.zone.clone(),
            seed,
            incarnation,
            born_ms: 0,
            gossip_address: agent.config.gossip.on.value.then(|| self.port.gossip_address()),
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
    /// How peers of this agent become known.
    fn membership(&self, node: &str) -> Membership {
        let others = |all: &Arc<[GivenPeer]>| all.iter().filter(|peer| peer.node != node).cloned().collect();
        self.given.as_ref().map_or(Membership::Gossiped, |all| Membership::Given(others(all)))
    }
}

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
