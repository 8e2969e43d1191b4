//! Proxies that follow the agents' decisions, and health checks. Since version 9 of the protocol.

use serde::{Deserialize, Serialize};

/// The proxies of all hosts, and the health checks of a service or of those in trouble.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mesh {
    /// In order of host.
    pub proxies: Vec<HostProxy>,
    /// In order of service.
    pub checks: Vec<CheckedService>,
}

/// A proxy of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct HostProxy {
    /// The host.
    pub node: String,
    /// The program.
    pub proxy: ProxyKind,
    /// Whether it does what the agent says.
    pub state: ProxyState,
}

/// Which program a proxy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum ProxyKind {
    /// HAProxy.
    HaProxy,
    /// Envoy.
    Envoy,
    /// nginx.
    Nginx,
}

/// Whether a proxy does what its agent says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ProxyState {
    /// It asks, and sends nothing where calls are refused.
    Obeys,
    /// It does not ask any more.
    OutOfTouch,
    /// It goes on sending calls to a service that is refused.
    Disobeys,
}

/// What health checks say of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct CheckedService {
    /// Its path.
    pub service: String,
    /// The hosts that ping it.
    pub hosts: u32,
    /// Those whose last ping failed.
    pub failing: u32,
    /// What was wrong with the answering host's last ping, if it failed or could not start.
    pub wrong: Option<String>,
}

impl ProxyKind {
    /// Its name as its makers write it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::HaProxy => "HAProxy",
            Self::Envoy => "Envoy",
            Self::Nginx => "nginx",
        }
    }
}
