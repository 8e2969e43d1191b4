//! Proxies that follow the agents' decisions, and health checks.

use serde::{Deserialize, Serialize};

/// The proxies of all hosts, and the health checks of one service or of all unhealthy ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mesh {
    /// The proxies, sorted by host.
    pub proxies: Vec<HostProxy>,
    /// The health checks, sorted by service.
    pub checks: Vec<CheckedService>,
}

/// A proxy on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct HostProxy {
    /// The name of the host.
    pub node: String,
    /// The type of proxy.
    pub proxy: ProxyKind,
    /// Whether the proxy enforces the agent's decisions.
    pub state: ProxyState,
}

/// The type of a proxy.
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

/// Whether a proxy enforces its agent's decisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ProxyState {
    /// The proxy is in contact with the agent, and does not forward rejected calls.
    Obeys,
    /// The proxy has lost contact with the agent.
    OutOfTouch,
    /// The proxy still forwards calls that it should reject.
    Disobeys,
}

/// The health check results of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct CheckedService {
    /// The name of the service.
    pub service: String,
    /// The number of hosts that run the check.
    pub hosts: u32,
    /// The number of hosts whose latest check failed.
    pub failing: u32,
    /// The error of this host's latest check, if it failed or could not start.
    pub wrong: Option<String>,
}

impl ProxyKind {
    /// Returns the product's official name, such as `HAProxy`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::HaProxy => "HAProxy",
            Self::Envoy => "Envoy",
            Self::Nginx => "nginx",
        }
    }
}
