//! `breakerd demo`: three agents, a real HTTP service that hangs or fails now and then, and callers, for a minute.
//!
//! These are complete agents, wired like the daemon, with their sockets in a temporary folder. Their transitions are
//! printed, and shown on the first agent's dashboard.

mod callers;
mod service;

use std::error::Error;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use breaker_agent::clock::Clock;
use breaker_agent::config::{Config, Given, GivenBy, Overrides};
use breaker_agent::connection_limits::ConnectionLimits;
use breaker_agent::core::switches::RuleSwitches;
use breaker_agent::daemon::{self, GossipSeam, Seams};
use breaker_agent::datagram::{Datagrams, Udp};
use breaker_agent::driver::Identity;
use breaker_agent::gossip::Membership;
use breaker_agent::http::Doors;
use breaker_agent::page::Page;
use breaker_agent::seal::keyring::{Keyring, Ring};
use breaker_agent::socket::listener::{Access, UnixSocket};
use breaker_agent::socket::path::ListenPath;
use breaker_client::views::{ServiceView, Verdict, ViewRequest};
use breaker_client::wire::{Event, State};
use breaker_client::{Client, Connector, Options, Watch};
use futures_util::StreamExt;
use rand::rngs::{StdRng, SysRng};
use rand::{SeedableRng, TryRng};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use callers::CallTally;
use service::{Condition, Flaky};

type BoxError = Box<dyn Error>;

/// Runs the demo. Without a `dashboard` address it uses the default port, or any free one if that is taken.
pub(crate) fn run(lasting: Duration, dashboard: Option<SocketAddr>) -> Result<(), BoxError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let folder = tempfile::TempDir::with_prefix("breakerd-demo-")?;
    let ended = runtime.block_on(async {
        tokio::select! {
            ended = play(folder.path(), lasting, dashboard) => ended,
            _ = tokio::signal::ctrl_c() => Ok(()),
        }
    });
    runtime.shutdown_background();
    ended
}

async fn play(folder: &Path, lasting: Duration, dashboard: Option<SocketAddr>) -> Result<(), BoxError> {
    let doors = open(dashboard).await?;
    print(&format!("Dashboard: http://{}/\n", doors.local_addr()?))?;
    print(&format!("Socket:    {}\n\n", folder.join("host-1.sock").display()))?;
    print("On three hosts, shop calls payments, catalog and search, ten times a second each, without a timeout.\n")?;
    print("It calls stock as often, and chooses among its three instances.\n")?;
    let flaky = Flaky::start().await?;
    let stop = CancellationToken::new();
    let (mut agents, mut clients, mut readers, mut seeds) = (JoinSet::new(), Vec::new(), Vec::new(), Vec::new());
    let mut doors = Some(doors);
    // Without a key, every local user could join these agents.
    let keyring = Keyring::generate(&mut StdRng::try_from_rng(&mut SysRng)?);
    for number in 1..=HOSTS {
        let datagrams = Arc::new(Udp::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await?);
        let address = datagrams.local_addr()?;
        let node = format!("host-{number}");
        let socket = folder.join(format!("{node}.sock"));
        let http = Doors { address: doors.take(), ..Doors::default() };
        let (config, seams) = agent(node, &socket, datagrams, &seeds, &keyring, http)?;
        agents.spawn(daemon::run(Arc::new(config), seams, stop.clone().cancelled_owned()));
        seeds.push(address);
        clients.push(Client::connect_with(Connector::path(&socket).as_service("shop"), &Options::default()));
        // Callers give up on an agent quickly. The clients that print events need a longer deadline.
        readers.push(Client::connect_with(Connector::path(&socket), &Options::with_deadline(WATCH_DEADLINE)));
    }
    let tally = Arc::new(CallTally::default());
    let mut callers = callers::start(&clients, flaky.address(), &tally);
    let mut stories = JoinSet::new();
    let began = Instant::now();
    for (number, reader) in (1..).zip(&readers) {
        stories.spawn(follow(began, format!("host-{number}"), reader.watch().await?));
    }
    stories.spawn(follow_instances(began, readers[0].clone()));
    stories.spawn(follow_search(began, readers[0].clone()));
    for (at, condition, what) in SCRIPT {
        if at >= lasting {
            break;
        }
        sleep_until(began + at).await;
        print(&format!("\n{}  {what}\n", time(at)))?;
        flaky.switch_to(condition);
        tally.third_is_cut_off(condition == Condition::CutOff);
    }
    sleep_until(began + lasting).await;
    callers.shutdown().await;
    stories.shutdown().await;
    stop.cancel();
    while agents.join_next().await.is_some() {}
    print(&format!("\n{tally}"))
}

fn agent(
    node: String,
    socket: &Path,
    datagrams: Arc<Udp>,
    seeds: &[SocketAddr],
    keyring: &Keyring,
    http: Doors,
) -> Result<(Config, Seams<UnixSocket>), BoxError> {
    let given = |text: String| Given { text, by: GivenBy::CommandLine };
    let advertise = datagrams.local_addr()?;
    let config = Config::default().apply(&Overrides {
        node_id: Some(given(node.clone())),
        gossip_listen: Some(given(advertise.to_string())),
        seeds: seeds.iter().map(|seed| given(seed.to_string())).collect(),
        ..Overrides::default()
    })?;
    let access = Access { mode: 0o600, owner: None, group: None };
    let mut seed = [0; 32];
    SysRng.try_fill_bytes(&mut seed)?;
    let seams = Seams {
        connection_limits: ConnectionLimits::FULL,
        fleet: None,
        listener: UnixSocket::bind(&ListenPath::given(socket.to_path_buf()), access)?,
        gossip: Some(GossipSeam {
            datagrams,
            advertise,
            keys: Some(Ring::of(keyring)),
            on_incarnation: Arc::new(|_raised| {}),
            saved_peers: Default::default(),
            membership: Membership::Gossiped,
        }),
        identity: Identity {
            node,
            zone: None,
            seed,
            incarnation: 1,
            born_ms: 0,
            gossip_address: Some(advertise),
            uid: Some(rustix::process::geteuid().as_raw()),
            operators: Default::default(),
        },
        clock: Clock::of_host(),
        switches: RuleSwitches::ON,
        observer: None,
        page: Page::create().ok(),
        http,
        proxies: breaker_agent::proxies::Doors::default(),
        pinger: None,
        reload: None,
        log: None,
        memory: None,
        watchdog: None,
        runner: daemon::Runner::Blocking,
    };
    Ok((config, seams))
}

/// Prints the transitions of a host's breakers.
async fn follow(began: Instant, host: String, mut watch: Watch) {
    while let Some(Ok(event)) = watch.next().await {
        let Event::Transition { service, from, to, reason, .. } = event else { continue };
        let what = match (from, to) {
            (State::Closed | State::Ramping, State::Open) => "rejects calls to",
            (_, State::Ramping) => "ramps up traffic to",
            (_, State::Closed) => "allows all calls to",
            _ => continue,
        };
        // Standard output is closed.
        if print(&format!("{}  {host} {what} {service}: {}\n", time(began.elapsed()), reason.text)).is_err() {
            return;
        }
    }
}

/// Prints when an instance of stock loses its weight, and when it has that back.
async fn follow_instances(began: Instant, reader: Client) {
    let (request, mut reduced) = (ViewRequest::Service { service: "stock".to_owned() }, None);
    while let Ok(ServiceView { summary, .. }) = reader.view(&request).await {
        let worst = summary.reduced_instances.first();
        let before = std::mem::replace(&mut reduced, worst.map(|instance| instance.instance.clone()));
        if before != reduced {
            let news = worst.map_or("all instances of stock have their full weight".to_owned(), ToString::to_string);
            // Standard output is closed.
            if print(&format!("{}  {news}\n", time(began.elapsed()))).is_err() {
                return;
            }
        }
        sleep(VIEWS_EVERY).await;
    }
}

/// Prints when search is degraded. Its failures are tolerated, so they cause no transition.
async fn follow_search(began: Instant, reader: Client) {
    let request = ViewRequest::Service { service: "search".to_owned() };
    while let Ok(ServiceView { summary, .. }) = reader.view(&request).await {
        if summary.verdict == Verdict::Degraded && summary.rates.rejected == 0.0 {
            let news = "search is degraded, but all hosts still allow its calls, because many of them succeed";
            // Standard output may be closed.
            return print(&format!("{}  {news}\n", time(began.elapsed()))).unwrap_or_default();
        }
        sleep(VIEWS_EVERY).await;
    }
}

/// Binds the dashboard to the requested address, else to the default port, else to any port.
async fn open(asked: Option<SocketAddr>) -> std::io::Result<TcpListener> {
    match asked {
        Some(address) => TcpListener::bind(address).await,
        None => match TcpListener::bind((Ipv4Addr::LOCALHOST, PORT)).await {
            Ok(listener) => Ok(listener),
            Err(_taken) => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await,
        },
    }
}

fn time(since: Duration) -> String {
    format!("{}:{:04.1}", since.as_secs() / 60, since.as_secs_f64() % 60.0)
}

fn print(text: &str) -> Result<(), BoxError> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}

const HOSTS: usize = 3;

const WATCH_DEADLINE: Duration = Duration::from_secs(5);

const VIEWS_EVERY: Duration = Duration::from_secs(1);

/// The dashboard's default port.
const PORT: u16 = 7_374;

/// What happens to the service, and when.
const SCRIPT: [(Duration, Condition, &str); 9] = [
    (
        Duration::from_secs(5),
        Condition::CatalogHangs,
        "catalog hangs. Unguarded, ten more calls would wait on each host every second.",
    ),
    (Duration::from_secs(11), Condition::Well, "catalog answers again."),
    (Duration::from_secs(13), Condition::PaymentsFail, "payments returns 503 to all hosts."),
    (Duration::from_secs(20), Condition::Well, "payments has recovered."),
    (Duration::from_secs(23), Condition::CutOff, "host-3 cannot reach catalog; the others can."),
    (Duration::from_secs(30), Condition::Well, "host-3 can reach catalog again."),
    (Duration::from_secs(33), Condition::InstanceFails, "stock-2, one of three instances, returns 503."),
    (Duration::from_secs(36), Condition::Well, "stock-2 has recovered."),
    (Duration::from_secs(53), Condition::HalfFail, "search returns 503 for half of the calls."),
];
