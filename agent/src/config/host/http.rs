//! Settings of the agent's HTTP interface: a socket beside the agent's own, and an address for browsers and Prometheus.
//!
//! The address is off by default, and a bare port means loopback, so the list of services that a host calls stays
//! private unless configured otherwise.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use super::SocketPath;
use super::source::{Flag, Overrides, Source, Sourced};
use super::token::Token;
use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::setting::{FilePath, ScalarSetting, Setting, Shown, Wrong, texts};
use crate::config::yaml::tree::{Scalar, ScalarKind, Value};

/// Where the agent speaks HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpSettings {
    pub socket: Sourced<HttpSocket>,
    /// An address, if there is to be one.
    pub listen: Sourced<Option<SocketAddr>>,
    /// The file with the token that allows more than reading over the address.
    pub token_file: Sourced<Option<PathBuf>>,
    /// The content of `token_file`. The daemon fills it in, because this module reads no files.
    pub token: Option<Token>,
    /// Names besides `localhost` that the `Host` header may have on a loopback address.
    pub allowed_hosts: Sourced<Vec<String>>,
}

/// The socket for HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HttpSocket {
    /// In the directory of the agent's own.
    Beside,
    /// Elsewhere.
    At(PathBuf),
    /// Nowhere.
    Off,
}

impl HttpSettings {
    pub(crate) fn read(found: Option<&Found<'_>>, findings: &mut Findings) -> Self {
        let mut settings = Self::default();
        let Some(found) = found else { return settings };
        if let Value::Scalar(scalar) = &found.node.value {
            if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" {
                settings.socket = Sourced { value: HttpSocket::Off, source: Source::File(found.position()) };
            } else {
                found.refuse(findings, "a map of keys and values or off");
            }
            return settings;
        }
        let section = found.section(&["socket", "listen", "token_file", "allowed_hosts"], findings);
        settings.socket = Sourced::read(&section, "socket", HttpSocket::Beside, findings, |socket| socket);
        settings.listen = Sourced::read(&section, "listen", None, findings, |address: Option<Address>| {
            address.map(|Address(address)| address)
        });
        settings.token_file = Sourced::read(&section, "token_file", None, findings, |FilePath(path)| Some(path));
        settings.allowed_hosts =
            Sourced::read(&section, "allowed_hosts", Vec::new(), findings, |HostNames(names)| names);
        settings
    }

    pub(crate) fn apply(&mut self, overrides: &Overrides, findings: &mut Findings) {
        self.listen.replace(Flag::HttpListen, overrides.http_listen.as_ref(), findings, |address: Option<Address>| {
            address.map(|Address(address)| address)
        });
    }
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            socket: Sourced::default(HttpSocket::Beside),
            listen: Sourced::default(None),
            token_file: Sourced::default(None),
            token: None,
            allowed_hosts: Sourced::default(Vec::new()),
        }
    }
}

impl ScalarSetting for HttpSocket {
    fn expected() -> String {
        format!("{} or off", SocketPath::expected())
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let path: Option<SocketPath> = ScalarSetting::parse(scalar)?;
        Ok(path.map_or(Self::Off, |SocketPath(path)| Self::At(path)))
    }

    fn shown(&self) -> Shown {
        match self {
            Self::Beside => Shown::Nothing,
            Self::At(path) => Shown::Text(path.display().to_string()),
            Self::Off => Shown::Plain("off".to_owned()),
        }
    }
}

/// An address, or a port of loopback.
pub(crate) struct Address(pub(crate) SocketAddr);

impl ScalarSetting for Address {
    fn expected() -> String {
        "an address and a port such as 127.0.0.1:7374, or a port".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let port = scalar.text.parse::<u16>().map(|port| SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port));
        port.or_else(|_no_port| ScalarSetting::parse(scalar)).map(Self)
    }

    fn shown(&self) -> Shown {
        ScalarSetting::shown(&self.0)
    }
}

/// Host names without ports, in lower case.
struct HostNames(Vec<String>);

impl Setting for HostNames {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        let names = texts(found, ALLOWED_HOSTS_MAX, "a list of host names such as [breakerd.example]", findings)?;
        for (item, name) in &names {
            if name.is_empty() || !name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b)) {
                item.refuse(findings, "a host name such as breakerd.example, without a scheme, a port or a wildcard");
            }
        }
        Some(Self(names.iter().map(|(_, name)| name.to_ascii_lowercase()).collect()))
    }

    fn shown(&self) -> Shown {
        Shown::List(self.0.clone())
    }
}

/// Most allowed hosts. Each request is compared with all of them.
const ALLOWED_HOSTS_MAX: usize = 64;
