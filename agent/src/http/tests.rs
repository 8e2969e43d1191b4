//! The OpenAPI description matches the interface.

use std::collections::BTreeSet;

use serde_json::Value;

use super::openapi::openapi;

fn references(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(key, value)| match value {
            Value::String(to) if key == "$ref" => drop(found.insert(to.clone())),
            value => references(value, found),
        }),
        Value::Array(items) => items.iter().for_each(|item| references(item, found)),
        _ => {}
    }
}

#[test]
fn every_schema_that_is_referred_to_is_there() {
    let document = openapi();
    let mut found = BTreeSet::new();
    references(&document, &mut found);
    assert!(found.len() > 10, "{found:?}");
    for reference in found {
        let path = reference.trim_start_matches('#');
        assert!(document.pointer(path).is_some(), "{reference} leads nowhere");
    }
}

#[test]
fn every_route_is_described_without_internal_names() {
    let document = openapi();
    for route in include_str!("routes.rs").split(".route(\"").skip(1) {
        let path = route.split('"').next().unwrap().replace('*', "");
        assert!(document["paths"][&path].is_object(), "{path}");
    }
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        assert!(!name.ends_with(char::is_numeric), "two types have the name of {name}");
        let text = schema.to_string();
        assert!(!text.contains("protocol version") && !text.contains("ince version"), "{name}: {text}");
    }
}
