//! The configuration: turns an optional YAML file into validated values.
//!
//! `yaml` reads the file, `host` has the settings of the agent, and `policy` those of services. All of this is pure: the
//! caller reads the file, finds the host name and prints. All errors are listed at once, each with file, line, column
//! and key.
//!
//! **Invariant:** nothing but [`Config::load_tree`] makes a policy from text, so that what the core is given was checked.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use breaker_client::encoding::decode;

use crate::core::checks::CHECKS_MAX;
use crate::core::name::ServiceName;
use crate::core::policy::{Policy, PolicyResolver, ResolvedPolicy};

use self::policy::layer::IN_A_POLICY;
use self::policy::services::{Listed, NamedLayer, Services};
use self::yaml::error::Findings;
use self::yaml::section::{Found, one_of};
use self::yaml::setting::{ScalarSetting, Shown, Wrong, one_word_of};
use self::yaml::tree::{Node, Scalar};

pub use self::amend::{AmendError, Amended, amended_file};
pub use self::host::cluster::{ClusterSettings, Sustained};
pub use self::host::fleet::FleetSettings;
pub use self::host::gossip::{GossipSettings, INTERVAL_MAX, INTERVAL_MIN, SEEDS_MAX, Seed};
pub use self::host::http::{HttpSettings, HttpSocket};
pub use self::host::proxies::{ProxyDoor, ProxySettings};
pub use self::host::source::{Flag, Given, GivenBy, Overrides, Source, Sourced};
pub use self::host::token::Token;
pub use self::host::{NodeSettings, Owner, PlainName, Principal, SocketMode, SocketSettings};
pub use self::naming::Naming;
pub use self::policy::fallback::{Fallback, Monitoring};
pub use self::policy::health_check::{HealthCheck, Ping, RequestHead, Server, Statuses, Tls};
pub use self::policy::keywords::{RECOVERY_MAX, RECOVERY_MIN};
pub use self::policy::tuning::Tuning;
pub use self::schema::schema;
pub use self::secrets::redact_errors;
pub use self::show::Listing;
pub use self::update::Update;
pub use self::yaml::error::{ConfigError, ConfigErrors, Position};
pub use crate::core::name::Namespace;

mod amend;
mod host;
pub mod import;
mod naming;
pub mod nginx;
mod policy;
mod salvage;
mod schema;
mod secrets;
mod show;
mod update;
pub mod yaml;

#[cfg(test)]
mod tests;

/// All settings of an agent.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// This agent's identity.
    pub node: NodeSettings,
    /// The socket it answers on.
    pub socket: SocketSettings,
    /// Where it speaks HTTP.
    pub http: HttpSettings,
    /// The integration with proxies on this host.
    pub proxies: ProxySettings,
    pub gossip: GossipSettings,
    /// Set on a gateway.
    pub fleet: Option<FleetSettings>,
    /// How it judges together with others.
    pub cluster: ClusterSettings,
    /// Whether calls may be made to fail on purpose.
    pub drills: Sourced<Drills>,
    /// What happens to services that are not listed.
    pub unknown_services: Sourced<UnknownServices>,
    file: String,
    services: Services,
    naming: Naming,
    health_checks: Arc<BTreeMap<ServiceName, HealthCheck>>,
    health_checks_skipped: usize,
    is_salvaged: bool,
}

/// What happens to services that are not listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownServices {
    /// They have the defaults.
    Admit,
    /// They are rejected, except for those that match a pattern or are below a listed one.
    Refuse,
}

/// Whether calls may be made to fail on purpose, to see what the breakers do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drills {
    /// Never.
    Off,
    /// When an operator says so.
    On,
    /// Also by themselves: each service that the file names once a week, in its quietest hour.
    Weekly,
}

impl PolicyResolver for Config {
    fn resolve_policy(&self, service: &ServiceName) -> ResolvedPolicy {
        ResolvedPolicy { policy: self.policy_of(service), is_admitted: self.admits(service) }
    }
}

impl Config {
    /// Reads a file; `file` is its name as messages give it.
    pub fn load(text: &str, file: &str) -> Result<Self, ConfigErrors> {
        Self::load_tree(&parsed(text, file)?, file)
    }

    /// Loads a file with overrides from flags and variables. Only their combination must be valid.
    ///
    /// # Errors
    /// As [`Config::load_bytes`] and [`Config::apply`].
    pub fn load_with(bytes: &[u8], file: &str, overrides: &Overrides) -> Result<Self, ConfigErrors> {
        let node = parsed(&text_of(bytes, file)?, file)?;
        let mut findings = Findings::default();
        let config = Self::read(&node, file, &mut findings);
        findings.finish(file)?;
        config.apply(overrides)
    }

    /// Loads a configuration that is embedded in another file.
    pub fn load_tree(node: &Node, file: &str) -> Result<Self, ConfigErrors> {
        let mut findings = Findings::default();
        let config = Self::read(node, file, &mut findings);
        config.check_gossip(&mut findings);
        findings.finish(file).map(|()| config)
    }

    /// Reads the bytes of a file.
    ///
    /// # Errors
    /// As [`Config::load`], and if they cannot be decoded.
    pub fn load_bytes(bytes: &[u8], file: &str) -> Result<Self, ConfigErrors> {
        Self::load(&text_of(bytes, file)?, file)
    }

    /// Lets flags and variables replace what the file says, and checks again.
    ///
    /// # Errors
    /// [`ConfigErrors`] lists everything that is wrong with what was given, or with what came of it.
    pub fn apply(mut self, overrides: &Overrides) -> Result<Self, ConfigErrors> {
        let mut findings = Findings::default();
        self.node.apply(overrides, &mut findings);
        if overrides.namespace.is_some() {
            self = self.with_health_checks();
        }
        self.socket.apply(overrides, &mut findings);
        self.http.apply(overrides, &mut findings);
        self.gossip.apply(overrides, &mut findings);
        if findings.count() == 0 {
            self.check_gossip(&mut findings);
        }
        findings.finish(&self.file).map(|()| self)
    }

    /// Whether the agent opens its gossip port: a setting names an address, a seed, a keyring or a fleet, and none says `off`.
    pub fn gossips(&self) -> bool {
        self.gossip.on.value && (self.gossip.is_requested() || self.fleet.is_some())
    }

    /// The policy of a service, admitted or not: the breakers of an admitted service's ancestors need one.
    pub fn policy_of(&self, service: &ServiceName) -> Arc<Policy> {
        Arc::clone(&self.services.effective(service).policy)
    }

    /// How the names of callers in a namespace are resolved. Those that state none are in the agent's, if it has one.
    pub fn naming(&self, stated: Option<&Namespace>) -> Naming {
        self.naming.within(stated.or(self.node.namespace.value.as_ref()))
    }

    /// Whether any policy sets `max_concurrent` or `rate_limit`.
    pub fn has_caps(&self) -> bool {
        self.services.has_caps()
    }

    /// Whether any policy sets `fallback`.
    pub fn has_fallbacks(&self) -> bool {
        self.services.has_fallbacks()
    }

    /// Whether calls to a service are judged at all.
    pub fn admits(&self, service: &ServiceName) -> bool {
        match self.unknown_services.value {
            UnknownServices::Admit => true,
            UnknownServices::Refuse => self.services.lists(service),
        }
    }

    /// Whether the file names the service or has a pattern for it. The defaults do not count.
    pub fn lists(&self, service: &ServiceName) -> bool {
        self.services.lists(service)
    }

    /// Like [`Self::lists`], but a pattern for all services does not count.
    pub fn has_entry(&self, service: &ServiceName) -> bool {
        self.services.has_entry(service)
    }

    /// Whether the name means one service in all namespaces.
    pub fn is_shared(&self, service: &ServiceName) -> bool {
        self.naming.is_shared(service.as_str())
    }

    /// The keys of `services` that apply to none of these services, in the order of the file.
    pub fn unused_keys(&self, services: &[ServiceName]) -> Vec<&str> {
        self.services.unused_keys(services)
    }

    /// The services that the file names, in the order of the file.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.services.layers().iter().skip(1).map(|entry| entry.name.as_str()).filter(|name| !name.ends_with('*'))
    }

    /// The services for which the file names a `rate_limit`, in the agent's own namespace unless the key has one.
    pub fn limited_names(&self) -> BTreeSet<ServiceName> {
        let is_limited = |layer: &&NamedLayer| layer.written.rate_limit.as_ref().is_some_and(|of| of.value.is_some());
        let keys = self.services.layers().iter().skip(1).filter(is_limited).filter(|layer| !layer.name.ends_with('*'));
        keys.filter_map(|layer| self.naming(None).service(ServiceName::parse(&layer.name).ok()?)).collect()
    }

    /// How far the agent may change a service's policy by what it has learned; `None` if not at all.
    pub fn tuning_for(&self, service: &ServiceName) -> Option<Tuning> {
        self.services.effective(service).tune
    }

    /// Whether any policy allows tuning.
    pub fn tunes(&self) -> bool {
        self.services.tune()
    }

    /// Returns a copy with `policy`, a `circuit_breaker` map, layered over the service's settings in place of any
    /// earlier tuning. Returns `None` if they contradict each other.
    pub fn tuned(&self, service: &ServiceName, policy: &str) -> Option<Self> {
        let node = Node::parse(policy).ok()?;
        Some(Self { services: self.services.tuned(service, &Found::top(&node))?, ..self.clone() })
    }

    /// What to do when a call to a service is rejected.
    pub fn fallback_for(&self, service: &ServiceName) -> Option<&Fallback> {
        self.services.effective(service).fallback.as_ref()
    }

    /// Returns the health checks of the services that the file names.
    pub fn health_checks(&self) -> &Arc<BTreeMap<ServiceName, HealthCheck>> {
        &self.health_checks
    }

    /// How many health checks are left out because the file has more than an agent runs.
    pub fn health_checks_skipped(&self) -> usize {
        self.health_checks_skipped
    }

    /// The metrics and alert settings of a service's breaker.
    pub fn monitoring_for(&self, service: &ServiceName) -> Monitoring {
        self.services.effective(service).monitoring
    }

    fn check_gossip(&self, findings: &mut Findings) {
        self.gossip.check("gossip", findings);
        self.fleet.iter().for_each(|fleet| fleet.check(&self.gossip, findings));
    }

    fn read(node: &Node, file: &str, findings: &mut Findings) -> Self {
        let top = Found::top(node).section_among(KEYS, IN_A_POLICY, findings);
        let defaults = top.found("defaults");
        let section = defaults.as_ref().map(|found| found.section_among(&["circuit_breaker"], IN_A_POLICY, findings));
        let inner = section.and_then(|section| section.found("circuit_breaker"));
        let outer = top.found("circuit_breaker");
        if let (Some(outer), Some(inner)) = (&outer, &inner) {
            let line = inner.position().line;
            outer.complain(
                findings,
                format!("means the same as defaults.circuit_breaker (line {line}); write only one of them"),
            );
        }
        let listed = top.found("services").map(|found| Listed::read(&found, findings)).unwrap_or_default();
        let services = Services::build(outer.or(inner).as_ref(), listed, findings);
        let (shared, is_shared_by_default) = services.sharing();
        let config = Self {
            node: NodeSettings::read(top.found("node").as_ref(), findings),
            socket: SocketSettings::read(top.found("socket").as_ref(), findings),
            http: HttpSettings::read(top.found("http").as_ref(), findings),
            proxies: ProxySettings::read(top.found("proxies").as_ref(), findings),
            gossip: GossipSettings::read(top.found("gossip").as_ref(), findings),
            fleet: FleetSettings::read(top.found("fleet").as_ref(), findings),
            cluster: ClusterSettings::read(top.found("cluster").as_ref(), findings),
            drills: Sourced::read(&top, "drills", Drills::Off, findings, |word| word),
            unknown_services: Sourced::read(&top, "unknown_services", UnknownServices::Admit, findings, |word| word),
            file: file.to_owned(),
            services,
            naming: Naming::new(shared, is_shared_by_default),
            health_checks: Arc::default(),
            health_checks_skipped: 0,
            is_salvaged: false,
        };
        config.with_health_checks()
    }

    /// Resolves the health checks once, because merging the layers of every service is too slow for the driver.
    ///
    /// A check has the address of one backend, so that of a plain name applies only in the agent's own namespace.
    fn with_health_checks(self) -> Self {
        let named = self.names().filter_map(|name| ServiceName::parse(name).ok());
        let naming = self.naming(None);
        let mut checks = named.filter_map(|named| {
            let (check, service) = (self.services.health_check(&named)?, naming.service(named.clone())?);
            let written = |service| self.services.merged(service).health_check;
            // A key of the namespace may replace the check, or turn it off.
            (service == named || written(&service) == written(&named)).then_some((service, check))
        });
        let health_checks = Arc::new(checks.by_ref().take(CHECKS_MAX).collect());
        Self { health_checks, health_checks_skipped: checks.count(), ..self }
    }
}

impl Default for Config {
    /// What an agent without a file does.
    fn default() -> Self {
        Self::read(&Node::nothing(), "configuration", &mut Findings::default())
    }
}

fn text_of<'a>(bytes: &'a [u8], file: &str) -> Result<Cow<'a, str>, ConfigErrors> {
    fits(bytes.len(), file)?;
    decode(bytes).map_err(|error| ConfigErrors::only(file, error.into()))
}

fn fits(bytes: usize, file: &str) -> Result<(), ConfigErrors> {
    if bytes <= FILE_BYTES_MAX {
        return Ok(());
    }
    let what = format!("expected a file of at most {} MiB, got more", FILE_BYTES_MAX >> 20);
    Err(ConfigErrors::only(file, ConfigError::at(Position { line: 1, column: 1 }, what)))
}

fn parsed(text: &str, file: &str) -> Result<Node, ConfigErrors> {
    fits(text.len(), file)?;
    Node::parse(text).map_err(|error| ConfigErrors::only(file, error))
}

one_word_of! {
    UnknownServices { "admit" => UnknownServices::Admit, "refuse" => UnknownServices::Refuse }
}

one_word_of! {
    Drills { "off" => Drills::Off, "on" => Drills::On, "weekly" => Drills::Weekly }
}

const KEYS: &[&str] = &[
    "node",
    "socket",
    "http",
    "proxies",
    "gossip",
    "fleet",
    "cluster",
    "circuit_breaker",
    "defaults",
    "services",
    "drills",
    "unknown_services",
];

/// Largest file: what `config show` prints of ten thousand services with as many settings as they may have.
pub const FILE_BYTES_MAX: usize = 64 << 20;
