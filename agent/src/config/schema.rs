//! The configuration as a JSON schema, for editors that complete keys and show what they mean.
//!
//! It is generated from the example file, which lists every key with its meaning and its default, so both have the same
//! text. The schema does not validate values, because `config check` does that better.

mod nested;

use serde_json::{Map, Value, json};

/// The schema of the whole file.
pub fn schema() -> Value {
    let mut top = object("The configuration of breakerd.");
    let mut above: Vec<(usize, String)> = Vec::new();
    let mut comment: Vec<&str> = Vec::new();
    // A setting without a default follows its description. Examples come between a description and its setting.
    let mut is_used = false;
    let mut words = String::new();
    for line in EXAMPLE.lines() {
        let indent = line.len() - line.trim_start().len();
        let text = line.trim();
        let setting = text.strip_prefix("#   ").filter(|text| is_setting(text));
        match (setting, text.strip_prefix('#')) {
            (None, Some(words)) => {
                if std::mem::take(&mut is_used) {
                    comment.clear();
                }
                comment.push(words.trim());
                continue;
            }
            (None, None) if text.is_empty() => {
                comment.clear();
                continue;
            }
            _ => {}
        }
        let (key, value) = setting.unwrap_or(text).split_once(':').unwrap_or((text, ""));
        above.retain(|(column, _)| *column < indent);
        let mut parent = &mut top;
        for (_, key) in &above {
            parent = &mut parent["properties"][key];
        }
        // A key without a description shares that of the previous key.
        if !comment.is_empty() {
            words = comment.join(" ");
        }
        let mut entry = object(&words);
        match value.trim() {
            "" => above.push((indent, key.to_owned())),
            value => {
                // Validation of the value is left to `config check`.
                entry = json!({ "description": entry["description"] });
                match value.strip_suffix("  # default").or(setting.is_none().then_some(value)) {
                    Some("[]") => entry["default"] = json!([]),
                    Some("{}") => entry["default"] = json!({}),
                    Some(default) => entry["default"] = json!(default.trim_matches('"')),
                    None => entry["examples"] = json!([value.trim_matches('"')]),
                }
            }
        }
        let known = parent["properties"].as_object_mut();
        if let Some(known) = known.filter(|known| setting.is_none() || !known.contains_key(key)) {
            known.insert(key.to_owned(), entry);
        }
        if setting.is_some() { is_used = true } else { comment.clear() }
    }
    let mut policy = top["properties"]["defaults"]["properties"]["circuit_breaker"].take();
    nested::add_to(&mut policy);
    let one = json!({ "type": ["object", "null"], "additionalProperties": false, "properties": { "circuit_breaker": { "$ref": POLICY } } });
    top["definitions"] = json!({ "circuit_breaker": policy });
    top["properties"]["defaults"]["properties"]["circuit_breaker"] = json!({ "$ref": POLICY });
    top["properties"]["circuit_breaker"] = json!({ "$ref": POLICY });
    top["properties"]["services"] = json!({
        "description": top["properties"]["services"]["description"], "type": ["object", "null"], "additionalProperties": one,
    });
    // A section may also be a single word, such as `gossip: off`.
    for section in ["socket", "http", "gossip"] {
        top["properties"][section]["type"] = json!(["object", "string", "boolean", "null"]);
    }
    top["$schema"] = json!("http://json-schema.org/draft-07/schema#");
    top
}

fn object(description: &str) -> Value {
    let properties = Map::new();
    json!({ "description": description, "type": ["object", "null"], "additionalProperties": false, "properties": properties })
}

/// Whether a line of a comment is a setting: an example, or a default that is marked as one.
fn is_setting(text: &str) -> bool {
    let is_key = |key: &str| !key.is_empty() && key.bytes().all(|b| b.is_ascii_lowercase() || b == b'_');
    text.split_once(": ").is_some_and(|(key, _)| is_key(key))
}

const EXAMPLE: &str = include_str!("../../breakerd.example.yaml");

const POLICY: &str = "#/definitions/circuit_breaker";

#[cfg(test)]
mod tests;
