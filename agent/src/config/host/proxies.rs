//! Settings for the integration with proxies on this host.
//!
//! Everything is off by default. A proxy's own endpoints, such as its statistics, are given as in its configuration: by
//! socket path or address.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::SocketPath;
use super::http::Address;
use super::source::Sourced;
use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::setting::{ScalarSetting, Shown, Wrong};
use crate::config::yaml::tree::Scalar;

/// The integration with proxies on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxySettings {
    /// Where HAProxy's agent checks are answered.
    pub agent_check: Sourced<Option<SocketAddr>>,
    pub haproxy_stats: Sourced<Option<ProxyDoor>>,
    /// The socket that nginx logs to.
    pub nginx_log: Sourced<Option<PathBuf>>,
}

/// Where a proxy of this host can be asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProxyDoor {
    /// A Unix socket.
    Socket(PathBuf),
    /// An address.
    Address(SocketAddr),
}

impl ProxySettings {
    pub(crate) fn read(found: Option<&Found<'_>>, findings: &mut Findings) -> Self {
        let Some(found) = found else { return Self::default() };
        let proxies = found.section(&["agent_check", "haproxy", "nginx"], findings);
        let mut one =
            |section: &str, key: &'static str| proxies.found(section).map(|found| found.section(&[key], findings));
        let (agent_check, haproxy) = (one("agent_check", "listen"), one("haproxy", "stats"));
        let nginx = one("nginx", "log");
        let mut settings = Self::default();
        if let Some(section) = agent_check {
            settings.agent_check = Sourced::read(&section, "listen", None, findings, |address: Option<Address>| {
                address.map(|Address(address)| address)
            });
        }
        if let Some(section) = haproxy {
            settings.haproxy_stats = Sourced::read(&section, "stats", None, findings, |door| door);
        }
        if let Some(section) = nginx {
            settings.nginx_log = Sourced::read(&section, "log", None, findings, |log: Option<LogSocket>| {
                log.map(|LogSocket(path)| path)
            });
        }
        settings
    }
}

impl Default for ProxySettings {
    fn default() -> Self {
        Self {
            agent_check: Sourced::default(None),
            haproxy_stats: Sourced::default(None),
            nginx_log: Sourced::default(None),
        }
    }
}

/// A socket that nginx finds wherever it was started.
struct LogSocket(PathBuf);

impl ScalarSetting for LogSocket {
    fn expected() -> String {
        "an absolute socket path, such as /run/breakerd/nginx.log".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        match SocketPath::parse(scalar)? {
            SocketPath(path) if path.is_absolute() => Ok(Self(path)),
            SocketPath(_) => Err(Wrong::Else),
        }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.display().to_string())
    }
}

impl ScalarSetting for ProxyDoor {
    fn expected() -> String {
        "the path of a socket, or an address and a port such as 127.0.0.1:9901".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        if let Ok(Address(address)) = Address::parse(scalar) {
            return Ok(Self::Address(address));
        }
        match SocketPath::parse(scalar)? {
            SocketPath(path) if path.is_absolute() => Ok(Self::Socket(path)),
            SocketPath(_) => Err(Wrong::Else),
        }
    }

    fn shown(&self) -> Shown {
        match self {
            Self::Socket(path) => Shown::Text(path.display().to_string()),
            Self::Address(address) => ScalarSetting::shown(address),
        }
    }
}
