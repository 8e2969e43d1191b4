//! Looks up the settings that govern a decision, each with its source.

use breaker_client::views::GoverningSetting;

use super::{Listing, ListingLine};
use crate::config::Config;
use crate::core::name::ServiceName;

impl Config {
    /// The effective values of these keys of `circuit_breaker`. A key that the policy does not write, and that the agent
    /// has too, gets the agent's value.
    pub fn governing(&self, service: &ServiceName, keys: &[String]) -> Vec<GoverningSetting> {
        let mut policy = Listing { notes: Vec::new(), lines: Vec::new() };
        let complete = self.services.interactions(service).layer.completed_by(self.services.effective(service).layer());
        self.push_layer(&mut policy, &[], &complete);
        keys.iter().filter_map(|key| policy.setting(key).or_else(|| self.show_host().setting(key))).collect()
    }
}

impl Listing {
    fn setting(&self, key: &str) -> Option<GoverningSetting> {
        // The name of a kind may contain dots.
        let is_wanted = |line: &&ListingLine| key.starts_with(&line.path[0]) && line.path.join(".") == key;
        let line = self.lines.iter().find(is_wanted)?;
        let value = line.shown.json();
        Some(GoverningSetting {
            key: key.to_owned(),
            value: value.as_str().map_or_else(|| value.to_string(), str::to_owned),
            source: line.source.clone(),
            layer: line.layer.clone(),
        })
    }
}
