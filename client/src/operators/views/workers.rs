//! The worker pools of a service's callers.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::wire::workers::SizeSource;

/// The workers that one service holds in the pools of one caller on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct WorkerUse {
    /// The called service.
    pub service: String,
    /// The caller, if it has named itself and knows its pool.
    pub caller: Option<String>,
    /// The size of each pool.
    pub workers: u32,
    /// Where that size comes from.
    pub source: SizeSource,
    /// The number of such pools, such as one for each process.
    pub pools: u32,
    /// The most calls in flight in one of them.
    pub held: u32,
    /// The calls that wait for a permit, in all of them.
    #[serde(default)]
    pub waiting: u32,
    /// Whether these are the connections of the service's own pool.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_service_pool: bool,
}

impl WorkerUse {
    /// The share of the pool that is held, in percent.
    #[must_use]
    pub fn held_percent(&self) -> u64 {
        u64::from(self.held) * 100 / u64::from(self.workers.max(1))
    }
}

impl fmt::Display for WorkerUse {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, caller, workers, source, pools, held, waiting, is_service_pool } = self;
        let unit = if *is_service_pool { "connections" } else { "workers" };
        let caller = caller.as_ref().map(|caller| format!(" of {caller}")).unwrap_or_default();
        let source = match source {
            SizeSource::Assumed => "assumed size",
            SizeSource::Default => "default size",
            SizeSource::Server => "size from the server",
            SizeSource::Option => "configured size",
        };
        let others = if *pools > 1 { format!("; the fullest of {pools} pools") } else { String::new() };
        write!(to, "{service} holds {held} of {workers} {unit}{caller} ({source}{others})")?;
        match waiting {
            0 => Ok(()),
            1 => write!(to, ", and 1 more call is waiting for a permit"),
            _ => write!(to, ", and {waiting} more calls are waiting for a permit"),
        }
    }
}
