//! Logs with one JSON object a line: which program wrote it, and which keys hold the fields.

use std::borrow::Cow;

use serde_json::{Map, Value};

use super::field::{Field, Record, Role, Unit};
use super::names::{self, Names};
use super::template::Template;

pub(super) type Object = Map<String, Value>;

/// The keys of one kind of JSON log. A name with dots is also a path through nested objects.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    pub(super) fields: Vec<Field>,
}

/// A program whose JSON has keys or units of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Caddy,
    Traefik,
    Envoy,
    Other,
}

impl Program {
    /// Returns `None` for Caddy's other logs, which repeat the status of a failed call.
    pub(super) fn of(object: &Object) -> Option<Self> {
        Some(match object.get("logger").and_then(Value::as_str) {
            Some(logger) if logger.starts_with("http.log.access") => Self::Caddy,
            Some(logger) if logger.starts_with("http.log.") || logger.starts_with("http.handlers.") => return None,
            _ if object.contains_key("resp_headers") => Self::Caddy,
            _ if object.contains_key("DownstreamStatus") => Self::Traefik,
            _ if object.contains_key("response_code") && object.contains_key("start_time") => Self::Envoy,
            _ => Self::Other,
        })
    }

    pub(super) fn keys(self) -> Keys {
        let own: &[Names] = match self {
            Self::Caddy => names::CADDY_JSON,
            Self::Traefik => names::TRAEFIK_JSON,
            Self::Envoy => names::ENVOY_JSON,
            Self::Other => &[],
        };
        let fields = [own, names::COMMON].into_iter().flat_map(names::fields);
        Keys { fields: fields.enumerate().map(|(rank, field)| Field { rank, ..field }).collect() }
    }
}

impl Keys {
    /// Replaces the usual keys of the assigned fields.
    pub(super) fn with(mut self, assigned: &[Field]) -> Self {
        for field in assigned {
            self.fields.retain(|default_field| {
                default_field.role.topic() != field.role.topic() || is_status_detail(default_field.role)
            });
            self.fields.push(field.clone());
        }
        self
    }

    /// Returns the keys of a format string that writes JSON, or `None` if it writes something else.
    pub(super) fn of_template(template: &Template) -> Option<Self> {
        // Each variable is replaced by its number, in a string.
        let mut text = template.opening.clone();
        for (number, part) in template.parts.iter().enumerate() {
            let is_in_string = (text.matches('"').count() - text.matches("\\\"").count()) % 2 == 1;
            let quote = if is_in_string { "" } else { "\"" };
            text = format!("{text}{quote}${number}{quote}{}", part.literal);
        }
        let mut keys = Self { fields: Vec::new() };
        keys.collect(template, "", &object(&text)?);
        Some(keys)
    }

    pub(super) fn read<'a>(&'a self, object: &'a Object) -> Record<'a> {
        let mut record = Record::default();
        for field in &self.fields {
            if let Some(value) = find(object, &field.name).and_then(text_of) {
                record.add(field, value);
            }
        }
        record
    }

    fn collect(&mut self, template: &Template, path: &str, object: &Object) {
        for (key, value) in object {
            let number = value.as_str().and_then(|text| text.strip_prefix('$')?.parse::<usize>().ok());
            if let Some(field) = number.and_then(|number| template.parts.get(number)?.field.as_ref()) {
                self.fields.push(Field { name: format!("{path}{key}"), ..field.clone() });
            } else if let Some(inner) = value.as_object() {
                self.collect(template, &format!("{path}{key}."), inner);
            }
        }
    }
}

/// Parses a line that is a JSON object.
pub(super) fn object(line: &str) -> Option<Object> {
    line.starts_with('{').then(|| serde_json::from_str(line).ok()).flatten()
}

/// Parses a list such as `time=ts,status=http.code`. Returns the first word that is no assignment as the error.
pub(super) fn assignments(list: &str) -> Result<Vec<Field>, &str> {
    let words = list.split([',', ' ', '\n']).map(str::trim).filter(|word| !word.is_empty());
    words.map(|word| word.split_once('=').and_then(|(what, key)| assigned_field(what, key)).ok_or(word)).collect()
}

pub(super) fn has_value(object: &Object, key: &str) -> bool {
    find(object, key).and_then(text_of).is_some()
}

fn assigned_field(what: &str, key: &str) -> Option<Field> {
    let default_field = names::field(names::COMMON, key, key);
    let unit_of_key = || {
        let by_name = default_field.as_ref().map(|default_field| default_field.unit);
        by_name.or_else(|| Unit::parse(key.rsplit_once('_')?.1)).unwrap_or(Unit::Unknown)
    };
    let (role, unit) = match what {
        "time" => (
            default_field
                .as_ref()
                .map(|default_field| default_field.role)
                .filter(|role| *role == Role::Start)
                .unwrap_or(Role::End),
            None,
        ),
        "start" => (Role::Start, None),
        "status" => (
            default_field
                .as_ref()
                .map(|default_field| default_field.role)
                .filter(is_own_status)
                .unwrap_or(Role::Status),
            None,
        ),
        "service" => (Role::Upstream, None),
        "instance" => (Role::Instance, None),
        "duration" => (Role::Total, Some(unit_of_key())),
        _ => (Role::Total, Some(Unit::parse(what.strip_prefix("duration_")?)?)),
    };
    let follows_redirects = default_field.is_some_and(|default_field| default_field.follows_redirects);
    (!key.is_empty()).then(|| Field {
        name: key.to_owned(),
        role,
        unit: unit.unwrap_or(Unit::Unknown),
        rank: 0,
        follows_redirects,
    })
}

/// Whether the status has a program's own codes, which keep their meaning when the key is assigned.
fn is_own_status(role: &Role) -> bool {
    matches!(role, Role::AlbStatus | Role::TraefikStatus)
}

/// Whether the field qualifies a status, and so is kept when another key is assigned to the status.
fn is_status_detail(role: Role) -> bool {
    matches!(role, Role::Grpc | Role::Flags | Role::Termination)
}

fn find<'a>(object: &'a Object, path: &str) -> Option<&'a Value> {
    object.get(path).or_else(|| {
        let (key, below) = path.split_once('.')?;
        find(object.get(key)?.as_object()?, below)
    })
}

fn text_of(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(Cow::Borrowed(text.trim())),
        Value::Number(number) => Some(Cow::Owned(number.to_string())),
        Value::Null => Some(Cow::Borrowed("")),
        // Caddy logs each header as a list.
        Value::Array(values) => text_of(values.first()?),
        Value::Bool(_) | Value::Object(_) => None,
    }
}
