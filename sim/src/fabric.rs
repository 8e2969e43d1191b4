//! The simulated network of hosts and services. It runs on one thread, in steps of a millisecond.
//!
//! There are two carriers: turmoil, an independent library, for up to 50 hosts, and our own in-memory queue for a
//! thousand. The rest is shared: `network` models faults, `medium` holds the sockets and the datagrams in transit, and
//! `port` is one endpoint's view. The fabric does not know what software a machine runs. Each host has a machine, and
//! all services share one more. Every host and service is an *endpoint* with its own sockets.
//!
//! `under_turmoil` is the only file that names turmoil, `memory` the only one that makes runtimes.

mod clock;
mod medium;
mod memory;
mod network;
mod port;
mod under_turmoil;

pub use clock::Clock;
pub use medium::DATAGRAM_MAX;
pub use port::{Port, RECORDINGS_MAX, Traffic, Wire};

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::medium::{Medium, SocketId};
pub use self::memory::Clocks;
use self::memory::Memory;
use self::network::{EndpointId, Network, Plane};
use self::under_turmoil::Turmoil;
pub use crate::plan::FabricKind;
use crate::plan::topology::{Place, Topology};
use crate::plan::{Endpoint, FaultKind, Link};
use crate::trace::Recorder;

/// The result of a machine's software.
pub type Ended = Result<(), Box<dyn Error>>;

/// Starts a machine's software; called again on each restart.
pub type Software = Box<dyn Fn() -> Pin<Box<dyn Future<Output = Ended>>>>;

/// The parameters of a fabric.
#[derive(Clone, Debug)]
pub struct Plan<'a> {
    /// The carrier of datagrams.
    pub kind: FabricKind,
    /// The network's random seed.
    pub seed: u64,
    pub link: Link,
    pub topology: Topology,
    /// Where the hosts are, and then the services. Empty if all are in one place.
    pub places: Vec<Place>,
    /// How many hosts there are.
    pub hosts: usize,
    /// The names of the services, each once.
    pub services: Vec<&'a str>,
    /// How long it can run.
    pub longest: Duration,
    /// Whether machines share a clock.
    pub clocks: Clocks,
}

/// Something that runs software.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Machine {
    /// A host's machine, by number.
    Host(usize),
    /// The machine that all services share.
    Services,
}

/// This fabric cannot pause hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unpausable;

/// A network of hosts and services.
pub struct Fabric {
    carrier: Carrier,
    medium: Arc<Medium>,
    ports: BTreeMap<Endpoint, Arc<Port>>,
    machines: BTreeMap<Machine, usize>,
    hosts: usize,
    /// Hosts that crashed and have not started again.
    down: BTreeSet<usize>,
}

enum Carrier {
    Turmoil(Box<Turmoil>),
    Memory(Memory),
}

impl Fabric {
    /// A network on which nothing runs yet.
    pub fn new(plan: &Plan<'_>, recorder: &Recorder) -> Self {
        let mut rng = StdRng::seed_from_u64(plan.seed);
        let simulation = (plan.kind == FabricKind::Turmoil)
            .then(|| under_turmoil::simulation(rng.random(), plan.link, plan.longest));
        let ip = |machine: usize, name: &str| match &simulation {
            Some(simulation) => simulation.lookup(name),
            None => IpAddr::V4(Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + u32::try_from(machine).unwrap_or(0))),
        };
        let host_ips: Vec<_> = (0..plan.hosts).map(|host| ip(host, &host_name(host))).collect();
        let services_ip = ip(plan.hosts, SERVICES);

        let (mut endpoint_ids, mut addresses, mut names) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        for (host, ip) in host_ips.into_iter().enumerate() {
            let seat = EndpointId(endpoint_ids.len());
            endpoint_ids.insert(Endpoint::Host(host), seat);
            addresses.insert(SocketId { seat, plane: Plane::Gossip }, SocketAddr::new(ip, GOSSIP_PORT));
            addresses.insert(SocketId { seat, plane: Plane::Calls }, SocketAddr::new(ip, CALLS_PORT));
            if plan.topology.gateways().any(|gateway| gateway == host) {
                addresses.insert(SocketId { seat, plane: Plane::Fleet }, SocketAddr::new(ip, FLEET_PORT));
            }
            names.push((Endpoint::Host(host), host_name(host)));
        }
        for (port, service) in (CALLS_PORT..).zip(&plan.services) {
            let seat = EndpointId(endpoint_ids.len());
            endpoint_ids.insert(Endpoint::Service((*service).to_owned()), seat);
            addresses.insert(SocketId { seat, plane: Plane::Calls }, SocketAddr::new(services_ip, port));
            names.push((Endpoint::Service((*service).to_owned()), (*service).to_owned()));
        }
        let seeds: Vec<_> = names.iter().map(|_| rng.random()).collect();
        let network =
            Network::new(plan.link, endpoint_ids.clone()).with_distances(plan.topology.clone(), plan.places.clone());
        let medium = Arc::new(Medium::new(plan.kind, Clock::default(), network, addresses, &seeds));
        let port = |(endpoint, name): (Endpoint, String)| {
            let port = Port::new(&name, endpoint_ids[&endpoint], Arc::clone(&medium), recorder.clone());
            (endpoint, Arc::new(port))
        };
        let ports = names.into_iter().map(port).collect();
        let carrier = match simulation {
            Some(simulation) => Carrier::Turmoil(Box::new(Turmoil::new(simulation, Arc::clone(&medium)))),
            None => Carrier::Memory(Memory::new(Arc::clone(&medium), plan.clocks)),
        };
        Self { carrier, medium, ports, machines: BTreeMap::new(), hosts: plan.hosts, down: BTreeSet::new() }
    }

    pub fn clock(&self) -> &Clock {
        self.medium.clock()
    }

    /// Simulated time since the beginning.
    pub fn elapsed(&self) -> Duration {
        self.clock().now()
    }

    /// Returns an endpoint's port.
    pub fn port(&self, endpoint: &Endpoint) -> &Arc<Port> {
        self.ports.get(endpoint).expect("invariant: places are named when the fabric is made")
    }

    /// How many hosts there are.
    pub fn hosts(&self) -> usize {
        self.hosts
    }

    /// Runs software on a machine from the next step on. Call it once per machine, and for hosts in order.
    pub fn run_on<F, Fut>(&mut self, machine: Machine, software: F)
    where
        F: Fn() -> Fut + 'static,
        Fut: Future<Output = Ended> + 'static,
    {
        let software: Software = Box::new(move || Box::pin(software()));
        self.machines.insert(machine, self.machines.len());
        match &mut self.carrier {
            Carrier::Memory(memory) => memory.add(&machine.name(), software),
            Carrier::Turmoil(turmoil) => {
                let here = |endpoint: &Endpoint| match (machine, endpoint) {
                    (Machine::Host(host), Endpoint::Host(other)) => host == *other,
                    (Machine::Services, Endpoint::Service(_)) => true,
                    (Machine::Host(_), Endpoint::Service(_)) | (Machine::Services, Endpoint::Host(_)) => false,
                };
                let ports = self.ports.iter().filter(|(endpoint, _)| here(endpoint));
                let socket_ids = ports.flat_map(|(_, port)| {
                    [Plane::Gossip, Plane::Fleet, Plane::Calls].map(|plane| port.socket_id(plane))
                });
                turmoil.add(&machine.name(), socket_ids.filter(|id| self.medium.has(*id)).collect(), software);
            }
        }
    }

    /// Kills everything on a host, with no shutdown.
    pub fn crash(&mut self, host: usize) {
        let number = self.number(host);
        self.down.insert(host);
        match &mut self.carrier {
            Carrier::Turmoil(turmoil) => turmoil.crash(&host_name(host)),
            Carrier::Memory(memory) => memory.crash(number),
        }
    }

    /// Starts a host's software anew.
    pub fn restart(&mut self, host: usize) {
        let number = self.number(host);
        self.down.remove(&host);
        match &mut self.carrier {
            Carrier::Turmoil(turmoil) => turmoil.restart(&host_name(host)),
            Carrier::Memory(memory) => memory.restart(number),
        }
    }

    /// Suspends a host.
    ///
    /// # Errors
    /// [`Unpausable`] where all hosts have one clock, as they have under turmoil.
    pub fn pause(&mut self, host: usize) -> Result<(), Unpausable> {
        let number = self.number(host);
        match &mut self.carrier {
            Carrier::Turmoil(_) => Err(Unpausable),
            Carrier::Memory(memory) => memory.pause(number),
        }
    }

    /// Resumes a host, whose clock jumps forward by the pause. Returns whether it was paused.
    pub fn resume(&mut self, host: usize) -> bool {
        let number = self.number(host);
        match &mut self.carrier {
            Carrier::Turmoil(_) => false,
            Carrier::Memory(memory) => memory.resume(number),
        }
    }

    /// Whether anything runs on a host, or would if it were not paused.
    pub fn is_up(&self, host: usize) -> bool {
        !self.down.contains(&host)
    }

    /// Starts the fault with this index, and returns whether it is a network fault.
    pub fn begin_fault(&self, index: usize, what: &FaultKind) -> bool {
        let is_ours = self.medium.network(|network| network.begin(index, what));
        // Wake the waiting sockets, which may now have to fail.
        self.medium.wake_all();
        is_ours
    }

    /// A fault of the network ends.
    pub fn end_fault(&self, index: usize) {
        self.medium.network(|network| network.end(index));
    }

    /// Returns how often a network fault took effect.
    pub fn struck(&self, index: usize) -> u64 {
        self.medium.network(|network| network.struck(index))
    }

    /// Lets every machine run for one step.
    ///
    /// # Errors
    /// If a machine's software fails or panics.
    pub fn step(&mut self) -> Ended {
        match &mut self.carrier {
            Carrier::Turmoil(turmoil) => turmoil.step(),
            Carrier::Memory(memory) => memory.step(),
        }
    }

    fn number(&self, host: usize) -> usize {
        *self.machines.get(&Machine::Host(host)).expect("invariant: hosts run from the beginning")
    }
}

impl Machine {
    fn name(self) -> String {
        match self {
            Self::Host(host) => host_name(host),
            Self::Services => SERVICES.to_owned(),
        }
    }
}

impl std::fmt::Display for Unpausable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("under turmoil all hosts have the same time, and none can be paused; use the memory fabric")
    }
}

impl Error for Unpausable {}

/// The name of a host in scenarios and results.
pub fn host_name(number: usize) -> String {
    format!("h{number}")
}

/// The id of a host's agent: a name as a cloud provider assigns them.
pub fn node_name(number: usize) -> String {
    format!("ip-10-{}-{}-{}.eu-west-1.compute.internal", number * 37 % 251, number * 91 % 241, number % 250)
}

/// The step of simulated time: the resolution of tokio's timers, and the shortest link delay.
pub const STEP: Duration = Duration::from_millis(1);

/// The machine of all services. No host has this name.
const SERVICES: &str = "services";

/// The first host address in memory, the same as under turmoil.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 1);

/// The default gossip port.
const GOSSIP_PORT: u16 = 7373;

/// The default port of a gateway.
const FLEET_PORT: u16 = 7375;

/// The port where hosts receive responses, and the first of the services' ports, one each. Thousands may follow.
const CALLS_PORT: u16 = 10_000;

#[cfg(test)]
mod tests;
