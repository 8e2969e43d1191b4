//! The part of a configuration that a simulation needs: the written settings that decide about calls on any host.
//!
//! It has no secrets. Fallbacks are left out, and a health check keeps only its timing.

use serde_json::{Map, Value, json};

use super::written;
use crate::config::Config;

impl Config {
    /// Returns these settings as a document that loads as a configuration.
    pub fn portable_policy(&self) -> Value {
        let shown = self.show_values().json();
        let mut document = Map::new();
        for key in ["cluster", "unknown_services"] {
            document.extend(written(&shown[key]).map(|value| (key.to_owned(), value)));
        }
        let interval = written(&shown["gossip"]["interval"]).map(|interval| json!({ "interval": interval }));
        let gossip = if self.gossip.on.value { interval } else { Some(json!("off")) };
        document.extend(gossip.map(|gossip| ("gossip".to_owned(), gossip)));
        let defaults = Some(layer(&shown)).filter(|layer| *layer != json!({}));
        document.extend(defaults.map(|defaults| ("defaults".to_owned(), defaults)));
        if let Some(services) = shown["services"].as_object() {
            let services = services.iter().map(|(name, shown)| (name.clone(), layer(shown)));
            document.insert("services".to_owned(), services.collect());
        }
        document.into()
    }
}

/// Returns the written `circuit_breaker` of a listing's section, in a section of its own.
fn layer(shown: &Value) -> Value {
    let Some(Value::Object(mut policy)) = written(&shown["circuit_breaker"]) else { return json!({}) };
    policy.remove("fallback");
    if let Some(Value::Object(check)) = policy.get_mut("health_check") {
        // This decides which services the check applies to.
        let names_instance = check.values().any(|value| value.to_string().contains(INSTANCE));
        check.retain(|key, _| ["interval", "timeout", "unhealthy_after"].contains(&key.as_str()));
        check.insert("command".to_owned(), if names_instance { json!(["true", INSTANCE]) } else { json!(["true"]) });
    }
    if policy.is_empty() { json!({}) } else { json!({ "circuit_breaker": policy }) }
}

const INSTANCE: &str = "{instance}";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::name::ServiceName;

    const WRITTEN: &str = "
node: {id: hunter2}
cluster: {recovery_timeout: 2s}
gossip: {interval: 200ms, keyring: /etc/hunter2}
unknown_services: refuse
circuit_breaker: {recovery_timeout: 10s, fallback: {strategy: default_value, value: {key: hunter2}}}
services:
  db/*: {circuit_breaker: {health_check: {command: [ping, '{instance}', --password, hunter2], interval: 7s}}}
  db/one: {}
  source: {circuit_breaker: {exceptions: [5xx, OperationalError], ramp: {steps: [10%, 50%]}, enforce: 50%}}
  web:
    circuit_breaker:
      failure_criteria: {error_rate: off, kinds: {timeout: {count: 3}}}
      health_check: {http: 'https://hunter2/?key=hunter2', headers: {X-Key: hunter2}}";

    #[test]
    fn it_gives_every_service_the_same_policy_without_a_secret() {
        let config = Config::load(WRITTEN, "test.yaml").unwrap();
        let text = config.portable_policy().to_string();
        assert!(!text.contains("hunter2"), "{text}");
        let copy = Config::load(&text, "copy").unwrap();
        for name in ["db/one", "db/two", "source", "web", "other"].map(|name| ServiceName::parse(name).unwrap()) {
            assert_eq!((copy.policy_of(&name), copy.admits(&name)), (config.policy_of(&name), config.admits(&name)));
        }
        let checks =
            |of: &Config| of.health_checks().iter().map(|(name, it)| (name.clone(), it.interval)).collect::<Vec<_>>();
        assert_eq!((checks(&copy).len(), checks(&copy)), (2, checks(&config)));
        assert_eq!(copy.gossip.interval.value, config.gossip.interval.value);
        assert_eq!(copy.cluster.recovery_timeout.value, config.cluster.recovery_timeout.value);
    }

    #[test]
    fn defaults_stay_unwritten() {
        assert_eq!(Config::default().portable_policy(), json!({}));
    }
}
