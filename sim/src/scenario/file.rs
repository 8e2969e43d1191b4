//! Reads a scenario from YAML into a validated plan.
//!
//! ```yaml
//! name: cold-recovery
//! duration: 200s
//! hosts: 20                        # or zones: {east: 10, west: 10}
//! link: {latency: 1ms..3ms, loss: 0%}
//! agent: {}                        # the agent's own configuration, or the path of its file
//! services:
//!   payments: {capacity: 240/s, latency: 20ms, queue: 200, warmup: {from: 60/s, work: 12000}}
//! callers:
//!   - {service: payments, rate: 10/s, timeout: 500ms, retries: 2, hosts: [h0..h9]}
//! faults:
//!   - {at: 30s, for: 20s..60s, service_down: payments, mode: refuse}   # drawn from the seed
//! saved_state: on                  # agents restart from their disks
//! expect: {overshoot: 1.4, false_opens: 0, recovered: 25s}
//! guards: {alerts: off}            # switches internal rules off; no agent's own configuration has this key
//! ```
//!
//! The file is parsed into the agent's `config::yaml::tree`, `--set` and `--hosts` modify it, and plain functions walk
//! it. Every error, including an unknown key, is reported with its line and a caret. See `faults` for the kinds of
//! faults, `services` for sizes relative to demand, and `hosts` and `groups` for ways to name hosts.

mod agent;
mod applications;
mod assumed;
mod error;
mod expect;
mod faults;
mod groups;
mod hosts;
mod instances;
mod pattern;
mod policy_file;
mod routing;
mod scalar;
mod services;
mod set;
mod top;

#[cfg(test)]
mod tests;

use std::path::PathBuf;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::tree::Node;

use crate::plan::Scenario;

// A scenario can have the whole configuration of an agent in it.
pub use breaker_agent::config::FILE_BYTES_MAX;

pub(crate) use self::applications::{APPLICATIONS_MAX, CALLS_MAX};
pub use self::error::ScenarioErrors;
pub use self::policy_file::read_text;
pub(crate) use self::services::is_service_name;
pub use self::set::Set;
pub use self::top::HOSTS_MAX;
pub(crate) use self::top::{ZONES_MAX, is_group_name};

/// A scenario's text and the name messages give it.
#[derive(Clone, Copy, Debug)]
pub struct File<'t> {
    pub name: &'t str,
    pub text: &'t str,
}

/// What the command line changes of a scenario.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Overrides the number of hosts, keeping the zones' proportions.
    pub hosts: Option<usize>,
    /// Overridden values, in order.
    pub sets: Vec<Set>,
    /// An agent's configuration file, which replaces the scenario's `agent`.
    pub policy_file: Option<PathBuf>,
    /// Keys of the default policy, with their values as YAML. `sets` take precedence.
    pub policy: &'static [(&'static str, &'static str)],
    /// Draws what the scenario gives as a range.
    pub seed: u64,
}

impl File<'_> {
    pub fn read(self, changes: &Changes) -> Result<Scenario, ScenarioErrors> {
        if self.text.len() > FILE_BYTES_MAX {
            let what = format!("expected a file of at most {} MiB, got more", FILE_BYTES_MAX >> 20);
            return Err(ScenarioErrors::whole(self.name, what));
        }
        let mut tree = Node::parse(self.text).map_err(|error| {
            let mut findings = Findings::default();
            findings.add(error.position.unwrap_or_default(), "", error.text);
            self.errors(findings)
        })?;
        // Values from the command line apply on top of a policy file.
        let (whole, sets): (Vec<_>, Vec<_>) = changes.sets.iter().partition(|set| set.path == "agent");
        whole.iter().try_for_each(|set| set.apply(&mut tree)).map_err(ScenarioErrors::outside)?;
        let policy_file = changes.policy_file.clone().or_else(|| policy_file::named_in(&tree, self.name));
        if let Some(path) = &policy_file {
            let policy = policy_file::read(path).map_err(ScenarioErrors::of_policy_file)?;
            set::replace_agent(&mut tree, policy).map_err(ScenarioErrors::outside)?;
        }
        let of_policy = |(key, value): &(&str, &str)| Set::of_policy(&tree, key, value, &changes.sets);
        let policy: Vec<_> = changes.policy.iter().filter_map(of_policy).collect();
        for set in sets.into_iter().chain(&policy) {
            set.apply(&mut tree).map_err(ScenarioErrors::outside)?;
        }
        let mut findings = Findings::default();
        let scenario = top::scenario(&tree, changes, &mut findings);
        match scenario.filter(|_| findings.count() == 0) {
            Some(scenario) => Ok(Scenario { policy_file, assumed: assumed::read(&tree, self.text), ..scenario }),
            None => Err(self.errors(findings)),
        }
    }

    fn errors(self, findings: Findings) -> ScenarioErrors {
        match findings.finish(self.name) {
            Err(errors) => ScenarioErrors::new(&errors, self.text),
            Ok(()) => ScenarioErrors::whole(self.name, "expected a scenario".to_owned()),
        }
    }
}
