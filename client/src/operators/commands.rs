//! Commands on the JSON connection. New requests go here, because the enums of the binary protocol are frozen.

use serde::{Deserialize, Serialize};

use crate::wire::Action;

/// A request that is not a view. The answer is a `Result` of its document and a [`Failure`](crate::wire::Failure).
///
/// An agent rejects a command with a field that it does not know, so omit a new field while it has its default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// Answered by [`Applied`](crate::Applied).
    Override(Override),
    /// Answered by the settings in effect, with automatic tuning and without secrets.
    Policy {
        /// The service's name.
        service: String,
    },
    /// Answered by the written settings that decide about calls on any host, as a configuration without secrets.
    Policies,
    /// Answered by a list of [`WorkerUse`](crate::operators::views::WorkerUse): the fullest pools of this host.
    Workers {
        /// Only of this service and its endpoints.
        service: Option<String>,
    },
    /// Answered by a list of [`RateLimitUse`](crate::operators::views::RateLimitUse), in order of name.
    RateLimits {
        /// Only of this service and its ancestors.
        service: Option<String>,
    },
    /// Answered by this host's [`Explanation`](crate::operators::queries::Explanation).
    Explain {
        /// The service's name.
        service: String,
    },
    /// Answered by this host's [`Rejections`](crate::operators::views::Rejections).
    Rejections {
        /// The service's name.
        service: String,
    },
    /// Answered by this host's [`CalledInstances`](crate::operators::views::CalledInstances).
    Instances {
        /// The service's name.
        service: String,
    },
}

/// An operator's action on a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Override {
    /// The service's name.
    pub service: String,
    /// What to do.
    pub action: Action,
    /// Where it applies.
    pub scope: OverrideScope,
    /// The duration in milliseconds; `None` means until the next action.
    pub for_ms: Option<u64>,
    /// The reason, shown with the override.
    pub reason: Option<String>,
    /// Whether it also applies to all names below the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recursive: bool,
}

/// The hosts to which an override applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OverrideScope {
    /// This host.
    Host,
    /// All hosts of this region.
    Cluster,
    /// All hosts of all regions.
    Fleet,
}

/// Begins the error for a request that an agent cannot read. Released agents send this text, so it cannot change.
pub const UNKNOWN_REQUEST: &str = "invalid request for a view";
