//! Reads a scenario's agent configuration with the agent's own code, so that it accepts the same files and gives the
//! same errors.
//!
//! The simulator sets each agent's identity, addresses and seeds (`cluster`). If the file sets them, they are validated
//! and ignored.

use breaker_agent::config::Config;
use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::Found;

/// Reads the agent's configuration, and reports errors at their position in the scenario.
pub(super) fn agent(found: &Found<'_>, findings: &mut Findings) -> Config {
    Config::load_tree(found.node, "agent").unwrap_or_else(|errors| {
        for fault in errors.faults() {
            let (key, what) = fault.text.split_once(": ").unwrap_or(("", &fault.text));
            let key = if key.is_empty() { found.key.clone() } else { format!("{}.{key}", found.key) };
            findings.add(fault.position.unwrap_or_else(|| found.position()), &key, what);
        }
        Config::default()
    })
}
