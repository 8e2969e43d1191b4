//! The pools of a fleet, as their gateways summarize them.

use serde::{Deserialize, Serialize};

use super::Verdict;

/// One pool of a fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct PoolSummary {
    /// Its name.
    pub pool: String,
    /// Whether it is the pool of the host that built the view.
    pub is_own: bool,
    /// For how many milliseconds none of its gateways has been reachable. Nothing else is known of it then.
    pub unreachable_ms: Option<u64>,
    /// Its live hosts.
    pub hosts: u64,
    /// The services whose breaker is not closed on some host, the most urgent first.
    pub services: Vec<PoolService>,
    /// How many more such services it has.
    pub omitted: u64,
}

impl PoolSummary {
    /// Says which of these pools a command for the fleet cannot reach now, if any.
    #[must_use]
    pub fn out_of_reach(pools: &[Self]) -> Option<String> {
        let others = || pools.iter().filter(|pool| !pool.is_own);
        let lost: Vec<_> = others().filter(|pool| pool.unreachable_ms.is_some()).map(|pool| &*pool.pool).collect();
        if others().next().is_none() {
            return Some("no other region is reachable; each will apply this when it returns".to_owned());
        }
        (!lost.is_empty())
            .then(|| format!("cannot reach {} now; a region will apply this when it returns", lost.join(", ")))
    }
}

/// A service in one pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct PoolService {
    /// Its name.
    pub service: String,
    /// Its condition, by the states of its breakers alone. Here `degraded` means partly open.
    pub verdict: Verdict,
    /// The hosts that call it.
    pub hosts: u64,
    /// Those of them on which its breaker is not closed.
    pub affected: u64,
    /// How long the incident has lasted in milliseconds, unless it began before the pool's gateway started.
    pub lasted_ms: Option<u64>,
}
