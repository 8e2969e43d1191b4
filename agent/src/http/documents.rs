//! Request and response types that the client library's documents do not cover.

use std::time::SystemTime;

use breaker_client::wire::{Action, KeyChange, Member, Origin, Outcome};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::millis::Millis;

/// Which services are wanted.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ServicesQuery {
    /// Only services whose name sorts after this one: the `next` of the page before.
    pub(super) after: Option<String>,
    /// At most so many: 1 to 10000, 1000 if left out.
    #[schemars(range(min = 1, max = 10000))]
    pub(super) limit: Option<u32>,
    /// Whether to add what the other agents say, and services that only they speak of.
    #[serde(default)]
    pub(super) peers: bool,
}

/// Which events are wanted.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Since {
    /// Only to this service.
    pub(super) service: Option<String>,
    /// Only after the event with this id.
    pub(super) after: Option<String>,
    /// Only those of so long ago at most, such as 10m.
    pub(super) since: Option<String>,
    /// At most so many: 1 to 1000, 100 if left out.
    #[schemars(range(min = 1, max = 1000))]
    pub(super) limit: Option<u32>,
}

/// Whose past is wanted.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PastOf {
    /// Only of this service.
    pub(super) service: Option<String>,
    /// Of all hosts together, or of this one.
    #[serde(default)]
    pub(super) cluster: bool,
}

/// Which settings are wanted.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// Only what holds for this service.
    pub(super) service: Option<String>,
}

/// The question before a call.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Acquire {
    /// The service to be called.
    #[schemars(length(min = 1, max = 200))]
    pub(super) service: String,
    /// How long the call may take at most, in milliseconds, if that is known.
    #[schemars(with = "Option<f64>", range(min = 0.001, max = 86400000))]
    pub(super) timeout_ms: Option<Millis>,
}

/// How a call went. Either with a permit, or with the service that was called without one.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Report {
    /// The permit of the call.
    pub(super) permit: Option<String>,
    /// The service, if the call had no permit.
    pub(super) service: Option<String>,
    /// The service that made the call, so that the first cause of slow calls is found.
    #[schemars(length(min = 1, max = 200))]
    pub(super) caller: Option<String>,
    /// How it ended.
    pub(super) outcome: Outcome,
    /// How long it took, in milliseconds.
    #[schemars(with = "Option<f64>", range(min = 0, max = 86400000))]
    pub(super) duration_ms: Option<Millis>,
    /// The kind of failure in a word, such as connect or http_503.
    #[schemars(length(max = 64))]
    pub(super) kind: Option<String>,
    /// How long the service asked its callers to wait (Retry-After), in milliseconds.
    #[schemars(with = "Option<f64>", range(min = 0))]
    pub(super) retry_after_ms: Option<Millis>,
    /// Whose fault a failure was.
    #[serde(default)]
    pub(super) origin: Origin,
}

/// What an operator wants.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Operate {
    /// The service.
    #[schemars(length(min = 1, max = 200))]
    pub(super) service: String,
    /// What to do with it.
    pub(super) action: Action,
    /// Whether on every host of the cluster, also on those that start later, or on this one only.
    #[serde(default)]
    pub(super) cluster: bool,
    /// How long it holds, in milliseconds; left out, until another action. Not for the actions that are over at once.
    #[schemars(with = "Option<f64>", range(min = 1))]
    pub(super) for_ms: Option<Millis>,
    /// Why, for whoever looks later.
    pub(super) reason: Option<String>,
}

/// A change of the keys of gossip.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangeKeys {
    /// What to change.
    pub(super) change: KeyChange,
    /// Also if that locks hosts out.
    #[serde(default)]
    pub(super) force: bool,
}

/// The agents of the cluster.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Members {
    /// This one first.
    pub(super) members: Vec<Member>,
}

#[expect(clippy::disallowed_methods, reason = "people read when something happened, and no decision rests on it")]
pub(super) fn wall_clock() -> SystemTime {
    SystemTime::now()
}
