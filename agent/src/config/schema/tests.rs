//! Compares the schema with the keys that the parser accepts, which it lists when it meets an unknown one.

use std::collections::BTreeSet;

use super::*;
use crate::config::Config;

/// Stands for a name of the user's choice, such as a service.
const ANY_NAME: &str = "any";

/// The keys that the parser accepts in the map at `path`. There are none in a scalar or a free-form map.
fn accepted_keys(path: &[&str]) -> BTreeSet<String> {
    // A fallback's keys depend on its strategy.
    let strategies = ["cached_response", "default_value", "best_service"].map(|name| format!("strategy: {name}, "));
    let beside = if path.last() == Some(&"fallback") { strategies.to_vec() } else { vec![String::new()] };
    let mut keys = BTreeSet::new();
    for beside in beside {
        let file = path.iter().rfold(format!("{{{beside}zzzzzzzz: 1}}"), |inner, key| format!("{{{key}: {inner}}}"));
        let errors = Config::load(&file, "breakerd.yaml").err().map(|errors| errors.to_string()).unwrap_or_default();
        let listed = errors.lines().filter_map(|line| Some(line.split_once("zzzzzzzz: unknown key, expected ")?.1));
        keys.extend(listed.flat_map(|list| list.split([',', ' '])).map(str::to_owned));
    }
    keys.retain(|word| !["", "or"].contains(&word.as_str()));
    keys
}

fn assert_complete(schema: &Value, entry: &Value, path: &[&str]) {
    let entry = if entry["$ref"] == POLICY { &schema["definitions"]["circuit_breaker"] } else { entry };
    let properties = entry["properties"].as_object().into_iter().flatten();
    assert_eq!(
        properties.clone().map(|(key, _)| key.clone()).collect::<BTreeSet<_>>(),
        accepted_keys(path),
        "{path:?}"
    );
    for (key, inner) in properties {
        let description = inner["description"].as_str().unwrap_or_default();
        assert!(description.len() > 10 || inner["$ref"] == POLICY, "{path:?}: {key} has no description");
        assert_complete(schema, inner, &[path, &[key.as_str()]].concat());
    }
    if entry["additionalProperties"].is_object() {
        assert_complete(schema, &entry["additionalProperties"], &[path, &[ANY_NAME]].concat());
    }
}

#[test]
fn schema_describes_exactly_the_keys_that_the_parser_accepts() {
    let schema = schema();
    assert_complete(&schema, &schema, &[]);
    assert!(accepted_keys(&["circuit_breaker", "health_check", "tls"]).contains("ca_file"));
}

#[test]
fn schema_has_defaults_and_forbids_unknown_keys() {
    let schema = schema();
    let policy = &schema["definitions"]["circuit_breaker"]["properties"];
    assert_eq!(policy["failure_threshold"]["default"], "10");
    assert_eq!(policy["health_check"]["additionalProperties"], false);
    assert_eq!(schema["additionalProperties"], false);
}
