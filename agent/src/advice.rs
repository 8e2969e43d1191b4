//! Which policy would have served best: recorded calls of a service, played against several.
//!
//! The record has every call's outcome, including calls that a breaker would have refused. So it shows which failures a
//! policy would have spared and which good calls it would have refused. It cannot show whether the service would have
//! recovered sooner under less load.

mod access;
mod synthetic_calls;
mod time;
mod trial;

use crate::config::Config;
use crate::core::name::ServiceName;
use crate::core::policy::Policy;

pub use access::{Access, AccessError, AccessFormat, AccessReader, FormatError, ServiceCalls, Summary, Trouble};
pub use trial::Verdict;

/// Returns the best allowed policy to layer over the service's settings, and its cost.
pub fn best(
    config: &Config,
    service: &ServiceName,
    calls: &ServiceCalls,
    may_be: impl Fn(&Policy) -> bool,
) -> Option<(u64, &'static str)> {
    let cost = |policy: &&'static str| {
        let tuned = config.tuned(service, policy).filter(|tuned| may_be(&tuned.policy_of(service)))?;
        Some((Verdict::of(&tuned, service, calls).ok()?.cost(), *policy))
    };
    POLICIES.iter().filter_map(cost).min_by_key(|(cost, _)| *cost)
}

/// The default candidates, each a `circuit_breaker` map.
pub const POLICIES: [&str; 8] = [
    "{}",
    "{failure_threshold: 5}",
    "{failure_threshold: 5, recovery_timeout: 5s}",
    "{failure_threshold: 30, failure_criteria: {error_rate: 80%}}",
    "{failure_criteria: {error_rate: 20%}}",
    "{detection: adaptive}",
    "{detection: adaptive, recovery_timeout: 10s}",
    "{detection: adaptive, recovery_timeout: 5s}",
];
