//! Builds the hosts and services of a run on one fabric. All randomness is derived from one seed.
//!
//! Each host has one generator per purpose, derived from the seed in host order, so that an extra draw in one place
//! changes nothing elsewhere.

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use breaker_agent::config::{Config, FleetSettings, Given, GivenBy, Overrides};
use breaker_agent::gossip::GivenPeer;
use breaker_agent::seal::keyring::Keyring;
use breaker_agent::storage::MemoryDisk;
use futures_util::future::try_join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::fabric::{self, Clocks, Ended, Fabric, Machine, Traffic, node_name};
use crate::host::{AgentSetup, Host, HostContext, Setup};
use crate::news::News;
use crate::plan::topology::Topology;
use crate::plan::{Endpoint, FaultKind, Mode, Run, Scenario};
use crate::trace::Recorder;
use crate::world::World;

pub struct Cluster {
    /// The network, which also stops and starts hosts.
    pub fabric: Fabric,
    /// The hosts, in order of number.
    pub hosts: Vec<Arc<Host>>,
    /// Measures how fast the first trip spreads.
    pub news: News,
}

impl Cluster {
    /// Builds the run's hosts and services, which start with the first step.
    ///
    /// # Errors
    /// If the agents' configuration is invalid.
    pub fn new(run: &Run, recorder: &Recorder, world: &World) -> Result<Self, Box<dyn Error>> {
        let scenario = &run.scenario;
        let mut rng = StdRng::seed_from_u64(run.seed);
        let pauses = scenario.faults.iter().any(|fault| matches!(fault.what, FaultKind::Pause { .. }));
        let plan = fabric::Plan {
            kind: run.fabric,
            seed: rng.random(),
            link: scenario.link,
            topology: scenario.topology.clone(),
            places: scenario.places(),
            hosts: scenario.hosts(),
            services: scenario.services.keys().map(String::as_str).collect(),
            longest: scenario.duration + LONGER,
            clocks: if pauses { Clocks::Own } else { Clocks::Shared },
        };
        let mut fabric = Fabric::new(&plan, recorder);
        let pools = scenario.topology.pools.len();
        let keyrings: Vec<_> = (0..pools.max(1)).map(|_| Arc::new(Mutex::new(Keyring::generate(&mut rng)))).collect();
        let fleet_keyring = (pools > 0).then(|| Keyring::generate(&mut rng));
        let services = scenario.services.keys().cloned();
        let addresses = services.map(|name| (name.clone(), fabric.port(&Endpoint::Service(name)).calls_address()));
        let news = News::default();
        let around = HostContext {
            clock: fabric.clock().clone(),
            world: world.clone(),
            news: news.clone(),
            services: Arc::new(addresses.collect()),
        };
        world.clock(around.clock.reader());
        let given = given(scenario, &fabric);
        let mut hosts = Vec::new();
        for number in 0..plan.hosts {
            let agent = match run.mode {
                Mode::Oracle | Mode::Unguarded | Mode::ShortBreaker | Mode::Throttle | Mode::Aimd => None,
                Mode::Gossip | Mode::Local | Mode::Steps => Some(AgentSetup {
                    configs: scenario
                        .configs_of(number)
                        .map(|(from, file)| Ok((from, Arc::new(config_of(number, file, run, &fabric)?))))
                        .collect::<Result<_, Box<dyn Error>>>()?,
                    zone: scenario.zone_of(number).map(str::to_owned),
                    keyring: Arc::clone(&keyrings[scenario.topology.pool_of(number).unwrap_or(0)]),
                    fleet_keyring: fleet_keyring.clone(),
                    given: given.clone(),
                    switches: run.scenario.switches,
                    clock_ahead_ms: scenario.clock_ahead_ms(number),
                    has_batches: scenario.has_batches,
                    is_polled: scenario.is_operated(),
                }),
            };
            let setup = Setup {
                agent,
                chance: rng.random(),
                arrivals: scenario.has_fixed_requests.then(|| rng.random()),
                starts_after: Duration::from_millis(rng.random_range(0..START_SPREAD_MS)),
                joins_at: scenario.joins_at(number),
                disk: scenario.saved_state.then(MemoryDisk::default),
            };
            let port = Arc::clone(fabric.port(&Endpoint::Host(number)));
            let host = Arc::new(Host::new(number, port, setup, around.clone()));
            hosts.push(Arc::clone(&host));
            fabric.run_on(Machine::Host(number), move || Arc::clone(&host).run());
        }
        run_services(scenario, &mut fabric, world);
        Ok(Self { fabric, hosts, news })
    }

    /// Returns the gossip traffic of all ports so far.
    pub fn traffic(&self) -> Traffic {
        self.hosts.iter().map(|host| host.port().traffic()).fold(Traffic::default(), Traffic::plus)
    }
}

/// Returns the configuration that a user would give this host.
fn config_of(host: usize, file: &Config, run: &Run, fabric: &Fabric) -> Result<Config, Box<dyn Error>> {
    let (scenario, mode) = (&run.scenario, run.mode);
    let given = |text: String| Given { text, by: GivenBy::CommandLine };
    let address = |host| fabric.port(&Endpoint::Host(host)).gossip_address().to_string();
    let mut config = file.clone();
    let is_on = config.gossip.on.value && mode != Mode::Local;
    // The keyring file is not read: the agent gets its keys directly. Peers use its listen address.
    config.gossip.keyring.value = Some(PathBuf::from("in-memory"));
    config.gossip.advertise.value = None;
    config.fleet = if is_on { gateway_settings(host, &scenario.topology, fabric)? } else { None };
    let seeds = scenario.cluster_of(host).take(if is_on { SEEDS } else { 0 });
    Ok(config.apply(&Overrides {
        socket: None,
        node_id: Some(given(node_name(host))),
        namespace: None,
        gossip_listen: Some(given(if is_on { address(host) } else { "off".to_owned() })),
        seeds: seeds.map(|host| given(address(host))).collect(),
        http_listen: None,
    })?)
}

/// Returns the `fleet` section of a gateway. Its seeds are the first gateway of each pool.
fn gateway_settings(
    host: usize,
    topology: &Topology,
    fabric: &Fabric,
) -> Result<Option<FleetSettings>, Box<dyn Error>> {
    let Some(pool) = topology.pool_of(host).filter(|_| topology.gateways().any(|gateway| gateway == host)) else {
        return Ok(None);
    };
    let address = |host| fabric.port(&Endpoint::Host(host)).fleet_address().to_string();
    let seeds: Vec<_> = topology.pools.iter().map(|pool| address(pool.hosts.start)).collect();
    let (pool, listen) = (&topology.pools[pool].name, address(host));
    let text = format!("fleet: {{pool: {pool:?}, listen: {listen:?}, seeds: {seeds:?}, keyring: in-memory}}");
    Ok(Config::load(&text, "gateway")?.fleet)
}

/// Returns a static peer list if there are too many hosts for discovery by gossip.
fn given(scenario: &Scenario, fabric: &Fabric) -> Option<Arc<[GivenPeer]>> {
    let peer = |host| GivenPeer {
        node: node_name(host),
        zone: scenario.zone_of(host).map(str::to_owned),
        address: fabric.port(&Endpoint::Host(host)).gossip_address(),
    };
    (scenario.cluster_of(0).len() > POOL_MAX).then(|| (0..scenario.hosts()).map(peer).collect())
}

/// All services on one machine.
fn run_services(scenario: &Scenario, fabric: &mut Fabric, world: &World) {
    if scenario.services.is_empty() {
        return;
    }
    let names = scenario.services.keys().cloned();
    let ports: Vec<_> = names.map(|name| (name.clone(), Arc::clone(fabric.port(&Endpoint::Service(name))))).collect();
    let world = world.clone();
    fabric.run_on(Machine::Services, move || {
        let (ports, world) = (ports.clone(), world.clone());
        async move {
            let serve = |(name, port): (String, Arc<fabric::Port>)| {
                let world = world.clone();
                async move { world.service(&name, port.bind_calls()?).await }
            };
            let ended: Ended = try_join_all(ports.into_iter().map(serve)).await.map(drop);
            ended
        }
    });
}

/// The number of seed hosts in every agent's configuration.
const SEEDS: usize = 3;

/// Starts are spread over one gossip interval, because real hosts are not synchronized.
const START_SPREAD_MS: u64 = 500;

/// The most hosts that discover each other by gossip: one pool. Larger clusters get a static peer list and exchange
/// only alerts.
pub(crate) const POOL_MAX: usize = 500;

/// Extra time for reading the agents' counters after the run.
const LONGER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
