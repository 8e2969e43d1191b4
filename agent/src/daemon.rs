//! Wires the agent together: driver, server and gossip run as tasks of one parent.
//!
//! [`run`] is the only wiring. The daemon calls it with a Unix socket and a UDP socket, the simulator with simulated
//! ones. [`Seams`] holds exactly what differs between the two.
//!
//! If the driver or the server dies, the agent stops with an error and its supervisor starts a new one. If gossip dies,
//! it is restarted in place, and breakers keep working meanwhile.

mod gateway;
mod gossip_supervisor;
mod persistence;
mod tuning;
mod upkeep;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::GossipHealth;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::checks::{self, Pinger};
use crate::clock::Clock;
use crate::config::Config;
use crate::connection_limits::ConnectionLimits;
use crate::core::switches::RuleSwitches;
use crate::counters::Counters;
use crate::datagram::Datagrams;
use crate::driver::{self, Driver, Identity, LogFilter, Outlets};
use crate::gossip::Membership;
use crate::mail::{ALERTS_MAX, MAILBOX_MAX, PINGS_MAX, Published, QUESTIONS_MAX};
use crate::notices::Notices;
use crate::observe::Observer;
use crate::page::Page;
pub use crate::runner::Runner;
use crate::seal::keyring::Ring;
use crate::socket::listener::Listener;
use crate::socket::server;
use crate::socket::session::Links;
use crate::storage::peers::SavedPeers;
use crate::views::{HISTORY_REQUESTS_MAX, Views};
use crate::{http, proxies};

use self::gateway::FleetGossip;
use self::gossip_supervisor::GossipSupervisor;
pub use self::persistence::Persistence;
use self::tuning::tune;
pub use self::upkeep::{Reload, Watchdog};
use self::upkeep::{feed_watchdog, reload_config};

/// Everything that differs between a real host and a simulation.
pub struct Seams<L> {
    /// Where clients connect.
    pub listener: L,
    pub connection_limits: ConnectionLimits,
    /// `None` for a standalone agent.
    pub gossip: Option<GossipSeam>,
    /// The gossip between gateways; `None` on other hosts.
    pub fleet: Option<GossipSeam>,
    pub identity: Identity,
    /// Started together with the agent.
    pub clock: Clock,
    /// The switches of the core's internal rules. All are on, except in simulations that prove a rule is needed.
    pub switches: RuleSwitches,
    pub observer: Option<Observer>,
    /// Shared memory with the agent's decisions. Without it, clients ask before each call.
    pub page: Option<Page>,
    /// The HTTP listeners.
    pub http: http::Doors,
    /// The listeners for proxies.
    pub proxies: proxies::Doors,
    /// `None` disables health checks.
    pub pinger: Option<Pinger>,
    /// `None` if there is no configuration to reload.
    pub reload: Option<Reload>,
    /// Changes the log filter; `None` if the agent does not log.
    pub log: Option<LogFilter>,
    /// `None` if no state is kept across restarts.
    pub memory: Option<Persistence>,
    /// The service manager's watchdog, if it has one.
    pub watchdog: Option<Watchdog>,
    /// Where views are merged and encoded.
    pub runner: Runner,
}

/// The socket, keys and callbacks that gossip needs.
pub struct GossipSeam {
    pub datagrams: Arc<dyn Datagrams>,
    /// The address at which peers reach this agent.
    pub advertise: std::net::SocketAddr,
    /// Without keys, gossip is restricted to loopback addresses.
    pub keys: Option<Ring>,
    /// Called whenever gossip raises the incarnation, before the new one is used.
    pub on_incarnation: Arc<dyn Fn(u64) + Send + Sync>,
    /// Holds the peers of the previous run, and receives those to save for the next.
    pub saved_peers: watch::Sender<SavedPeers>,
    pub membership: Membership,
}

/// Why an agent stopped by itself.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// An essential task has died, which is a bug.
    #[error("the {part} task failed: {why}")]
    Died {
        part: &'static str,
        /// The panic message, or a note that the task returned.
        why: String,
    },
}

/// Runs an agent until `shutdown` completes. It then answers pending requests, notifies its peers, and returns within
/// [`STOP_MAX`].
///
/// # Errors
/// [`DaemonError`] if it stopped by itself.
pub async fn run<L: Listener>(
    config: Arc<Config>,
    seams: Seams<L>,
    shutdown: impl Future<Output = ()>,
) -> Result<(), DaemonError> {
    let Seams {
        listener,
        connection_limits: limits,
        gossip,
        fleet,
        identity,
        clock,
        switches,
        observer,
        page,
        http,
        proxies,
        pinger,
        reload,
        log,
        memory,
        watchdog,
        runner,
    } = seams;
    let stop = CancellationToken::new();
    let (mailbox, received) = mpsc::channel(MAILBOX_MAX);
    let (published_to, published) = watch::channel(Published::default());
    let (alerts_to, alerts) = mpsc::channel(ALERTS_MAX);
    let (questions_to, questions) = mpsc::channel(QUESTIONS_MAX);
    let shared = page.as_ref().map(Page::memory);
    let (happened_to, happened) = watch::channel(0);
    let (config_to, shown) = watch::channel(Arc::clone(&config));
    let wanted = reload.as_ref().map(|reload| Arc::clone(&reload.wanted));
    let (pings_to, pings) = mpsc::channel(PINGS_MAX);
    let outlets = Outlets {
        published: published_to,
        pings: pinger.is_some().then_some(pings_to),
        alerts: alerts_to,
        questions: questions_to,
        observer,
        page,
        happened: happened_to,
        reload: wanted,
        save: memory.as_ref().map(|memory| Arc::clone(&memory.saver.wanted)),
        log,
        config: config_to,
    };
    let counters = Arc::new(Counters::default());
    let notices = Arc::new(Notices::default());

    let health = if gossip.is_some() { GossipHealth::Running } else { GossipHealth::Off };
    let state = Driver::new(config.clone(), identity.clone(), health, switches, outlets)
        .with_counters(counters.clone(), gossip.as_ref().map(|seam| seam.datagrams.clone()))
        .with_notices(notices.clone());
    let state = state.with_keys(gossip.as_ref().and_then(|seam| seam.keys.clone()));
    let fleet = config.fleet.as_ref().zip(fleet);
    let (fleet, gateway) = fleet.map(|(settings, seam)| FleetGossip::new(settings, seam, &identity, clock)).unzip();
    let state = state.with_gateway(gateway);
    let (state, saver) = match memory {
        Some(Persistence { loaded, away, saver }) => (state.restored(loaded, away), Some(saver)),
        None => (state, None),
    };
    let (history_requests_to, history_requests) = mpsc::channel(HISTORY_REQUESTS_MAX);
    let mut driver = spawn_owned(driver::run(state.with_history_requests(history_requests_to), clock, received));
    let views = Views::new(&mailbox, runner);
    let _history = spawn_owned(views.clone().serve_history(history_requests));
    let links = Links {
        mailbox: mailbox.clone(),
        counters: counters.clone(),
        old_clients: Arc::default(),
        shutdown: stop.clone(),
        page: shared,
        config: shown.clone(),
        views: views.clone(),
    };
    let mut server = spawn_owned(server::run(listener, limits.clients, links));
    let _tuning = spawn_owned(tune(shown.clone(), mailbox.clone(), views.clone(), stop.clone()));
    let web = http::Links {
        mailbox: mailbox.clone(),
        happened: happened.clone(),
        config: shown.clone(),
        identity: identity.clone(),
        counters: counters.clone(),
        views: views.clone(),
    };
    let mut web = spawn_owned(http::run(http, limits.http, web, stop.clone()));
    let _pinging =
        pinger.map(|pinger| spawn_owned(checks::run(pinger, limits.pings, pings, mailbox.clone(), stop.clone())));
    let mut beside = spawn_owned(proxies::run(
        proxies,
        limits.agent_checks,
        mailbox.clone(),
        happened,
        counters.clone(),
        identity.uid,
        stop.clone(),
    ));
    let _reading = reload.map(|reload| spawn_owned(reload_config(reload, shown, mailbox.clone(), stop.clone())));
    let mut memory = JoinSet::new();
    let drained = CancellationToken::new();
    if let Some(saver) = saver {
        memory.spawn(saver.run(mailbox.clone(), stop.clone(), drained.clone()));
    }
    let _alive = watchdog.map(|watchdog| spawn_owned(feed_watchdog(watchdog, mailbox.clone(), stop.clone())));
    let mut talk = JoinSet::new();
    if let Some(seam) = gossip {
        let gossip = GossipSupervisor {
            settings: config.gossip.clone(),
            seam,
            identity,
            counters,
            notices,
            published,
            alerts: Arc::new(Mutex::new(alerts)),
            questions: Arc::new(Mutex::new(questions)),
            clock,
            mailbox: mailbox.clone(),
        };
        talk.spawn(gossip.keep_running(stop.clone()));
    }
    if let Some(fleet) = fleet {
        talk.spawn(fleet.run(mailbox.clone(), stop.clone()));
    }
    drop(mailbox);

    let died = tokio::select! {
        biased;
        () = shutdown => None,
        ended = driver.join_next() => Some(DaemonError::died("driver", ended)),
        ended = server.join_next() => Some(DaemonError::died("server", ended)),
    };
    let ended = timeout(STOP_MAX, async {
        views.hand_over().await;
        stop.cancel();
        tokio::join!(server.join_next(), talk.join_all(), web.join_next(), beside.join_next());
        drained.cancel();
        // The mailbox closes when its last sender is dropped. The driver still applies the remaining mail.
        driver.join_next().await;
        while memory.join_next().await.is_some() {}
    });
    if ended.await.is_err() {
        tracing::warn!(within = ?STOP_MAX, "shutdown timed out");
    }
    died.map_or(Ok(()), Err)
}

impl DaemonError {
    fn died(part: &'static str, ended: Option<Result<(), tokio::task::JoinError>>) -> Self {
        let why = match ended {
            Some(Err(death)) => death.to_string(),
            Some(Ok(())) | None => "it exited unexpectedly".to_owned(),
        };
        Self::Died { part, why }
    }
}

/// Spawns a task that can be awaited, and is aborted when the returned set is dropped.
fn spawn_owned(task: impl Future<Output = ()> + Send + 'static) -> JoinSet<()> {
    let mut set = JoinSet::new();
    set.spawn(task);
    set
}

/// Longest time a stop may take: sessions drain for 2 s, goodbyes take half a second, and a service manager waits for
/// five.
pub const STOP_MAX: Duration = Duration::from_secs(4);
