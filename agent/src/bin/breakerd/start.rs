//! Daemon startup: logging, the sockets and their owners, keys, incarnation, runtime, signals, and the ready message.
//!
//! One thread runs everything, because the agent is a guest on the host. The steps are ordered so that a user's mistake
//! is reported before anything is left behind on the host.
//!
//! With `--tolerate-invalid-config`, an unusable token, keyring or proxy's listener does not cause shadow mode. The
//! agent leaves that part out, and enforces the configured policy.

mod activation;
mod banner;
mod bind_error;
mod http;
mod key_files;
mod open_files;
mod persistence;
mod proxies;
mod systemd;
mod watch;

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Display;
use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;

use breaker_agent::checks;
use breaker_agent::clock::{self, Clock};
use breaker_agent::config::{Config, FleetSettings, Given, GivenBy, GossipSettings, Overrides, Source};
use breaker_agent::core::switches::RuleSwitches;
use breaker_agent::daemon::{self, GossipSeam, Reload, Runner, Seams};
use breaker_agent::datagram::{Datagrams, Udp};
use breaker_agent::driver::{Identity, LogFilter};
use breaker_agent::gossip::{self, Membership};
use breaker_agent::page::Page;
use breaker_agent::seal::keyring::{Exposure, Keyring, Ring};
use breaker_agent::socket::accounts;
use breaker_agent::socket::listener::{Access, FOREIGN_UID_MIN, UnixSocket};
use breaker_agent::socket::path::ListenPath;
use breaker_agent::storage::incarnation;
use breaker_agent::storage::peers::SavedPeers;
use breaker_client::socket_path::Environment;
use rand::TryRng;
use rand::rngs::SysRng;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, reload};

use self::banner::Banner;
use self::key_files::KeyFiles;
use self::persistence::DataFiles;
use crate::cli::{Cli, LogFormat};
use crate::log::{Log, LogWriter};

pub(crate) use watch::LoadedFiles;

/// Starts logging to standard error, filtered by `RUST_LOG`. The returned function changes the filter later.
pub(crate) fn logging(format: LogFormat) -> std::io::Result<(Log, LogFilter)> {
    let given = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let parse = |words: String| {
        check_levels(&words)?;
        EnvFilter::try_new(words).map_err(|error| error.to_string())
    };
    let default = || EnvFilter::new(format!("info,{}", gossip::QUIET));
    let (filter, invalid) = match given(EnvFilter::DEFAULT_ENV).map(parse) {
        None => (default(), None),
        Some(Ok(filter)) => (filter, None),
        Some(Err(why)) => (default(), Some(why)),
    };
    let log = Log::begin(format)?;
    let writer = log.writer();
    let (filter, handle) = reload::Layer::new(filter);
    let lines =
        tracing_subscriber::fmt::layer().with_target(false).with_writer(move || -> LogWriter { writer.clone() });
    let all = tracing_subscriber::registry().with(filter);
    match format {
        LogFormat::Text => {
            all.with(lines.with_ansi(std::io::stderr().is_terminal() && given("NO_COLOR").is_none())).init();
        }
        LogFormat::Json => all.with(lines.json()).init(),
    }
    if let Some(why) = invalid {
        tracing::warn!(why, "ignoring RUST_LOG");
    }
    let set = move |words: &str| handle.reload(log_filter(words)?).map_err(|error| error.to_string());
    Ok((log, Box::new(set)))
}

fn log_filter(words: &str) -> Result<EnvFilter, String> {
    check_levels(words)?;
    // A bare level applies to our code, not to the gossip library, which warns about every lost datagram.
    let words = if words.contains(',') { words.to_owned() } else { format!("{words},{}", gossip::QUIET) };
    EnvFilter::try_new(words).map_err(|error| format!("expected a level such as debug, or a RUST_LOG filter: {error}"))
}

/// Rejects a bare word that is no level. As a filter it names a module, and would silence everything else.
fn check_levels(filter: &str) -> Result<(), String> {
    let is_unknown = |part: &&str| {
        !part.is_empty() && !part.contains(['=', '[']) && part.parse::<LevelFilter>().is_err() && !is_module(part)
    };
    filter.split(',').map(str::trim).find(is_unknown).map_or(Ok(()), |word| {
        Err(format!("unknown log level {word:?}: expected off, error, warn, info, debug or trace, or MODULE=LEVEL"))
    })
}

fn is_module(path: &str) -> bool {
    path.contains("::") || ["breakerd", "breaker_agent", "breaker_client", gossip::LIBRARY].contains(&path)
}

/// Returns the overrides with the host name as the default node id.
pub(crate) fn with_default_node_id(overrides: &Overrides) -> Overrides {
    let mut overrides = overrides.clone();
    overrides.node_id.get_or_insert_with(|| Given { text: host_name(), by: GivenBy::Default });
    overrides
}

/// Runs the agent until SIGTERM or SIGINT. It reloads on SIGHUP, and when one of the `watched` files changes.
pub(crate) fn run(
    config: Config,
    cli: &Cli,
    read: Arc<dyn Fn() -> Result<Config, String> + Send + Sync>,
    watched: Option<Arc<LoadedFiles>>,
    writer: LogWriter,
    filter: LogFilter,
) -> Result<(), Box<dyn Error>> {
    let (file, format, is_tolerant) = (cli.flags.config.as_deref(), cli.log_format, cli.tolerate_invalid_config);
    let connection_limits = open_files::connection_limits();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ended = runtime.block_on(async {
        let uid = rustix::process::geteuid().as_raw();
        let access = access(&config)?;
        let operators = operators(&config, uid)?;
        let mut listener = listener(&config, access)?;
        let path = listener.path().to_path_buf();
        let mut http = http::doors(&config, &listener, access, is_tolerant)?;
        if !config.socket.trust_other_containers.value {
            http.socket.iter_mut().chain([&mut listener]).for_each(UnixSocket::distrust_other_containers);
        }
        let proxies = optional("proxies", proxies::doors(&config.proxies), is_tolerant)?;
        let files = DataFiles::choose(&path, is_default_socket(&path), uid);
        let key_files = KeyFiles::read(&config, &files);
        let gossip = optional("gossip", bind_gossip(&config, &files).await, is_tolerant)?;
        let fleet = optional("fleet", bind_fleet(&config, &files).await, is_tolerant)?;
        let mut seed = [0; 32];
        SysRng.try_fill_bytes(&mut seed).map_err(|error| format!("cannot get random bytes (/dev/random): {error}"))?;
        let born_ms = clock::wall_ms();
        let identity = Identity {
            node: config.node.id.value.as_ref().map(|id| id.as_str().to_owned()).unwrap_or_default(),
            zone: config.node.zone.value.as_ref().map(|zone| zone.as_str().to_owned()),
            seed,
            // Without gossip the incarnation need not be monotonic.
            incarnation: if gossip.is_some() { next_incarnation(&files.incarnation(), born_ms) } else { born_ms },
            born_ms,
            gossip_address: gossip.as_ref().map(|gossip| gossip.advertise),
            uid: Some(uid),
            operators,
        };
        let memory = files.load(&identity.node, born_ms);
        let stopped = systemd::notify_stopping(stop_signal()?);
        let changed_files = Arc::new(move |config: &Config| key_files.changes(config));
        let reload = Reload { read, changed_files, wanted: Arc::new(Notify::new()), runner: Runner::Blocking };
        tokio::spawn(on_hangup(signal(SignalKind::hangup())?, Arc::clone(&reload.wanted)));
        if let Some(files) = watched {
            tokio::spawn(files.watch(Arc::clone(&reload.wanted)));
        }
        let state = files.path("state");
        let (gossip_seam, fleet_seam) = (gossip.as_ref(), fleet.as_ref());
        Banner {
            config: &config,
            file,
            socket: &path,
            state: &state,
            gossip: gossip_seam,
            fleet: fleet_seam,
            http: &http,
        }
        .announce(format, writer);
        systemd::ready();
        daemon::run(
            Arc::new(config),
            Seams {
                listener,
                connection_limits,
                gossip,
                fleet,
                identity,
                clock: Clock::of_host(),
                switches: RuleSwitches::ON,
                observer: None,
                page: page(),
                http,
                proxies,
                pinger: Some(checks::over_the_network()?),
                reload: Some(reload),
                log: Some(filter),
                memory: Some(memory),
                watchdog: systemd::watchdog(),
                runner: Runner::Blocking,
            },
            stopped,
        )
        .await?;
        tracing::info!("stopped");
        Ok(())
    });
    // A pending DNS lookup would block a normal shutdown until the name server answers.
    runtime.shutdown_background();
    ended
}

/// Leaves out a part that cannot start, if the agent tolerates an invalid configuration.
fn optional<T: Default, E: Display>(part: &str, started: Result<T, E>, is_tolerant: bool) -> Result<T, E> {
    match started {
        Err(error) if is_tolerant => {
            tracing::error!(part, %error, "cannot start this part; running without it until a restart");
            Ok(T::default())
        }
        started => started,
    }
}

/// Creates the shared page. If the system does not support it, clients ask for each call.
fn page() -> Option<Page> {
    Page::create()
        .inspect_err(
            |error| tracing::warn!(%error, "cannot create the shared memory page; clients ask the agent for each call"),
        )
        .ok()
}

fn listener(config: &Config, access: Access) -> Result<UnixSocket, Box<dyn Error>> {
    if let Some(listener) = systemd::socket()? {
        let socket = &config.socket;
        let is_said = [&socket.path.source, &socket.mode.source, &socket.owner.source];
        if is_said.into_iter().any(|source| *source != Source::Default) {
            tracing::warn!(
                "socket.path, mode and owner do not apply to the socket that the service manager created; set them \
                 with `systemctl edit breakerd.socket`"
            );
        }
        return Ok(UnixSocket::inherited(listener)?);
    }
    let locations = match &config.socket.path.value {
        Some(path) => vec![ListenPath::given(path.clone())],
        None => default_sockets(),
    };
    Ok(UnixSocket::bind_first(&locations, access)?)
}

fn default_sockets() -> Vec<ListenPath> {
    // The command line parser has already read `BREAKERD_SOCKET`.
    ListenPath::defaults(&Environment { socket: None, ..Environment::of_process() })
}

/// Whether the path is one of the defaults, even if a setting names it too.
fn is_default_socket(path: &Path) -> bool {
    default_sockets().iter().any(|default| default.path == path)
}

/// Returns the members of `socket.operators`.
fn operators(config: &Config, own_uid: u32) -> Result<BTreeSet<u32>, String> {
    let members = config.socket.operators.value.as_ref().map(accounts::members).transpose();
    let members = members.map_err(|error| format!("socket.operators: {error}"))?.unwrap_or_default();
    let highest = members.last().map_or(own_uid, |member| own_uid.max(*member));
    if !config.socket.trust_other_containers.value && highest >= FOREIGN_UID_MIN {
        return Err(format!("socket.trust_other_containers: operator {highest} needs a uid below {FOREIGN_UID_MIN}"));
    }
    Ok(members)
}

fn access(config: &Config) -> Result<Access, String> {
    let owner = config.socket.owner.value.as_ref();
    let unknown = |error: accounts::AccountError| format!("socket.owner: {error}");
    Ok(Access {
        mode: config.socket.mode.value.bits(),
        owner: owner.and_then(|owner| owner.user.as_ref()).map(accounts::user).transpose().map_err(unknown)?,
        group: owner.and_then(|owner| owner.group.as_ref()).map(accounts::group).transpose().map_err(unknown)?,
    })
}

async fn bind_gossip(config: &Config, files: &DataFiles) -> Result<Option<GossipSeam>, Box<dyn Error>> {
    if !config.gossips() {
        return Ok(None);
    }
    let keyring = config.gossip.keyring.value.as_deref().map(keyring).transpose()?;
    let keys = keyring.map(|file| files.keys(&file));
    let listen = config.gossip.listen.value;
    let datagrams = Udp::bind(listen).await.map_err(|error| {
        let error = bind_error::explain(&error, listen, "gossip.listen or --gossip-listen");
        format!("cannot gossip on {listen}: {error}, or run without gossip with --gossip-listen off")
    })?;
    Ok(Some(seam(&config.gossip, datagrams, keys, files, "peers")?))
}

async fn bind_fleet(config: &Config, files: &DataFiles) -> Result<Option<GossipSeam>, Box<dyn Error>> {
    let Some(FleetSettings { gossip, pool }) = &config.fleet else { return Ok(None) };
    let keys = gossip.keyring.value.as_deref().map(keyring).transpose()?.as_ref().map(Ring::of);
    let listen = gossip.listen.value;
    let datagrams = Udp::bind(listen).await.map_err(|error| {
        format!("cannot listen for gateways on {listen}: {}", bind_error::explain(&error, listen, "fleet.listen"))
    })?;
    let seam = seam(gossip, datagrams, keys, files, "gateways")?;
    tracing::info!(pool = pool.value.as_str(), address = %seam.advertise, "this agent is a gateway");
    Ok(Some(seam))
}

fn seam(
    settings: &GossipSettings,
    datagrams: Udp,
    keys: Option<Ring>,
    files: &DataFiles,
    peers_extension: &str,
) -> std::io::Result<GossipSeam> {
    let advertise = settings.advertise.value.unwrap_or(datagrams.local_addr()?);
    let path = files.incarnation();
    Ok(GossipSeam {
        datagrams: Arc::new(datagrams),
        advertise,
        keys,
        on_incarnation: Arc::new(move |raised| {
            if let Err(error) = incarnation::raise(&path, raised) {
                tracing::warn!(%error, file = %path.display(), "cannot save the raised incarnation");
            }
        }),
        saved_peers: SavedPeers::in_file(files.path(peers_extension)),
        membership: Membership::Gossiped,
    })
}

/// Describes the operators' changes to the configured keyring, if the files are readable.
pub(crate) fn changed_keys(config: &Config) -> Option<[String; 2]> {
    let file = Keyring::read(config.gossip.keyring.value.as_deref()?).ok()?.keyring;
    let socket = config.socket.path.value.as_deref().unwrap_or(Path::new("/run/breakerd/agent.sock"));
    persistence::changed_keys(socket, is_default_socket(socket), &file)
}

fn keyring(path: &Path) -> Result<Keyring, Box<dyn Error>> {
    let read = Keyring::read(path).map_err(|error| format!("keyring {}: {error}", path.display()))?;
    if read.exposure == Exposure::Exposed {
        tracing::warn!(keyring = %path.display(), "the keyring is world-readable; restrict it with `chmod o=`");
    }
    Ok(read.keyring)
}

fn next_incarnation(file: &Path, clock: u64) -> u64 {
    incarnation::next(file, clock).unwrap_or_else(|error| {
        let file = file.display();
        tracing::warn!(%error, %file, "cannot save the incarnation; it now depends on the clock, which must not be set back");
        clock
    })
}

/// Requests a reload on each SIGHUP.
async fn on_hangup(mut hangup: Signal, wanted: Arc<Notify>) {
    while hangup.recv().await.is_some() {
        wanted.notify_one();
    }
}

/// Ready at the first SIGTERM or SIGINT.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => tracing::info!("SIGTERM: stopping"),
            _ = interrupt.recv() => tracing::info!("SIGINT: stopping"),
        }
    })
}

/// The host name, reduced to a valid node id.
fn host_name() -> String {
    let name = rustix::system::uname();
    let name = name.nodename().to_string_lossy();
    let id: String = name.chars().filter(|c| c.is_ascii_alphanumeric() || "._-".contains(*c)).collect();
    if id.is_empty() { "node".to_owned() } else { id }
}
