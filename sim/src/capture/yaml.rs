//! Writes YAML as a person would: values in a scenario's units, and comments in a column.

use std::collections::BTreeSet;

use breaker_client::text::visible;
use serde_json::Value;

use crate::output::table::{Indent, wrapped};

#[derive(Debug, Default)]
pub(super) struct Yaml(pub(super) String);

impl Yaml {
    pub(super) fn line(&mut self, depth: usize, text: &str) {
        self.0.extend([&"  ".repeat(depth), text, "\n"]);
    }

    pub(super) fn noted(&mut self, depth: usize, text: &str, comment: &str) {
        let width = COMMENT_COLUMN.saturating_sub(2 * depth);
        self.line(depth, &format!("{text:width$}  # {}", visible(comment)));
    }

    /// Writes a value that the agents cannot know.
    pub(super) fn assumed(&mut self, depth: usize, text: &str, meaning: &str) {
        self.noted(depth, text, &if meaning.is_empty() { "assumed".to_owned() } else { format!("assumed: {meaning}") });
    }

    pub(super) fn comment(&mut self, depth: usize, text: &str) {
        for line in wrapped(&visible(text), Indent::NONE).lines() {
            self.line(depth, &format!("# {line}"));
        }
    }

    pub(super) fn value(&mut self, depth: usize, key: &str, value: &Value) {
        let key = scalar(key);
        match value {
            Value::Object(entries) if !entries.is_empty() => {
                self.line(depth, &format!("{key}:"));
                entries.iter().for_each(|(key, value)| self.value(depth + 1, key, value));
            }
            other => self.line(depth, &format!("{key}: {}", inline(other))),
        }
    }
}

fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => scalar(text),
        Value::Array(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        other => other.to_string(),
    }
}

/// Quotes a text unless it is certain to be read back as itself.
pub(super) fn scalar(text: &str) -> String {
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-/%".contains(c))
        && !["null", "true", "false"].contains(&text.to_ascii_lowercase().as_str());
    if is_plain { text.to_owned() } else { Value::from(text).to_string() }
}

/// Formats a positive number with three significant digits.
pub(super) fn number(value: f64) -> String {
    let decimals = (2.0 - value.log10().floor()).clamp(0.0, 6.0) as usize;
    let text = format!("{:.decimals$}", value.max(1e-6));
    if decimals > 0 { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

pub(super) fn percentage(share: f64) -> String {
    format!("{}%", number(100.0 * share))
}

/// Formats a time in whole milliseconds, which are the steps of a simulation.
pub(super) fn milliseconds(seconds: f64) -> String {
    format!("{:.0}ms", (seconds * 1e3).max(1.0))
}

pub(super) fn host_set(hosts: &BTreeSet<usize>) -> String {
    let hosts: Vec<_> = hosts.iter().copied().collect();
    let range = |run: &[usize]| match run {
        [first, .., last] => format!("h{first}..h{last}"),
        one => one.iter().map(|host| format!("h{host}")).collect(),
    };
    format!("[{}]", hosts.chunk_by(|one, next| one + 1 == *next).map(range).collect::<Vec<_>>().join(", "))
}

const COMMENT_COLUMN: usize = 34;
