//! Plays a scenario against a configuration, and measures what the callers see.
//!
//! The hosts take turns to make 100 calls a second in total. The service is healthy for ten seconds before the scenario
//! begins. All times are in milliseconds since then.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::config::Config;
use breaker_core::breaker::state::StateKind;
use breaker_core::cluster::other_regions::{Outage, Outages};
use breaker_core::name::ServiceName;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::registry::Answer;
use breaker_core::services::permits::PermitId;

use crate::scenarios::{Scenario, success};
use crate::support::S;
use crate::world::World;

/// The time of something that did not happen.
pub(crate) const NEVER: u64 = u64::MAX;

const STEP_MS: u64 = 10;
const WARM_UP_MS: u64 = 10_000;

pub(crate) struct Run {
    world: World,
    allowed: Vec<u64>,
    rejected: Vec<u64>,
    successful_probes: u64,
    timeout: Option<Duration>,
}

impl Run {
    pub(crate) fn of(file: &str, hosts: usize, scenario: Scenario) -> Self {
        let world = world(&Config::load(file, "breakerd.yaml").expect(file), hosts);
        let mut run = Self { world, allowed: Vec::new(), rejected: Vec::new(), successful_probes: 0, timeout: None };
        let mut in_flight: BTreeMap<u64, Vec<(usize, PermitId, Call)>> = BTreeMap::new();
        for (step, host) in (0..(WARM_UP_MS + scenario.lasts_ms) / STEP_MS).zip((0..hosts).cycle()) {
            run.world.step();
            for (host, permit, call) in in_flight.remove(&step).unwrap_or_default() {
                run.world.hosts[host].report_call(permit, &call).expect("a connection keeps its permits");
            }
            let at = (step * STEP_MS).checked_sub(WARM_UP_MS);
            if at == Some(0) && scenario.is_open_in_another_pool {
                run.report_trip_in_another_pool();
            }
            let call = at.map_or_else(success, |at| (scenario.response)(at, run.allowed.len()));
            if let Some(permit) = run.acquire(host, at, &call) {
                let ends = step + call.duration.map_or(1, |took| millis(took) / STEP_MS);
                in_flight.entry(ends).or_default().push((host, permit, call));
            }
        }
        run
    }

    fn acquire(&mut self, host: usize, at: Option<u64>, call: &Call) -> Option<PermitId> {
        let Answer::Granted(granted) = self.world.hosts[host].ask(S) else {
            self.rejected.push(at.expect("a healthy service is not rejected"));
            return None;
        };
        let is_probe = self.world.state(host, S) == StateKind::HalfOpen;
        self.successful_probes += u64::from(is_probe && call.outcome == Outcome::Success);
        self.allowed.extend(at);
        self.timeout = granted.timeout;
        Some(granted.permit)
    }

    fn report_trip_in_another_pool(&mut self) {
        for host in &mut self.world.hosts {
            let outages = Outages::from([(service(), Outage { tripped_pools: 1, ..Outage::default() })]);
            host.context(|registry, context| registry.receive_outages(context, None, outages));
        }
    }

    pub(crate) fn first_rejection(&self) -> u64 {
        self.rejected.first().copied().unwrap_or(NEVER)
    }

    pub(crate) fn last_rejection(&self) -> u64 {
        self.rejected.last().copied().unwrap_or(NEVER)
    }

    /// The first time at or after `from` at which a call reached the service.
    pub(crate) fn first_call_from(&self, from: u64) -> u64 {
        self.allowed.iter().copied().find(|at| *at >= from).unwrap_or(NEVER)
    }

    /// The longest time between two calls that reached the service.
    pub(crate) fn longest_pause(&self) -> u64 {
        self.allowed.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(NEVER)
    }

    pub(crate) fn allowed_calls(&self) -> u64 {
        self.allowed.len() as u64
    }

    pub(crate) fn successful_probes(&self) -> u64 {
        self.successful_probes
    }

    pub(crate) fn hosts_in_cluster_trip(&self) -> u64 {
        self.world.ids().filter(|host| self.world.number(*host, S).is_some()).count() as u64
    }

    pub(crate) fn half_open_hosts(&self) -> u64 {
        self.world.states(S).into_iter().filter(|state| *state == StateKind::HalfOpen).count() as u64
    }

    pub(crate) fn hosts_that_ramped(&self) -> u64 {
        let changes = self.world.hosts.iter().map(|host| host.changes());
        changes.filter(|of_host| of_host.iter().any(|change| change.to == StateKind::Ramping)).count() as u64
    }

    pub(crate) fn hosts_that_warn(&self) -> u64 {
        let exceeded =
            self.world.hosts.iter().filter_map(|host| host.registry.services().exceeded(host.now, &service()));
        exceeded.count() as u64
    }

    /// The timeout that the last permit gave its client.
    pub(crate) fn granted_timeout(&self) -> u64 {
        self.timeout.map_or(NEVER, millis)
    }
}

pub(crate) fn world(config: &Config, hosts: usize) -> World {
    let mut world = World::with(hosts, &config.policy_of(&service()), |cluster| {
        cluster.authority = config.cluster.authority.value;
        cluster.shortest_span = config.cluster.sustained.value.index();
        cluster.recovery_timeout = config.cluster.recovery_timeout.value;
    });
    world.step_ms = STEP_MS;
    world
}

fn service() -> ServiceName {
    ServiceName::parse(S).expect("the name is valid")
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("it fits")
}
