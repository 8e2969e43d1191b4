//! Request and response types that the client library's documents do not cover.

use std::time::SystemTime;

use breaker_client::wire::{Action, KeyChange, Member, Origin, Outcome};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::millis::Millis;

/// Selects a page of services.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ServicesQuery {
    /// Only services whose name sorts after this one: the `next` of the previous page.
    pub(super) after: Option<String>,
    /// The maximum number of services, 1 to 10000. Default: 1000.
    #[schemars(range(min = 1, max = 10000))]
    pub(super) limit: Option<u32>,
    /// Whether to include peers' reports, and services that only peers know.
    #[serde(default)]
    pub(super) peers: bool,
}

/// Selects events.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Since {
    /// Only events of this service.
    pub(super) service: Option<String>,
    /// Only after the event with this id.
    pub(super) after: Option<String>,
    /// Only events within this period, such as 10m.
    pub(super) since: Option<String>,
    /// The maximum number of events, 1 to 1000. Default: 100.
    #[schemars(range(min = 1, max = 1000))]
    pub(super) limit: Option<u32>,
}

/// Selects a history.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PastOf {
    /// Only of this service.
    pub(super) service: Option<String>,
    /// Whether to sum over all hosts instead of this one alone.
    #[serde(default)]
    pub(super) cluster: bool,
}

/// Selects settings.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// Only the effective settings of this service.
    pub(super) service: Option<String>,
}

/// A request for a permit.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Acquire {
    /// The service to be called.
    #[schemars(length(min = 1, max = 200))]
    pub(super) service: String,
    /// The caller's namespace. Default: the agent's, if it has one.
    #[schemars(length(max = 63))]
    pub(super) namespace: Option<String>,
    /// The call's timeout in milliseconds, if known.
    #[schemars(with = "Option<f64>", range(min = 0.001, max = 86400000))]
    pub(super) timeout_ms: Option<Millis>,
}

/// The outcome of a call. It names either the permit, or the service if the call had none.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Report {
    /// The permit of the call.
    pub(super) permit: Option<String>,
    /// The service, if the call had no permit.
    pub(super) service: Option<String>,
    /// The service that made the call, used to find the first cause of a slowdown.
    #[schemars(length(min = 1, max = 200))]
    pub(super) caller: Option<String>,
    /// The caller's namespace. Default: the agent's, if it has one.
    #[schemars(length(max = 63))]
    pub(super) namespace: Option<String>,
    /// The outcome.
    pub(super) outcome: Outcome,
    /// How long it took, in milliseconds.
    #[schemars(with = "Option<f64>", range(min = 0, max = 86400000))]
    pub(super) duration_ms: Option<Millis>,
    /// The kind of failure, such as connect or http_503.
    #[schemars(length(max = 64))]
    pub(super) kind: Option<String>,
    /// How long the service asked its callers to wait (Retry-After), in milliseconds.
    #[schemars(with = "Option<f64>", range(min = 0))]
    pub(super) retry_after_ms: Option<Millis>,
    /// Whether the service or this host caused the failure.
    #[serde(default)]
    pub(super) origin: Origin,
}

/// An operator's command.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Operate {
    /// The service.
    #[schemars(length(min = 1, max = 200))]
    pub(super) service: String,
    /// The namespace in which to resolve `service`. Without one, `service` is a full name.
    #[schemars(length(max = 63))]
    pub(super) namespace: Option<String>,
    /// The action.
    pub(super) action: Action,
    /// Whether it applies to all hosts, including those that start later, instead of this one alone.
    #[serde(default)]
    pub(super) cluster: bool,
    /// Whether it applies to all hosts of all regions. The answer counts only the hosts of this region.
    #[serde(default)]
    pub(super) fleet: bool,
    /// Whether it also applies to all names below the service, including those that appear later.
    #[serde(default)]
    pub(super) recursive: bool,
    /// The duration in milliseconds. Default: until another action. Not allowed for force_close and reset.
    #[schemars(with = "Option<f64>", range(min = 1))]
    pub(super) for_ms: Option<Millis>,
    /// The reason, shown with the override.
    pub(super) reason: Option<String>,
}

/// A change of the gossip keys.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangeKeys {
    /// What to change.
    pub(super) change: KeyChange,
    /// Whether to proceed even if the change locks hosts out.
    #[serde(default)]
    pub(super) force: bool,
}

/// The agents of the cluster.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Members {
    /// This agent is listed first.
    pub(super) members: Vec<Member>,
}

#[expect(clippy::disallowed_methods, reason = "people read when something happened, and no decision rests on it")]
pub(super) fn wall_clock() -> SystemTime {
    SystemTime::now()
}
