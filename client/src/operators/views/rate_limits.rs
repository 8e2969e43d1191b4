//! The rate limit of a name, and its use.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::operators::text::plural;

/// A `rate_limit`, and the calls of its last period.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RateLimitUse {
    /// The name that has the limit. Calls to its endpoints count too.
    pub service: String,
    /// The limit in words, such as `600 calls per 1m`.
    pub limit: String,
    /// The calls that it allows in a period.
    pub calls: u32,
    /// The period, in milliseconds.
    pub per_ms: u64,
    /// Whether each host has the whole limit (`scope: host`).
    pub is_per_host: bool,
    /// Whether it rejects calls. It does not in shadow mode, or under `disable` or `metrics-only`.
    pub is_enforced: bool,
    /// The calls of the last period: of all hosts, or of one if each has the whole limit.
    pub used: u64,
    /// The hosts that share the limit and have called the name recently.
    pub hosts: u64,
    /// The part of one host. Absent in a cluster's summary, and if each host has the whole limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<RateShare>,
}

/// One host's part of a rate limit that the cluster shares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RateShare {
    /// The calls per period that the host may make now. This follows its demand.
    pub calls: f64,
    /// Its calls in the last period.
    pub used: u64,
}

impl RateLimitUse {
    /// The limit and its use in a few words, as in `rate limit 600 calls per 1m, 598 used by 3 hosts`.
    #[must_use]
    pub fn brief(&self) -> String {
        format!("rate limit {}, {} used{}", self.limit, self.used, self.by_hosts())
    }

    /// Describes the limit for the callers of `service`, which may be an endpoint of the limited name.
    #[must_use]
    pub fn describe(&self, service: &str) -> String {
        let Self { limit, used, .. } = self;
        let owner = if self.service == service { String::new() } else { format!(" for all of {}", self.service) };
        let enforced = if self.is_enforced { "" } else { " (not enforced)" };
        let hosts = self.by_hosts();
        let share = self.share.map(|share| format!("; this host {share}")).unwrap_or_default();
        format!("{limit}{owner}{enforced}; {used} used in the last period{hosts}{share}")
    }

    fn by_hosts(&self) -> String {
        if self.hosts == 0 { String::new() } else { format!(" by {}", plural(self.hosts, "host")) }
    }
}

impl fmt::Display for RateShare {
    /// For example, `used 200 and has a share of 250`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { calls, used } = self;
        match calls {
            0.0 => write!(f, "used {used} and has no share"),
            ..0.1 => write!(f, "used {used} and has a share below 0.1"),
            ..10.0 => write!(f, "used {used} and has a share of {}", (calls * 10.0).round() / 10.0),
            _ => write!(f, "used {used} and has a share of {calls:.0}"),
        }
    }
}
