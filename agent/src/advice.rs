//! Which policy would have served best: recorded calls of a service, played against several.
//!
//! The record says of each call whether it failed, also of those that a breaker would have refused. So it is known what a policy
//! would have spared, and what it would have refused for nothing. Not known is whether the service would have been back sooner with
//! fewer calls.

mod access;
mod remembered;
mod time;
mod trial;

use crate::config::Config;
use crate::core::name::ServiceName;
use crate::core::policy::Policy;

pub use access::{Access, AccessError, ServiceCalls};
pub use trial::Verdict;

/// The policy that would have served a service best over what is written for it, of those that may be taken, and what it costs.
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

/// What is tried where nobody says what: each as it is written below `circuit_breaker`.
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
