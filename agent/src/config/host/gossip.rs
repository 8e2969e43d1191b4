//! Gossip settings: addresses, seeds, and the checks that keep gossip on loopback unless there is a key.
//!
//! An agent gossips only if it is asked to, because every local user can join a cluster that has no key. Nothing leaves
//! the machine until an address and a keyring are set. Port 7373 is arbitrary, but avoids those of Serf, Consul and Docker
//! (7946, 8301).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use super::PlainName;
use super::source::{Flag, Overrides, Source, Sourced};
use crate::config::yaml::error::Findings;
use crate::config::yaml::section::{Found, Section};
use crate::config::yaml::setting::{ScalarSetting, Setting, Shown, Wrong, texts};
use crate::config::yaml::tree::{Scalar, ScalarKind, Value, quoted};
use crate::config::yaml::unit::{Between, millis};
use crate::core::name::HOST_NAME_MAX;

/// How this agent gossips.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipSettings {
    /// False for `off`, with which the other settings have no effect. See [`Config::gossips`](crate::config::Config::gossips).
    pub on: Sourced<bool>,
    /// The UDP address to bind.
    pub listen: Sourced<SocketAddr>,
    /// Where others reach it; where it listens if nothing is written.
    pub advertise: Sourced<Option<SocketAddr>>,
    /// The peers to contact first; at most [`SEEDS_MAX`].
    pub seeds: Sourced<Vec<Seed>>,
    /// Agents of other clusters are not heard.
    pub cluster: Sourced<PlainName>,
    /// How often it exchanges state; [`INTERVAL_MIN`] to [`INTERVAL_MAX`]. Shorter finds out sooner what an alert
    /// missed, and costs as much more traffic.
    pub interval: Sourced<Duration>,
    /// The file with the keys; needed beyond loopback.
    pub keyring: Sourced<Option<PathBuf>>,
}

/// A host and a port to call: `10.0.0.5:7373`, `[::1]:7373` or `a.example.org:7373`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed(String);

impl GossipSettings {
    pub(crate) fn read(found: Option<&Found<'_>>, findings: &mut Findings) -> Self {
        let mut settings = Self::default();
        let Some(found) = found else { return settings };
        if let Value::Scalar(scalar) = &found.node.value {
            if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" {
                settings.on = Sourced { value: false, source: Source::File(found.position()) };
            } else {
                found.refuse(findings, "a map of keys and values or off");
            }
            return settings;
        }
        let section = found.section(KEYS, findings);
        settings.read_addresses(&section, findings);
        settings.cluster = Sourced::read(&section, "cluster", settings.cluster.value, findings, |name| name);
        settings.interval = Sourced::read(
            &section,
            "interval",
            settings.interval.value,
            findings,
            |Between::<{ millis(INTERVAL_MIN) }, { millis(INTERVAL_MAX) }>(interval)| interval,
        );
        settings
    }

    /// Reads the keys that the gossip of a pool and of a fleet have in common.
    pub(super) fn read_addresses(&mut self, section: &Section<'_>, findings: &mut Findings) {
        self.listen = Sourced::read(section, "listen", self.listen.value, findings, |address| address);
        self.advertise = Sourced::read(section, "advertise", None, findings, Some);
        self.seeds = Sourced::read(section, "seeds", Vec::new(), findings, |seeds| seeds);
        self.keyring = Sourced::read(section, "keyring", None, findings, |KeyringPath(path)| Some(path));
    }

    pub(crate) fn apply(&mut self, overrides: &Overrides, findings: &mut Findings) {
        if let Some(given) = &overrides.gossip_listen {
            let on = given.text != "off";
            self.on = Sourced { value: on, source: given.source(Flag::GossipListen) };
            if on {
                self.listen.replace(Flag::GossipListen, Some(given), findings, |address| address);
            }
        }
        let mut seeds: Sourced<Vec<Seed>> = Sourced::default(Vec::new());
        for given in &overrides.seeds {
            let mut one: Sourced<Option<Seed>> = Sourced::default(None);
            one.replace(Flag::Seed, Some(given), findings, Some);
            seeds.value.extend(one.value);
            seeds.source = given.source(Flag::Seed);
        }
        if seeds.value.len() > SEEDS_MAX {
            seeds.source.complain(findings, "gossip.seeds", format!("at most {SEEDS_MAX}, got {}", seeds.value.len()));
        } else if !overrides.seeds.is_empty() {
            self.seeds = seeds;
        }
    }

    /// Whether an address, a seed or a keyring is named.
    pub(crate) fn is_requested(&self) -> bool {
        self.listen.source != Source::Default
            || self.advertise.value.is_some()
            || !self.seeds.value.is_empty()
            || self.keyring.value.is_some()
    }

    /// Reports settings that contradict each other. `section` is where they are written.
    pub(crate) fn check(&self, section: &str, findings: &mut Findings) {
        if !self.on.value {
            return;
        }
        let listen = (self.listen.source, "listen", self.listen.value);
        let advertise = self.advertise.value.map(|address| (self.advertise.source, "advertise", address));
        let mut complain =
            |source: Source, key: &str, what| source.complain(findings, &format!("{section}.{key}"), what);
        if let Some((source, key, address)) = advertise
            && (address.ip().is_unspecified() || address.port() == 0)
        {
            complain(source, key, format!("{address} is not reachable by peers"));
        } else if advertise.is_none() && self.listen.value.ip().is_unspecified() {
            let what =
                format!("with {}, set {section}.advertise to the address at which peers reach this agent", listen.2);
            complain(listen.0, listen.1, what);
        }
        let seeds = self.seeds.value.iter().filter_map(Seed::address);
        let called = seeds.map(|address| (self.seeds.source, "seeds", address));
        let addresses = advertise.into_iter().chain(called).chain([listen]);
        for (source, key, address) in addresses.filter(|(.., address)| !address.ip().is_loopback()) {
            if self.listen.value.ip().is_loopback() {
                complain(source, key, format!("{address} is not on loopback, but {section}.listen ({}) is", listen.2));
            }
            if self.keyring.value.is_none() {
                let what = format!(
                    "{address} is not on loopback and requires a {section}.keyring (generate one with breakerd keygen)"
                );
                complain(source, key, what);
            }
        }
    }
}

impl Default for GossipSettings {
    fn default() -> Self {
        Self {
            on: Sourced::default(true),
            listen: Sourced::default(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), PORT)),
            advertise: Sourced::default(None),
            seeds: Sourced::default(Vec::new()),
            cluster: Sourced::default(PlainName::constant("breakerd")),
            interval: Sourced::default(INTERVAL),
            keyring: Sourced::default(None),
        }
    }
}

impl Seed {
    /// `host:port`, as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The address, if it is one and needs no look-up.
    pub fn address(&self) -> Option<SocketAddr> {
        self.0.parse().ok()
    }
}

impl ScalarSetting for Seed {
    fn expected() -> String {
        "a host and a port such as 10.0.0.5:7373".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let text = &bracketed(&scalar.text);
        let (host, port) = text.rsplit_once(':').ok_or(Wrong::Else)?;
        let port_good = port.bytes().all(|b| b.is_ascii_digit()) && port.parse::<u16>().is_ok_and(|port| port > 0);
        let name = |b: u8| b.is_ascii_alphanumeric() || b".-_".contains(&b);
        let is_name = (1..=HOST_NAME_MAX).contains(&host.len()) && host.bytes().all(name);
        let is_address = text.parse::<SocketAddr>().is_ok_and(|address| !address.ip().is_unspecified());
        let looks_like_address = host.bytes().all(|b| b.is_ascii_digit() || b == b'.');
        let good = port_good && (is_address || is_name && !looks_like_address);
        if good { Ok(Self(text.clone())) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.clone())
    }
}

impl ScalarSetting for SocketAddr {
    fn expected() -> String {
        "an address and a port such as 127.0.0.1:7373".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        bracketed(&scalar.text).parse().map_err(|_not_an_address| Wrong::Else)
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.to_string())
    }
}

/// Adds the brackets to an IPv6 address with a port. Kubernetes expands `$(ADDRESS):7373` without them.
fn bracketed(text: &str) -> String {
    match text.rsplit_once(':') {
        Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
        _ => text.to_owned(),
    }
}

impl Setting for Vec<Seed> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        let mut seeds = Self::new();
        for (item, text) in texts(found, SEEDS_MAX, "a list of hosts with ports such as [10.0.0.5:7373]", findings)? {
            match <Seed as Setting>::read(&item, findings) {
                Some(seed) if seeds.contains(&seed) => {
                    item.complain(findings, format!("{} is listed twice", quoted(text)));
                }
                Some(seed) => seeds.push(seed),
                None => {}
            }
        }
        Some(seeds)
    }

    fn shown(&self) -> Shown {
        Shown::List(self.iter().map(|seed| seed.0.clone()).collect())
    }
}

struct KeyringPath(PathBuf);

impl ScalarSetting for KeyringPath {
    fn expected() -> String {
        "the path of a file".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let fits = (1..=PATH_MAX).contains(&scalar.text.len()) && !scalar.text.contains('\0');
        if fits && scalar.kind == ScalarKind::Text { Ok(Self(PathBuf::from(&scalar.text))) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.display().to_string())
    }
}

const KEYS: &[&str] = &["listen", "advertise", "seeds", "cluster", "interval", "keyring"];

const PORT: u16 = 7373;

const INTERVAL: Duration = Duration::from_millis(500);

/// Shortest interval: below this, exchanges with a few hundred peers would overlap.
pub const INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Longest interval: peers unheard for a minute are forgotten.
pub const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Most seeds: one that answers is enough, and each unknown name is a look-up at the start.
pub const SEEDS_MAX: usize = 100;

/// Longest path: Linux's `PATH_MAX`.
const PATH_MAX: usize = 4_095;
