//! The value of the policy key `rate_limit`.

use std::fmt;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// At least 1.
    pub calls: u32,
    /// From [`Self::PER_MIN`] to [`Self::PER_MAX`].
    pub per: Duration,
    pub scope: Scope,
}

/// Whose calls count together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    #[default]
    Cluster,
    Host,
}

impl RateLimit {
    /// Shorter periods would be dominated by the burst.
    pub const PER_MIN: Duration = Duration::from_secs(1);
    /// Counts are not stored, and calls are paced evenly, which does not suit a daily quota.
    pub const PER_MAX: Duration = Duration::from_secs(3_600);

    /// The time between two calls at an even pace.
    pub fn gap(self) -> Duration {
        Duration::from_nanos((self.per.as_nanos() as u64).div_ceil(self.calls.into()))
    }

    /// How many calls without a wait a host may make at once: those of half a second, which is how long a share takes
    /// to follow them. A low limit allows a tenth of its calls, up to five.
    pub fn burst(self) -> u32 {
        let half_second = u128::from(self.calls) * 500 / self.per.as_millis();
        (half_second as u32).max(self.calls.div_ceil(10).min(5))
    }
}

impl Scope {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Host => "host",
        }
    }
}

impl fmt::Display for RateLimit {
    /// For example, `600 calls per 1m`, or `1 call per 90s on each host`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.per.as_millis();
        let units = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")];
        let (length, unit) = units.into_iter().find(|(length, _)| millis.is_multiple_of(*length)).unwrap_or((1, "ms"));
        let plural = if self.calls == 1 { "" } else { "s" };
        let scope = if self.scope == Scope::Host { " on each host" } else { "" };
        write!(f, "{} call{plural} per {}{unit}{scope}", self.calls, millis / length)
    }
}
