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
        let settings = |key: &String| match policy.settings(key) {
            none if none.is_empty() => self.show_host().settings(key),
            settings => settings,
        };
        keys.iter().flat_map(settings).collect()
    }
}

impl Listing {
    /// The value of a key, or the values below it if it is a map.
    fn settings(&self, key: &str) -> Vec<GoverningSetting> {
        let setting = |line: &ListingLine| {
            let (path, value) = (line.path.join("."), line.shown.json());
            let is_wanted = path.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
            is_wanted.then(|| GoverningSetting {
                key: path,
                value: value.as_str().map_or_else(|| value.to_string(), str::to_owned),
                source: line.source.clone(),
                layer: line.layer.clone(),
            })
        };
        self.lines.iter().filter(|line| key.starts_with(&line.path[0])).filter_map(setting).collect()
    }
}
