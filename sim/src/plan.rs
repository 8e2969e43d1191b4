//! A validated scenario as plain data: hosts, services, faults and expectations. `scenario::file` reads it from YAML.

pub mod application;
pub mod demand;
pub mod pattern;
pub mod routing;
pub mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use breaker_agent::config::Config;
use breaker_agent::core::switches::RuleSwitches;
use breaker_client::wire::Action;

use application::Application;
use demand::DemandCurve;
use pattern::Pattern;
use routing::Routing;
use topology::Topology;

/// What happens to a cluster, fully described but for the seed.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    pub name: String,
    /// How long it goes on, at most. A run may end earlier when nothing more can be learnt.
    pub duration: Duration,
    /// The zones and how many hosts are in each, in order; hosts are h0, h1, … through all of them.
    pub zones: Vec<Zone>,
    /// The links between hosts, and between hosts and services.
    pub link: Link,
    pub topology: Topology,
    /// The agent's configuration. The simulator overrides its identity, addresses and seeds.
    pub agent: Config,
    /// The file that `agent` was read from, if it has its own.
    pub policy_file: Option<PathBuf>,
    /// The services, by name. A service with instances appears only as those.
    pub services: BTreeMap<String, Service>,
    /// The names of the services that have instances.
    pub balanced: BTreeSet<String>,
    /// The kind that callers report for every error of a service, where it is not that of HTTP.
    pub failure_kinds: BTreeMap<String, String>,
    /// The streams of calls to them, including those of applications.
    pub callers: Vec<Callers>,
    /// The applications with worker pools, each before those that it calls.
    pub applications: Vec<Application>,
    /// The faults, in order of time.
    pub faults: Vec<Fault>,
    /// Upper bounds of metrics by name (`brownout_goodput`: a lower one). Times in seconds.
    pub expect: BTreeMap<String, f64>,
    /// Which protections the agents have; all, unless a scenario is to show what happens without one.
    pub switches: RuleSwitches,
    /// The rules that the scenario switches, but that agents no longer have.
    pub retired_rules: Vec<&'static str>,
    /// Whether each host has a disk, from which its agent restores its state after a restart.
    pub saved_state: bool,
    /// Whether a run is compared with its unguarded twin.
    pub has_twin: bool,
    /// Whether that comparison judges the [choice of instances](crate::outcome::choice).
    pub judges_choice: bool,
    /// Whether calls that need no permit are reported in batches.
    pub has_batches: bool,
    /// The callers' figures count the requests from this time on.
    pub measured_from: Duration,
    /// Whether the run ends once the services have recovered.
    pub may_end_early: bool,
    /// Whether all modes get the same requests. The seed alone then decides when each arrives, how much work its calls
    /// take, and which of them meet a random error.
    pub has_fixed_requests: bool,
    pub assumed: Assumptions,
}

/// The values that a capture could not measure, and that nobody has replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assumptions {
    /// Their paths, as `--set` takes them.
    pub keys: BTreeSet<String>,
    /// The values of those that are timeouts.
    pub timeouts: BTreeSet<Duration>,
}

/// Hosts that fail together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    /// Its name; `None` where the scenario has no zones.
    pub name: Option<String>,
    pub hosts: usize,
}

/// What a link does to a datagram.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Link {
    pub latency_min: Duration,
    /// The longest; delays are uniform between.
    pub latency_max: Duration,
    /// The share of gossip's datagrams lost, 0 to 1. Calls are streams and lose nothing.
    pub loss: f64,
}

/// A simulated service: a FIFO queue with one server, or with a pool of workers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Service {
    /// Calls a second. On one server, each takes 0.5 to 1.5 of its inverse.
    pub capacity: f64,
    /// The median of the log-normal latency. It occupies a worker, but not the single server.
    pub latency: Duration,
    pub shape: Shape,
    /// Calls that may wait; one more is refused at once.
    pub queue: usize,
    /// How it comes back from being down.
    pub warmup: Option<Warmup>,
    /// The share of its calls that fails without any fault.
    pub errors: f64,
}

/// How a service handles calls, apart from its size.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shape {
    /// The size of its worker pool; `None` for one server.
    pub workers: Option<usize>,
    /// The standard deviation of the latency's logarithm.
    pub spread: f64,
    /// The share of calls that a cache answers in [`Shape::CACHE_HIT`].
    pub cache_hits: f64,
    /// The time that the network adds to each of its answers, beyond the links.
    pub distance: Duration,
    /// From when and until when its service's name lists it, if it is an instance.
    pub listed: (Duration, Duration),
}

impl Shape {
    pub const CACHE_HIT: Duration = Duration::from_millis(2);

    /// Returns whether callers can find it at that time.
    pub fn is_listed(&self, at: Duration) -> bool {
        (self.listed.0..self.listed.1).contains(&at)
    }

    /// Returns the mean latency in seconds, given its median without a cache.
    pub fn mean(&self, median: Duration) -> f64 {
        let miss = median.as_secs_f64() * (self.spread * self.spread / 2.0).exp();
        self.cache_hits * Self::CACHE_HIT.as_secs_f64() + (1.0 - self.cache_hits) * miss
    }
}

impl Default for Shape {
    /// One call in a hundred takes twice the median.
    fn default() -> Self {
        Self {
            workers: None,
            spread: 0.3,
            cache_hits: 0.0,
            distance: Duration::ZERO,
            listed: (Duration::ZERO, Duration::MAX),
        }
    }
}

/// Capacity grows linearly from `from` to full over `work` successful calls since it came back.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Warmup {
    /// Calls a second at first.
    pub from: f64,
    /// Successful calls until full.
    pub work: f64,
}

/// A stream of requests on each of some hosts; Poisson arrivals.
#[derive(Clone, Debug, PartialEq)]
pub struct Callers {
    /// The service they call.
    pub service: String,
    /// Requests per second on each host.
    pub rate: f64,
    pub pattern: Pattern,
    /// How long a call may take.
    pub timeout: Duration,
    /// Whether the agent is told the timeout with each call.
    pub declares_timeout: bool,
    /// How often a failed call is tried again.
    pub retries: u32,
    pub routing: Routing,
    /// Whether a call continues beyond the policy's timeout, as a blocking call in Java or Python does.
    pub is_blocking: bool,
    /// On which hosts; all where empty.
    pub hosts: Vec<usize>,
    /// Whether an application's workers make these calls. The rate then holds only while nothing fails.
    pub uses_workers: bool,
}

/// Something that goes wrong, from a time on.
#[derive(Clone, Debug, PartialEq)]
pub struct Fault {
    pub at: Duration,
    /// Its duration; `None` if it is permanent or has none of its own.
    pub lasts: Option<Duration>,
    pub what: FaultKind,
}

/// What goes wrong.
#[derive(Clone, Debug, PartialEq)]
pub enum FaultKind {
    /// A service is down.
    ServiceDown { service: String, mode: Down },
    /// This share of its calls fails, with an error or without any answer.
    ServiceErrors { service: String, rate: f64, mode: Down },
    /// It answers every call at once with a status that breakers ignore. The request is lost.
    NotFound { service: String },
    /// It throttles calls above `to` a second, and may say when to retry.
    RateLimit { service: String, to: f64, retry_after: Option<Duration> },
    /// It fails or throttles the calls of these hosts only, or of one named caller on them.
    PerHost { service: String, hosts: Vec<usize>, caller: Option<String>, effect: HostEffect },
    /// Its calls take longer by `by`.
    ServiceSlow { service: String, by: Duration },
    /// Its capacity falls to this share.
    Capacity { service: String, to: f64 },
    /// The requests to a service, to an application or to all are multiplied by `to`.
    Demand { target: Option<String>, to: f64 },
    /// Hosts and services reach only their own group. A service named in none is reached by the first group.
    Partition { groups: Vec<Vec<Endpoint>>, cuts: Cuts },
    /// Datagrams from `from` do not reach `to`.
    OneWay { from: Vec<Endpoint>, to: Vec<Endpoint> },
    /// Calls of these hosts fail, whatever the service.
    SickHost { hosts: Vec<usize>, fails: f64 },
    /// Clients of these hosts report failures of calls that succeeded.
    Liar { hosts: Vec<usize>, service: String },
    /// Gossip's datagrams are lost.
    Loss { share: f64 },
    /// Gossip's datagrams arrive twice.
    Duplicate { share: f64 },
    /// Gossip's datagrams overtake each other: these are held for up to 50 ms.
    Reorder { share: f64 },
    /// Gossip datagrams take longer by `by`.
    Delay { by: Duration },
    /// Agents and applications of these hosts die; they start again after a while.
    Crash { hosts: Vec<usize>, restart_after: Option<Duration> },
    /// These hosts are suspended, then resumed.
    Pause { hosts: Vec<usize> },
    /// Every agent is restarted, one after another.
    RollingRestart { every: Duration },
    /// Gossip of these hosts is dead: its socket fails.
    GossipDead { hosts: Vec<usize> },
    /// An operator runs a command on a host.
    Operator { host: usize, command: Command },
    /// These hosts start for the first time.
    Join { hosts: Vec<usize> },
    /// These hosts shut down and never return.
    Leave { hosts: Vec<usize> },
    /// The wall clocks of these hosts are ahead by this much for the whole run, or behind if it is negative.
    ClockSkew { hosts: Vec<usize>, ahead_ms: i64 },
}

/// What a service does to the calls of some hosts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum HostEffect {
    /// This share fails, with an error or without any answer.
    Errors { rate: f64, mode: Down },
    /// Each host's calls above `to` a second are throttled.
    Quota { to: f64, retry_after: Option<Duration> },
}

/// The traffic that a partition blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cuts {
    All,
    Gossip,
    Calls,
}

/// What an operator does.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Overrides a service or announces its deploy, for the whole cluster. It lasts as long as its fault.
    ClusterOverride { action: Action, service: String },
    /// Reloads the agent's configuration, after replacing it if there is a new one.
    Reload(Option<Box<Config>>),
    /// Installs a new gossip key, makes it the primary key, and removes the old one.
    RotateKeys,
}

/// Something with a network address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    /// A host, by number.
    Host(usize),
    /// A service, by name.
    Service(String),
}

/// How a service is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Down {
    /// Calls are refused at once.
    Refuse,
    /// Calls are never answered.
    Hang,
}

/// How hosts decide about calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// As shipped.
    #[default]
    Gossip,
    /// Like a conventional breaker: each agent decides alone, and admits all calls after its probes.
    Local,
    /// Together, with fixed steps of recovery: 10, 25, 50 and 100 %.
    Steps,
    /// No agent: callers know the capacity. The yardstick.
    Oracle,
    /// No agent: all calls go, whatever becomes of them.
    Unguarded,
    /// No agent: each host has a breaker that opens for about a second.
    ShortBreaker,
    /// No agent: each host throttles itself by its success rate.
    Throttle,
    /// No agent: each host limits its calls in flight.
    Aimd,
}

/// On which network hosts are simulated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FabricKind {
    /// turmoil, up to 50 hosts.
    #[default]
    Turmoil,
    /// Datagrams in memory, up to 1,000 hosts.
    Memory,
}

/// One run, fully described: the same run gives the same trace.
#[derive(Clone, Debug, PartialEq)]
pub struct Run {
    pub scenario: Scenario,
    pub mode: Mode,
    /// On which network.
    pub fabric: FabricKind,
    /// The seed of all randomness.
    pub seed: u64,
}

impl Scenario {
    /// Returns a scenario without hosts, services or faults, for others to fill in.
    pub(crate) fn empty() -> Self {
        Self {
            name: "unnamed".to_owned(),
            duration: Duration::ZERO,
            zones: Vec::new(),
            link: Link { latency_min: Duration::ZERO, latency_max: Duration::ZERO, loss: 0.0 },
            topology: Topology::default(),
            agent: Config::default(),
            policy_file: None,
            services: BTreeMap::new(),
            balanced: BTreeSet::new(),
            failure_kinds: BTreeMap::new(),
            callers: Vec::new(),
            applications: Vec::new(),
            faults: Vec::new(),
            expect: BTreeMap::new(),
            switches: RuleSwitches::ON,
            retired_rules: Vec::new(),
            saved_state: false,
            has_twin: false,
            judges_choice: false,
            has_batches: false,
            measured_from: Duration::ZERO,
            may_end_early: true,
            has_fixed_requests: false,
            assumed: Assumptions::default(),
        }
    }

    /// How many hosts there are.
    pub fn hosts(&self) -> usize {
        self.zones.iter().map(|zone| zone.hosts).sum()
    }

    /// Whether the scenario has operators, saved state, skewed clocks or changes of membership. The status of every agent
    /// is then polled and checked, and the run never ends early.
    pub fn is_operated(&self) -> bool {
        self.saved_state || self.faults.iter().any(|fault| fault.what.is_operational())
    }

    /// Returns the calls per second that a service gets while nothing fails.
    pub fn demand(&self, service: &str) -> f64 {
        self.callers.iter().filter(|line| line.service == service).map(|line| self.calls_of(line)).sum()
    }

    /// Returns whether a library chooses between this instance and others.
    pub fn is_chosen(&self, instance: &str) -> bool {
        self.callers.iter().any(|line| line.service == instance && line.routing.choice.is_some())
    }

    /// Returns the calls per second that a stream makes on all its hosts.
    pub fn calls_of(&self, line: &Callers) -> f64 {
        line.call_rate() * (if line.hosts.is_empty() { self.hosts() } else { line.hosts.len() }) as f64
    }

    /// Returns the lowest and the highest factor by which any demand changes.
    pub fn demand_range(&self) -> (f64, f64) {
        let names = self.services.keys().chain(self.applications.iter().map(|application| &application.name));
        let ranges = names.map(|name| DemandCurve::of(&self.faults, name).range());
        ranges.fold((1.0, 1.0), |(low, high), range| (range.0.min(low), range.1.max(high)))
    }

    /// When a host starts for the first time, if it joins late.
    pub fn joins_at(&self, host: usize) -> Option<Duration> {
        let joins = |fault: &&Fault| matches!(&fault.what, FaultKind::Join { hosts } if hosts.contains(&host));
        self.faults.iter().find(joins).map(|fault| fault.at)
    }

    /// Returns the versions of a host's configuration file, each with the time at which it is written.
    pub fn configs_of(&self, host: usize) -> impl Iterator<Item = (Duration, &Config)> {
        let reloads = self.faults.iter().filter_map(move |fault| match &fault.what {
            FaultKind::Operator { host: on, command: Command::Reload(Some(config)) } if *on == host => {
                Some((fault.at, &**config))
            }
            _ => None,
        });
        std::iter::once((Duration::ZERO, &self.agent)).chain(reloads)
    }

    /// How far a host's wall clock is ahead, in milliseconds.
    pub fn clock_ahead_ms(&self, host: usize) -> i64 {
        let ahead = |fault: &Fault| match &fault.what {
            FaultKind::ClockSkew { hosts, ahead_ms } if hosts.contains(&host) => *ahead_ms,
            _ => 0,
        };
        self.faults.iter().map(ahead).sum()
    }

    /// The zone of a host.
    pub fn zone_of(&self, host: usize) -> Option<&str> {
        let mut first_of_next = 0;
        let zone = self.zones.iter().find(|zone| {
            first_of_next += zone.hosts;
            host < first_of_next
        });
        zone.and_then(|zone| zone.name.as_deref())
    }
}

impl Callers {
    /// Returns the calls per second on each host, without retries.
    pub fn call_rate(&self) -> f64 {
        self.rate * f64::from(self.pattern.fan_out * self.pattern.in_turn)
    }

    /// Returns the service that the scenario names, of which `service` may be an instance.
    pub fn named_service(&self) -> &str {
        match self.service.rsplit_once('/') {
            Some((parent, _)) if !self.routing.other_instances.is_empty() => parent,
            _ => &self.service,
        }
    }

    /// Returns every service and instance that these calls can reach.
    pub fn reached(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.service).chain(self.routing.alternatives())
    }
}

impl Fault {
    /// Returns whether it is in force at a time.
    pub fn is_active(&self, at: Duration) -> bool {
        self.at <= at && self.lasts.is_none_or(|lasts| at < self.at + lasts)
    }
}

impl FaultKind {
    /// Whether only the calls of one named caller fail.
    pub fn strikes_one_caller(&self) -> bool {
        matches!(self, Self::PerHost { caller: Some(_), .. })
    }

    /// Returns whether it is a partition in one direction or both.
    pub fn is_partition(&self) -> bool {
        matches!(self, Self::Partition { .. } | Self::OneWay { .. })
    }

    /// Returns the service of a fault that has exactly one.
    pub fn service(&self) -> Option<&str> {
        match self {
            Self::ServiceDown { service, .. }
            | Self::ServiceErrors { service, .. }
            | Self::NotFound { service }
            | Self::RateLimit { service, .. }
            | Self::PerHost { service, .. }
            | Self::ServiceSlow { service, .. }
            | Self::Capacity { service, .. }
            | Self::Liar { service, .. } => Some(service),
            _ => None,
        }
    }

    /// Whether it belongs to the operation of a cluster, and affects neither services nor the network.
    pub fn is_operational(&self) -> bool {
        matches!(self, Self::Operator { .. } | Self::Join { .. } | Self::Leave { .. } | Self::ClockSkew { .. })
    }
}

impl Command {
    /// The actions that an order can have, by their names in a scenario.
    pub const ACTIONS: [(&'static str, Action); 6] = [
        ("force-open", Action::ForceOpen),
        ("force-close", Action::ForceClose),
        ("disable", Action::Disable),
        ("metrics-only", Action::MetricsOnly),
        ("reset", Action::Reset),
        ("deploy", Action::Deploy),
    ];
}

impl std::fmt::Display for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::ClusterOverride { action, service } => {
                let name = Self::ACTIONS.iter().find(|(_, known)| known == action).map_or("", |(name, _)| name);
                write!(f, "{name} {service}")
            }
            Self::Reload(_) => f.write_str("reload"),
            Self::RotateKeys => f.write_str("rotate-keys"),
        }
    }
}

impl Mode {
    pub const ALL: [Self; 8] = [
        Self::Gossip,
        Self::Local,
        Self::Steps,
        Self::Oracle,
        Self::Unguarded,
        Self::ShortBreaker,
        Self::Throttle,
        Self::Aimd,
    ];

    /// Whether agents decide on the calls.
    pub fn has_agents(self) -> bool {
        matches!(self, Self::Gossip | Self::Local | Self::Steps)
    }

    /// Whether those agents decide together.
    pub fn is_clustered(self) -> bool {
        matches!(self, Self::Gossip | Self::Steps)
    }

    /// The word on the command line and in results.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Gossip => "gossip",
            Self::Local => "local",
            Self::Steps => "steps",
            Self::Oracle => "oracle",
            Self::Unguarded => "unguarded",
            Self::ShortBreaker => "short-breaker",
            Self::Throttle => "throttle",
            Self::Aimd => "aimd",
        }
    }
}

impl FabricKind {
    /// The word on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Turmoil => "turmoil",
            Self::Memory => "memory",
        }
    }
}
