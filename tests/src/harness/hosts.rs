//! Some hosts with an agent each, a real service beside them, and what can happen to the network between them.
//!
//! The hosts are either network namespaces on a bridge, where the service has one of its own, or processes on loopback
//! whose agents gossip through a relay. On loopback a partition separates hosts from each other, but not from the
//! service. Namespaces need root and iproute2.

use std::io::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::Command;

use breaker_client::wire::{Presence, ServiceStatus};

use super::agent::{Agent, Plan};
use super::cluster::{INTERVAL, free_address, is_whole, keyring};
use super::ctl::{Ended, program};
use super::folder::Folder;
use super::namespaces::Network;
use super::relay::Relay;
use super::wait::wait_for;
use super::web::Web;

/// Some hosts with an agent each.
#[derive(Debug)]
pub struct Hosts {
    /// The agents, named `a`, `b`, `c` and so on; ended before their hosts go.
    pub agents: Vec<Agent>,
    between: Between,
    _folder: Folder,
}

/// What the hosts are made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ground {
    /// Network namespaces.
    Namespaces,
    /// Processes side by side.
    Loopback,
}

/// The delay and loss of the network.
#[derive(Clone, Copy, Debug)]
pub struct Impairment {
    /// How long each is on its way, in milliseconds.
    pub delay_ms: u32,
    /// How many of a hundred are lost.
    pub loss_percent: u32,
}

#[derive(Debug)]
enum Between {
    Namespaces(Network),
    Loopback(Relay),
}

impl Hosts {
    /// Three hosts whose agents have this in their configuration, beside gossip, and all see each other.
    ///
    /// # Panics
    /// If namespaces cannot be created, an agent does not start, or the agents do not find each other in time.
    pub fn start(ground: Ground, config: &str) -> Self {
        let between = match ground {
            Ground::Loopback => Between::Loopback(Relay::between(THREE)),
            Ground::Namespaces => Between::namespaces(),
        };
        Self::on(between, &[config; THREE])
    }

    /// A host for each of these configurations, four at most, in namespaces.
    ///
    /// # Panics
    /// As [`Hosts::start`].
    pub fn in_namespaces(configs: &[&str]) -> Self {
        Self::on(Between::namespaces(), configs)
    }

    /// Two pools in namespaces, with keys of their own: `eu` has the gateways a and b, and `us` has the gateway c and d.
    ///
    /// # Panics
    /// As [`Hosts::start`].
    pub fn two_pools(config: &str) -> Self {
        let (between, folder) = (Between::namespaces(), Folder::new());
        let [eu, us, fleet] = ["eu", "us", "fleet"].map(|name| keyring(&folder, name));
        let address = |host| SocketAddr::new(between.address(host).ip(), FLEET_PORT);
        let start = |host: usize| {
            let (pool, hosts, ring) = if host < 2 { ("eu", 0..2, &eu) } else { ("us", 2..4, &us) };
            let (listen, seed, fleet) = (address(host), address(if host < 2 { 2 } else { 0 }), fleet.display());
            let gateway =
                format!("fleet: {{pool: {pool}, listen: \"{listen}\", seeds: [\"{seed}\"], keyring: {fleet}}}");
            let config = format!("{config}\n{}", if host < 3 { &gateway } else { "" });
            between.plan(host, hosts, NODES[host], ring, &config).start()
        };
        let agents: Vec<_> = (0..NODES.len()).map(start).collect();
        wait_for("each pool's hosts to see each other", || agents.chunks(2).all(is_whole).then_some(()));
        Self { agents, between, _folder: folder }
    }

    /// Cuts or restores the link between the gateways of [`Hosts::two_pools`].
    ///
    /// # Panics
    /// If the routes cannot be changed.
    pub fn set_pools_linked(&self, is_linked: bool) {
        for (from, to) in [(0, 2), (1, 2), (2, 0), (2, 1)] {
            let (verb, to) = (if is_linked { "del" } else { "add" }, self.between.address(to).ip().to_string());
            let status = self.command(from, Path::new("ip")).args(["route", verb, "blackhole", &to]).status();
            assert!(status.is_ok_and(|status| status.success()), "cannot {verb} a route to {to}");
        }
    }

    fn on(between: Between, configs: &[&str]) -> Self {
        let folder = Folder::new();
        let ring = keyring(&folder, "ring");
        let nodes = NODES.iter().zip(configs).enumerate();
        let plan = |(number, (node, config)): (usize, (&&str, &&str))| {
            between.plan(number, 0..configs.len(), node, &ring, config)
        };
        let agents = nodes.map(|one| plan(one).start());
        let hosts = Self { agents: agents.collect(), between, _folder: folder };
        wait_for("all hosts to see each other", || hosts.is_whole().then_some(()));
        hosts
    }

    /// A service all of them reach, on a host of its own where there are any. One for each test.
    ///
    /// # Panics
    /// If there is no port for it.
    pub fn web(&self) -> Web {
        match &self.between {
            Between::Namespaces(network) => Web::start_in(network.host(NODES.len())),
            Between::Loopback(_) => Web::start(),
        }
    }

    /// The two instances of a service, each on a host of its own where there are any. One pair for each test.
    ///
    /// # Panics
    /// If there is no port for them.
    pub fn instances(&self) -> [Web; 2] {
        match &self.between {
            Between::Namespaces(network) => [0, 1].map(|number| Web::start_in(network.host(NODES.len() + number))),
            Between::Loopback(_) => [Web::start(), Web::start()],
        }
    }

    /// A program that runs on one host. On loopback that is the machine itself.
    pub fn command(&self, host: usize, path: &Path) -> Command {
        match &self.between {
            Between::Namespaces(network) => network.host(host).command(path),
            Between::Loopback(_) => program(path),
        }
    }

    /// Does something on one host, such as calling what listens there.
    pub fn act<T: Send>(&self, host: usize, act: impl FnOnce() -> T + Send) -> T {
        match &self.between {
            Between::Namespaces(network) => network.host(host).within(act),
            Between::Loopback(_) => act(),
        }
    }

    /// A call from one host to the service under this name, guarded by its agent.
    pub fn call(&self, host: usize, name: &str, web: &Web) -> Ended {
        self.agents[host].call(name, web)
    }

    /// Returns every host's status of a service.
    ///
    /// # Panics
    /// If an agent does not know it.
    pub fn all(&self, service: &str) -> Vec<ServiceStatus> {
        self.agents.iter().map(|agent| agent.service(service)).collect()
    }

    /// Cuts one host off from the others.
    pub fn isolate(&self, host: usize) {
        match &self.between {
            Between::Namespaces(network) => network.unplug(host),
            Between::Loopback(relay) => relay.isolate(host),
        }
    }

    /// Joins it to them again.
    pub fn heal(&self, host: usize) {
        match &self.between {
            Between::Namespaces(network) => network.plug(host),
            Between::Loopback(relay) => relay.heal(host),
        }
    }

    /// Applies delay and loss. If that is not supported, it prints a note and continues without.
    pub fn suffer(&self, weather: Impairment) {
        let Impairment { delay_ms, loss_percent } = weather;
        let (delay, jitter, loss) =
            (format!("{delay_ms}ms"), format!("{}ms", delay_ms / 2), format!("{loss_percent}%"));
        let done = match &self.between {
            Between::Namespaces(network) => network.netem(&["delay", &delay, &jitter, "loss", &loss]),
            Between::Loopback(_) => Err("loopback has no weather".to_owned()),
        };
        log(&match done {
            Ok(()) => format!("links: {delay} +- {jitter}, {loss} lost"),
            Err(why) => format!("links: as they are ({why})"),
        });
    }

    /// Whether all of them hear each other.
    pub fn is_whole(&self) -> bool {
        is_whole(&self.agents)
    }

    /// Whether one host hears none of the others.
    pub fn reaches_nobody(&self, host: usize) -> bool {
        !self.agents[host].members().iter().any(|member| member.presence == Presence::Live)
    }
}

impl Between {
    fn namespaces() -> Self {
        let network = Network::new(SPACES);
        Self::Namespaces(network.unwrap_or_else(|why| panic!("network namespaces need root and iproute2: {why}")))
    }

    /// Where one host's gossip is reached.
    fn address(&self, host: usize) -> SocketAddr {
        match self {
            Self::Namespaces(network) => SocketAddr::new(network.host(host).address(), PORT),
            Self::Loopback(relay) => relay.address(host),
        }
    }

    fn plan(&self, host: usize, pool: Range<usize>, node: &str, ring: &Path, config: &str) -> Plan {
        let (advertise, interval, ring) = (self.address(host), INTERVAL.as_millis(), ring.display());
        let seeds: Vec<String> =
            pool.filter(|other| *other != host).map(|other| format!("\"{}\"", self.address(other))).collect();
        let (listen, seeds) = (self.listen(host), seeds.join(", "));
        let gossip = format!(
            "gossip: {{listen: \"{listen}\", advertise: \"{advertise}\", interval: {interval}ms, keyring: {ring}, seeds: [{seeds}]}}"
        );
        let plan = Plan::new(node, &format!("{gossip}\n{config}\n"));
        match self {
            Self::Namespaces(network) => plan.within(network.host(host)),
            Self::Loopback(_) => plan,
        }
    }

    /// Where one host's agent really listens.
    fn listen(&self, host: usize) -> SocketAddr {
        match self {
            Self::Namespaces(_) => self.address(host),
            Self::Loopback(relay) => {
                let listen = free_address();
                relay.lead(host, listen);
                listen
            }
        }
    }
}

fn log(line: &str) {
    // Bypass the print macros, whose output the test harness captures. A failed write is harmless.
    let _ = writeln!(std::io::stderr(), "{line}");
}

const NODES: [&str; 4] = ["a", "b", "c", "d"];

/// As many as most tests need.
const THREE: usize = 3;

/// The hosts, and two for a service.
const SPACES: u8 = 6;

/// Where agents in namespaces gossip: the default.
const PORT: u16 = 7_373;

const FLEET_PORT: u16 = 7_375;
