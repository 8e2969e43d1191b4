//! The request headers of a health check. Their values are secrets.

use std::collections::BTreeMap;

use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue};
use serde_json::json;

use super::INSTANCE;
use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::tree::{Value, quoted};

/// Templates of header values, by the header's name as written.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Headers(BTreeMap<String, String>);

impl Headers {
    /// Reads a map of names and values. Invalid entries are reported and left out.
    pub(super) fn read(found: &Found<'_>, findings: &mut Findings) -> Self {
        let entries = found.entries(findings);
        let mut headers = Self::default();
        if entries.len() > HEADERS_MAX {
            found.complain(findings, format!("at most {HEADERS_MAX} headers, got {}", entries.len()));
            return headers;
        }
        for (name, value) in entries {
            if let Err(fault) = headers.add(&name.text, &value.node.value) {
                // The log shows an error's key. A mistyped name can include its value, so it stays out of the key.
                findings.add(name.position, &found.key, fault);
            }
        }
        headers
    }

    pub(super) fn name_instance(&self) -> bool {
        self.0.values().any(|value| value.contains(INSTANCE))
    }

    /// Returns the headers for one instance.
    pub(super) fn of(&self, instance: &str) -> Result<HeaderMap, String> {
        self.0.iter().map(|(name, value)| header(name, &value.replace(INSTANCE, instance))).collect()
    }

    pub(super) fn json(&self) -> serde_json::Value {
        json!(self.0)
    }

    fn add(&mut self, name: &str, value: &Value) -> Result<(), String> {
        let Value::Scalar(value) = value else {
            return Err(format!("expected NAME: VALUE with a string as the value, got {}", quoted(name)));
        };
        // A block scalar ends with a line break, and HTTP ignores surrounding whitespace.
        let value = value.text.trim_ascii();
        let (parsed, _) = header(name, value)?;
        if [CONTENT_LENGTH, TRANSFER_ENCODING].contains(&parsed) {
            return Err(format!("the agent sets {name} itself"));
        }
        if self.0.keys().any(|other| other.eq_ignore_ascii_case(name)) {
            return Err(format!("{name} is written twice"));
        }
        self.0.insert(name.to_owned(), value.to_owned());
        Ok(())
    }
}

fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    let parsed = name.parse().map_err(|_invalid| format!("{} is not a valid header name", quoted(name)))?;
    if value.len() > VALUE_MAX {
        return Err(format!("the value of {name} is over {VALUE_MAX} bytes"));
    }
    let mut value = HeaderValue::from_str(value)
        .map_err(|_invalid| format!("the value of {name} has a control or non-ASCII character"))?;
    value.set_sensitive(true);
    Ok((parsed, value))
}

/// Most headers of a check. Chosen by feel: real checks send two or three.
const HEADERS_MAX: usize = 32;

/// Longest value, in bytes. nginx and Apache refuse longer header lines by default.
const VALUE_MAX: usize = 8_192;
