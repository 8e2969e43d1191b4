//! Numbers a scenario's breaker paths, and lists their callers, call rates and timeouts.
//!
//! Breakers exist for every ancestor of a service too, so paths are more than services. Everything that is kept per path
//! is kept under its number: comparing names at every call would be most of what a run does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use breaker_agent::core::cluster::Authority;
use breaker_agent::core::name::ServiceName;
use breaker_agent::core::policy::{Policy, RampPlan, Rate};
use breaker_client::instances::Order;

use crate::plan::application::Application;
use crate::plan::pattern::Pattern;
use crate::plan::routing::is_at_or_below;
use crate::plan::{Callers, Mode, Run, Service};

/// The number of a path: a service, or an ancestor of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PathId(pub(super) usize);

/// A scenario's paths and callers.
pub(crate) struct Roster {
    pub(crate) mode: Mode,
    /// The planned length of the run.
    pub(crate) duration: Duration,
    /// How often agents exchange state.
    pub(crate) interval: Duration,
    /// The mean time that a call and its response spend on the network.
    pub(crate) round_trip: Duration,
    /// Metrics that the scenario bounds itself; the invariants' bounds on them do not apply.
    pub(crate) bounded: BTreeSet<String>,
    /// See [`Scenario::is_operated`](crate::plan::Scenario::is_operated).
    pub(crate) is_operated: bool,
    /// See [`Scenario::has_fixed_requests`](crate::plan::Scenario::has_fixed_requests).
    pub(crate) has_fixed_requests: bool,
    /// See [`Scenario::judges_choice`](crate::plan::Scenario::judges_choice).
    pub(crate) judges_choice: bool,
    pub(crate) saved_state: bool,
    /// Whether agents gossip and follow the cluster's orders.
    pub(crate) follows_overrides: bool,
    pub(crate) applications: Vec<Application>,
    /// The lowest and the highest factor by which any demand changes.
    pub(crate) demand_range: (f64, f64),
    zones: Vec<Option<String>>,
    pools: Vec<Option<usize>>,
    paths: Vec<PathSpec>,
    lines: Vec<(PathId, Callers)>,
}

/// What is known of a path from the start.
struct PathSpec {
    name: String,
    service: Option<Service>,
    failure_kind: Option<String>,
    /// The services at it and below.
    covers: Vec<PathId>,
    /// Itself and its ancestors.
    levels: Vec<PathId>,
    /// Requests a second of each host.
    rates: BTreeMap<usize, f64>,
    /// Its callers and those of the services below it.
    lines: Vec<Callers>,
    /// The shortest timeout among its callers.
    timeout: Duration,
    retries: u32,
    policy: Arc<Policy>,
    /// How often it is pinged, if it is.
    checked_every: Option<Duration>,
    /// The services that its application calls, directly or not.
    dependencies: BTreeSet<PathId>,
    /// The time that its application adds to a request that makes all calls.
    handling: Duration,
}

impl Roster {
    pub(crate) fn of(run: &Run) -> Self {
        let scenario = &run.scenario;
        let mut names = BTreeSet::new();
        for service in scenario.services.keys() {
            names.extend(levels_of(service).map(str::to_owned));
        }
        let names: Vec<String> = names.into_iter().collect();
        let find = |name: &str| names.binary_search_by(|known| known.as_str().cmp(name)).ok().map(PathId);
        let policy = |name: &str| Some(scenario.agent.policy_of(&ServiceName::parse(name).ok()?));
        let checks = scenario.agent.health_checks();
        let paths = names.iter().map(|name| PathSpec {
            name: name.clone(),
            service: scenario.services.get(name).copied(),
            failure_kind: scenario.failure_kinds.get(name).cloned(),
            covers: scenario
                .services
                .keys()
                .filter(|service| is_at_or_below(service, name))
                .filter_map(|s| find(s))
                .collect(),
            levels: levels_of(name).filter_map(find).collect(),
            rates: rates_of(name, scenario.hosts(), &scenario.callers),
            lines: calling(name, &scenario.callers).cloned().collect(),
            timeout: calling(name, &scenario.callers).map(|callers| callers.timeout).min().unwrap_or(PATIENCE),
            retries: calling(name, &scenario.callers).map(|callers| callers.retries).max().unwrap_or_default(),
            policy: policy(name).unwrap_or_default(),
            checked_every: checks.iter().find(|(service, _)| service.as_str() == name).map(|(_, check)| check.interval),
            dependencies: BTreeSet::new(),
            handling: Duration::ZERO,
        });
        let lines = scenario.callers.iter().filter_map(|line| Some((find(&line.service)?, line.clone())));
        Self {
            mode: run.mode,
            duration: scenario.duration,
            interval: scenario.agent.gossip.interval.value,
            round_trip: scenario.link.latency_min + scenario.link.latency_max,
            bounded: scenario.expect.keys().cloned().collect(),
            is_operated: scenario.is_operated(),
            has_fixed_requests: scenario.has_fixed_requests,
            judges_choice: scenario.judges_choice,
            saved_state: scenario.saved_state,
            follows_overrides: run.mode.is_clustered()
                && scenario.agent.gossip.on.value
                && scenario.agent.cluster.authority.value == Authority::Authoritative,
            pools: (0..scenario.hosts()).map(|host| scenario.topology.pool_of(host)).collect(),
            zones: (0..scenario.hosts()).map(|host| scenario.zone_of(host).map(str::to_owned)).collect(),
            paths: paths.collect(),
            lines: lines.collect(),
            applications: scenario.applications.clone(),
            demand_range: scenario.demand_range(),
        }
        .with_dependencies()
    }

    fn with_dependencies(mut self) -> Self {
        for application in self.applications.iter().rev() {
            let Some(path) = self.find(&application.name).filter(|it| self.service(*it).is_some()) else { continue };
            let called = application.reached().filter_map(|service| self.find(service));
            let dependencies = called.flat_map(|it| self.dependencies(it).chain([it])).collect();
            self.paths[path.0].handling = (self.round_trip + self.handling_time(application)).min(self.duration);
            self.paths[path.0].dependencies = dependencies;
        }
        self
    }

    /// Returns the time that a healthy application needs for a request that makes all calls.
    pub(crate) fn handling_time(&self, application: &Application) -> Duration {
        let time = |line: &Callers| Some(self.response_time(self.find(&line.service)?) * line.pattern.in_turn);
        application.latency + application.calls.iter().filter_map(|step| time(step.callers())).sum::<Duration>()
    }

    pub(crate) fn failure_kind(&self, service: PathId) -> Option<&str> {
        self.at(service).failure_kind.as_deref()
    }

    /// Returns the highest share of errors that a path, or a service that it calls, has without any fault.
    pub(crate) fn usual_errors(&self, path: PathId) -> f64 {
        self.relies_on(path).filter_map(|it| self.service(it)).map(|service| service.errors).fold(0.0, f64::max)
    }

    /// Returns the most requests per second that a service can get, with those that other services pass on to it.
    pub(crate) fn peak_rate(&self, service: PathId) -> f64 {
        let lines = self.lines.iter().filter(|(_, line)| line.reached().any(|name| name == self.name(service)));
        let hosts = |line: &Callers| if line.hosts.is_empty() { self.hosts() } else { line.hosts.len() };
        lines.map(|(_, line)| line.rate * hosts(line) as f64).sum::<f64>() * self.demand_range.1
    }

    /// Returns the application that handles a service's calls.
    pub(crate) fn application(&self, service: PathId) -> Option<&Application> {
        self.applications.iter().find(|it| it.name == self.name(service))
    }

    fn dependencies(&self, service: PathId) -> impl Iterator<Item = PathId> {
        self.at(service).dependencies.iter().copied()
    }

    /// Returns the services at a path and below, and all that they call.
    pub(crate) fn relies_on(&self, path: PathId) -> impl Iterator<Item = PathId> {
        self.covers(path).iter().flat_map(|it| self.dependencies(*it).chain([*it]))
    }

    /// Returns the longest time for which a call to a path can hold a permit.
    pub(crate) fn longest_call(&self, path: PathId) -> Duration {
        let turns = |line: &Callers| line.pattern.nested.map_or(1, |_| line.pattern.in_turn);
        let of = |line: &Callers| line.timeout * (1 + line.retries) * turns(line) + line.pattern.hold();
        self.at(path).lines.iter().map(of).max().unwrap_or_default()
    }

    /// Returns the service of an instance, if a library chooses among its instances.
    pub(crate) fn chosen_from(&self, instance: PathId) -> Option<PathId> {
        self.find(self.at(instance).lines.iter().find(|line| line.routing.choice.is_some())?.named_service())
    }

    /// Returns whether a service's callers have connections to its instances, or choose in processes of their own.
    pub(crate) fn has_processes(&self, path: PathId) -> bool {
        let is_own = |line: &&Callers| line.named_service() == self.name(path);
        let mut lines = self.at(path).lines.iter().filter(is_own);
        lines.any(|line| line.routing.connections.is_some() || !line.routing.processes.is_empty())
    }

    /// Returns whether a lookup can lack some of a service's listed instances.
    pub(crate) fn has_partial_lookups(&self, path: PathId) -> bool {
        let mut connections = self.at(path).lines.iter().filter_map(|line| line.routing.connections);
        connections.any(|how| how.addresses < self.covers(path).len())
    }

    /// Returns whether a library takes a path's instances in order.
    pub(crate) fn is_ordered(&self, path: PathId) -> bool {
        self.at(path).lines.iter().any(|line| line.routing.choice == Some(Order::Preference))
    }

    /// Returns whether only applications call a service.
    pub(crate) fn is_internal(&self, service: PathId) -> bool {
        self.at(service).lines.iter().all(|line| line.uses_workers)
    }

    pub(crate) fn find(&self, name: &str) -> Option<PathId> {
        self.paths.binary_search_by(|path| path.name.as_str().cmp(name)).ok().map(PathId)
    }

    /// All paths, in order of name.
    pub(crate) fn paths(&self) -> impl Iterator<Item = PathId> + use<> {
        (0..self.paths.len()).map(PathId)
    }

    /// Those that are services, with what they are.
    pub(crate) fn services(&self) -> impl Iterator<Item = (PathId, Service)> {
        self.paths.iter().enumerate().filter_map(|(at, path)| Some((PathId(at), path.service?)))
    }

    /// Returns the service at a path; `None` for a mere ancestor.
    pub(crate) fn service(&self, path: PathId) -> Option<Service> {
        self.at(path).service
    }

    /// Those that are pinged, and how often.
    pub(crate) fn checked(&self) -> impl Iterator<Item = (PathId, Duration)> {
        self.paths.iter().enumerate().filter_map(|(at, path)| Some((PathId(at), path.checked_every?)))
    }

    pub(crate) fn hosts(&self) -> usize {
        self.zones.len()
    }

    pub(crate) fn zone(&self, host: usize) -> Option<&str> {
        self.zones.get(host)?.as_deref()
    }

    /// The index of a host's pool; `None` outside of a fleet.
    pub(crate) fn pool(&self, host: usize) -> Option<usize> {
        *self.pools.get(host)?
    }

    pub(crate) fn name(&self, path: PathId) -> &str {
        &self.at(path).name
    }

    /// Whether it has no ancestor.
    pub(crate) fn is_top(&self, path: PathId) -> bool {
        self.at(path).levels.len() == 1
    }

    /// The services at a path and below.
    pub(crate) fn covers(&self, path: PathId) -> &[PathId] {
        &self.at(path).covers
    }

    /// A path and its ancestors.
    pub(crate) fn levels(&self, path: PathId) -> &[PathId] {
        &self.at(path).levels
    }

    /// The hosts that call a path, with requests a second.
    pub(crate) fn callers(&self, path: PathId) -> &BTreeMap<usize, f64> {
        &self.at(path).rates
    }

    /// How often one host calls a path, in requests a second.
    pub(crate) fn rate(&self, host: usize, path: PathId) -> f64 {
        self.callers(path).get(&host).copied().unwrap_or_default()
    }

    /// The same in calls a second.
    pub(crate) fn call_rate(&self, host: usize, path: PathId) -> f64 {
        self.lines_to(host, path).map(Callers::call_rate).sum()
    }

    /// The same in requests a second that wait for a response or a timeout. An application may get none, so it is left out.
    /// If the demand changes, it is the lowest rate.
    pub(crate) fn patient_rate(&self, host: usize, path: PathId) -> f64 {
        self.lines_to(host, path)
            .filter(|line| !line.uses_workers)
            .map(|line| line.rate * line.pattern.patient_share() * self.demand_range.0)
            .sum()
    }

    /// The calls a second of all hosts.
    pub(crate) fn demand(&self, path: PathId) -> f64 {
        self.callers(path).keys().map(|host| self.call_rate(*host, path)).sum()
    }

    /// The callers of a path on one host.
    pub(crate) fn lines_to(&self, host: usize, path: PathId) -> impl Iterator<Item = &Callers> {
        self.at(path).lines.iter().filter(move |line| line.hosts.is_empty() || line.hosts.contains(&host))
    }

    /// The patterns of a path's callers on all hosts.
    pub(crate) fn patterns(&self, path: PathId) -> impl Iterator<Item = Pattern> {
        self.at(path).lines.iter().map(|line| line.pattern)
    }

    /// The median time until a healthy service's response arrives.
    pub(crate) fn response_time(&self, service: PathId) -> Duration {
        self.service(service).map_or(Duration::ZERO, |service| service.latency + service.shape.distance)
            + self.round_trip
            + self.at(service).handling
    }

    /// Whether a tripped breaker rejects all calls, unlike in shadow mode or during a rollout.
    pub(crate) fn is_enforced(&self, path: PathId) -> bool {
        self.policy(path).enforce == Rate::ALL
    }

    pub(crate) fn policy(&self, path: PathId) -> &Policy {
        &self.at(path).policy
    }

    pub(crate) fn timeout(&self, path: PathId) -> Duration {
        self.at(path).timeout
    }

    /// How often a failed call of a path is tried again, at most.
    pub(crate) fn retries(&self, path: PathId) -> u32 {
        self.at(path).retries
    }

    /// Calls of a path below which its rates are not judged.
    pub(crate) fn minimum(&self, path: PathId) -> u64 {
        self.at(path).policy.minimum_throughput
    }

    /// The longest time that a breaker stays Open after one failure.
    pub(crate) fn open_max(&self, path: PathId) -> Duration {
        self.at(path).policy.backoff.max
    }

    /// The shares in which a path comes back, where they are given.
    pub(crate) fn steps(&self, path: PathId) -> Option<&[Rate]> {
        match &self.at(path).policy.ramp {
            RampPlan::Steps(steps) => Some(steps),
            RampPlan::Adaptive | RampPlan::Off => None,
        }
    }

    /// The streams of calls of a host.
    pub(crate) fn lines(&self, host: usize) -> impl Iterator<Item = &(PathId, Callers)> {
        self.lines.iter().filter(move |(_, line)| line.hosts.is_empty() || line.hosts.contains(&host))
    }

    fn at(&self, path: PathId) -> &PathSpec {
        self.paths.get(path.0).expect("invariant: numbers of paths come from the roster")
    }
}

fn calling<'a>(path: &'a str, callers: &'a [Callers]) -> impl Iterator<Item = &'a Callers> {
    callers.iter().filter(move |line| is_at_or_below(&line.service, path))
}

fn rates_of(path: &str, hosts: usize, callers: &[Callers]) -> BTreeMap<usize, f64> {
    let mut rates = BTreeMap::new();
    for line in calling(path, callers) {
        for host in (0..hosts).filter(|host| line.hosts.is_empty() || line.hosts.contains(host)) {
            *rates.entry(host).or_default() += line.rate;
        }
    }
    rates
}

/// A name's ancestors from the top, and itself.
fn levels_of(name: &str) -> impl Iterator<Item = &str> {
    let ends = name.match_indices('/').map(|(at, _)| at).chain([name.len()]);
    ends.filter_map(|end| name.get(..end))
}

/// The timeout of a path without callers; any value works.
const PATIENCE: Duration = Duration::from_millis(500);
