//! Fits the agent's policy to the services of the scenario.

use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use serde_json::Value;

use super::graph::{Graph, ServiceNode};
use crate::world::kinds;

#[derive(Debug)]
pub(super) struct Policy {
    pub(super) document: Value,
    /// The keys of `services` that were left out, because they match no service of the scenario.
    pub(super) unused: Vec<String>,
    config: Config,
}

impl Policy {
    pub(super) fn new(written: &Value, graph: &Graph<'_>) -> Result<Self, String> {
        let mut document = written.clone();
        if let Some(Value::Object(services)) = document.get_mut("services") {
            *services = services.iter().map(|(key, policy)| (renamed(key, graph), policy.clone())).collect();
        }
        let config = Config::load(&document.to_string(), "the agent's policy").map_err(|errors| errors.to_string())?;
        let names = |service: &ServiceNode<'_>| {
            let instances = service.instances.iter().map(|instance| format!("{}/{instance}", service.name));
            instances
                .chain([service.name.clone()])
                .filter_map(|name| ServiceName::parse(&name).ok())
                .collect::<Vec<_>>()
        };
        let names: Vec<_> = graph.services.iter().flat_map(names).collect();
        let unused: Vec<_> = config.unused_keys(&names).into_iter().map(str::to_owned).collect();
        if let Some(Value::Object(services)) = document.get_mut("services") {
            services.retain(|key, _| !unused.contains(key));
        }
        Ok(Self { document, unused, config })
    }

    /// Returns a kind that the policy counts, if it counts none of the default ones.
    pub(super) fn failure_kind(&self, service: &str) -> Option<String> {
        let policy = self.config.policy_of(&ServiceName::parse(service).ok()?);
        if kinds::ERRORS.iter().any(|kind| kinds::is_counted(&policy, kind)) {
            return None;
        }
        policy
            .exceptions
            .iter()
            .map(|kind| kind.as_str().to_owned())
            .find(|kind| kind != "timeout" && kinds::is_counted(&policy, kind))
    }

    /// Whether the policy limits the time of a call.
    pub(super) fn has_timeout(&self, service: &str) -> bool {
        ServiceName::parse(service).is_ok_and(|name| self.config.policy_of(&name).timeout.is_some())
    }
}

fn renamed(key: &str, graph: &Graph<'_>) -> String {
    let (top, below) = key.split_at(key.find('/').unwrap_or(key.len()));
    let service = graph.services.iter().find(|service| service.usual.name == top);
    format!("{}{below}", service.map_or(top, |service| &service.name))
}
