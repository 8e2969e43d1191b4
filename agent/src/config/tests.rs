//! Tests the configuration as users see it: from the text of a file to its settings, errors and listings.
//!
//! `examples` has typical files, and `faults` invalid ones. `limits` has values at and beyond each limit, and random
//! input. `merging` tests which layer takes precedence, and `shown` the output of `config show`. Internals are tested
//! only through a file, as a user would reach them.

mod examples;
mod faults;
mod interactions;
mod limits;
mod merging;
mod namespaces;
mod rate_limits;
mod shown;

use std::sync::Arc;

use super::Config;
use crate::core::name::ServiceName;
use crate::core::policy::Policy;

fn load(text: &str) -> Config {
    Config::load(text, "breakerd.yaml").unwrap_or_else(|errors| panic!("{errors}"))
}

/// Every fault, a line each.
fn faults(text: &str) -> Vec<String> {
    match Config::load(text, "breakerd.yaml") {
        Ok(_) => Vec::new(),
        Err(errors) => errors.to_string().lines().map(str::to_owned).collect(),
    }
}

fn name(text: &str) -> ServiceName {
    ServiceName::parse(text).unwrap()
}

fn policy(config: &Config, service: &str) -> Arc<Policy> {
    config.policy_of(&name(service))
}

/// The policy that a `circuit_breaker:` map in braces gives.
fn policy_of(keys: &str) -> Arc<Policy> {
    policy(&load(&format!("circuit_breaker: {keys}")), "any")
}

/// The faults of a `circuit_breaker:` map in braces, without their positions.
fn policy_faults(keys: &str) -> Vec<String> {
    let cut = |line: String| line.splitn(4, ':').nth(3).unwrap_or_default().trim_start().to_owned();
    faults(&format!("circuit_breaker: {keys}")).into_iter().map(cut).collect()
}
