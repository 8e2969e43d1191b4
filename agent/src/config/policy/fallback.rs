//! A policy's `fallback`: what an application does when its call is rejected.
//!
//! Fallbacks are validated and shown here, and carried out by clients. Names and settings follow the usual five: a
//! cached response, a default value, a degraded function, another service, or the feature turned off.
//!
//! Layers replace a fallback as a whole, because strategies share no settings. `off` overrides an inherited one.

use std::time::Duration;

use serde_json::json;

use crate::core::name::ServiceName;

use crate::config::yaml::error::Findings;
use crate::config::yaml::section::{Found, Section, one_of};
use crate::config::yaml::setting::{Count, Setting, Shown, texts};
use crate::config::yaml::spelling::duration_text;
use crate::config::yaml::tree::{Node, ScalarKind, Value};

/// What to do when a call is rejected.
#[derive(Clone, Debug, PartialEq)]
pub enum Fallback {
    /// Give the last good answer.
    CachedResponse {
        /// The oldest response to use. Required, because a response of unknown age is useless.
        max_age: Duration,
        /// Most answers kept; the application's own limit where left out.
        max_entries: Option<u64>,
        /// Most bytes kept; the application's own limit where left out.
        max_bytes: Option<u64>,
    },
    /// Give this answer.
    DefaultValue { value: serde_json::Value },
    /// Use reduced functionality.
    DegradedFunction,
    /// Ask others, in this order.
    AlternativeServices {
        /// At least one.
        services: Vec<ServiceName>,
    },
    /// Ask others, first the one that is likely to answer soonest.
    BestService {
        /// At least one.
        services: Vec<ServiceName>,
    },
    /// Leave the feature out.
    FeatureOff,
}

/// The metrics and alert settings of a service's breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Monitoring {
    /// Whether its figures are published.
    pub metrics_enabled: bool,
    /// Whether its transitions raise alerts.
    pub alerts_enabled: bool,
}

impl Default for Monitoring {
    fn default() -> Self {
        Self { metrics_enabled: true, alerts_enabled: true }
    }
}

/// `off` overrides an inherited fallback.
impl Setting for Option<Fallback> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(scalar) if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" => Some(None),
            Value::Map(_) => Fallback::read(found, findings).map(Some),
            Value::Nothing | Value::Scalar(_) | Value::List(_) => {
                found.refuse(findings, "a map with a strategy or off");
                None
            }
        }
    }

    fn shown(&self) -> Shown {
        self.as_ref().map_or(Shown::Plain("off".to_owned()), |fallback| Shown::Json(fallback.json()))
    }
}

impl Fallback {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        let named = STRATEGIES.iter().find(|(name, _)| strategy(found) == Some(name));
        let Some((name, keys)) = named else {
            let names: Vec<&str> = STRATEGIES.iter().map(|(name, _)| *name).collect();
            let known = format!("strategy, one of {}", one_of(&names));
            match found.entries(findings).into_iter().find(|(key, _)| key.text == "strategy") {
                Some((_, found)) => found.refuse(findings, &one_of(&names)),
                None => found.complain(findings, format!("expected a {known}")),
            }
            return None;
        };
        let section = found.section(keys, findings);
        match *name {
            "cached_response" => cached_response(found, &section, findings),
            "default_value" => default_value(found, &section, findings),
            "alternative_services" => {
                let services = others(found, &section, findings);
                services.map(|services| Self::AlternativeServices { services })
            }
            "best_service" => others(found, &section, findings).map(|services| Self::BestService { services }),
            "degraded_function" => Some(Self::DegradedFunction),
            _ => Some(Self::FeatureOff),
        }
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        match self {
            Self::CachedResponse { max_age, max_entries, max_bytes } => {
                let mut shown = json!({"strategy": "cached_response", "max_age": duration_text(*max_age)});
                for (key, limit) in [("max_entries", max_entries), ("max_bytes", max_bytes)] {
                    if let Some(limit) = limit {
                        shown[key] = json!(limit);
                    }
                }
                shown
            }
            Self::DefaultValue { value } => json!({"strategy": "default_value", "value": value}),
            Self::DegradedFunction => json!({"strategy": "degraded_function"}),
            Self::AlternativeServices { services } | Self::BestService { services } => {
                let is_best = matches!(self, Self::BestService { .. });
                let strategy = if is_best { "best_service" } else { "alternative_services" };
                let services: Vec<&str> = services.iter().map(ServiceName::as_str).collect();
                json!({"strategy": strategy, "services": services})
            }
            Self::FeatureOff => json!({"strategy": "feature_off"}),
        }
    }
}

fn strategy<'a>(found: &Found<'a>) -> Option<&'a str> {
    let Value::Map(entries) = &found.node.value else { return None };
    let (_, node) = entries.iter().find(|(key, _)| key.text == "strategy")?;
    match &node.value {
        Value::Scalar(scalar) => Some(&scalar.text),
        Value::Nothing | Value::List(_) | Value::Map(_) => None,
    }
}

fn cached_response(found: &Found<'_>, section: &Section<'_>, findings: &mut Findings) -> Option<Fallback> {
    let max_entries = section.read::<Count<CACHED_MAX>>("max_entries", findings).map(|(count, _)| count.0);
    let max_bytes = section.read::<Count<CACHED_MAX>>("max_bytes", findings).map(|(count, _)| count.0);
    if section.found("max_age").is_none() {
        found.complain(findings, "cached_response needs a max_age such as 300s");
    }
    let (max_age, _) = section.read("max_age", findings)?;
    Some(Fallback::CachedResponse { max_age, max_entries, max_bytes })
}

fn default_value(found: &Found<'_>, section: &Section<'_>, findings: &mut Findings) -> Option<Fallback> {
    let Some(value) = section.found("value") else {
        found.complain(findings, "default_value needs a value");
        return None;
    };
    let json = as_json(value.node);
    let bytes = json.to_string().len();
    if bytes > DEFAULT_VALUE_BYTES_MAX {
        value.complain(findings, format!("at most {DEFAULT_VALUE_BYTES_MAX} bytes as JSON, got {bytes}"));
        return None;
    }
    Some(Fallback::DefaultValue { value: json })
}

fn others(found: &Found<'_>, section: &Section<'_>, findings: &mut Findings) -> Option<Vec<ServiceName>> {
    let Some(listed) = section.found("services") else {
        let strategy = strategy(found).unwrap_or_default();
        found.complain(findings, format!("{strategy} needs a list of services"));
        return None;
    };
    let mut services = Vec::new();
    for (item, text) in texts(&listed, ALTERNATIVES_MAX, "a list of services", findings)? {
        match ServiceName::parse_plain(text) {
            Err(error) => item.complain(findings, error),
            Ok(name) if services.contains(&name) => item.complain(findings, format!("{name} is listed twice")),
            Ok(name) => services.push(name),
        }
    }
    if services.is_empty() {
        listed.complain(findings, "expected at least one service");
        return None;
    }
    Some(services)
}

fn as_json(node: &Node) -> serde_json::Value {
    match &node.value {
        Value::Nothing => serde_json::Value::Null,
        Value::List(items) => items.iter().map(as_json).collect(),
        Value::Map(entries) => entries.iter().map(|(key, node)| (key.text.clone(), as_json(node))).collect(),
        Value::Scalar(scalar) => match scalar.kind {
            ScalarKind::Bool(flag) => json!(flag),
            ScalarKind::Text => json!(scalar.text),
            // What JSON has no number for (0x1F, .inf) stays the text it is.
            ScalarKind::Number => scalar.text.parse().map_or_else(|_| json!(scalar.text), serde_json::Value::Number),
        },
    }
}

/// The strategies and their settings.
const STRATEGIES: &[(&str, &[&str])] = &[
    ("cached_response", &["strategy", "max_age", "max_entries", "max_bytes"]),
    ("default_value", &["strategy", "value"]),
    ("degraded_function", &["strategy"]),
    ("alternative_services", &["strategy", "services"]),
    ("best_service", &["strategy", "services"]),
    ("feature_off", &["strategy"]),
];

/// Largest limit on a cache, in entries or bytes: a terabyte is a typing error.
const CACHED_MAX: u64 = 1 << 40;

/// Largest default value: it travels to clients in one frame.
pub(crate) const DEFAULT_VALUE_BYTES_MAX: usize = 16_384;

/// Most alternative services: each is a breaker asked in turn within one call.
pub(crate) const ALTERNATIVES_MAX: usize = 16;
