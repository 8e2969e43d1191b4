//! The HTTP statuses on which a health check passes.

use std::ops::RangeInclusive;

use serde_json::json;

use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::setting::texts;
use crate::config::yaml::tree::Value;

/// Ranges of statuses. The default is 200 to 299.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statuses(Vec<RangeInclusive<u16>>);

impl Statuses {
    pub fn contains(&self, status: u16) -> bool {
        self.0.iter().any(|range| range.contains(&status))
    }

    /// Reads one range or a list of them. Invalid ones are reported and left out.
    pub(super) fn read(found: &Found<'_>, findings: &mut Findings) -> Self {
        let items = match &found.node.value {
            Value::Scalar(scalar) => vec![(found.clone(), scalar.text.as_str())],
            Value::List(items) if items.is_empty() => {
                found.complain(findings, "expected at least one status");
                Vec::new()
            }
            Value::Nothing | Value::List(_) | Value::Map(_) => {
                texts(found, RANGES_MAX, "a list of statuses such as [200-299, 401]", findings).unwrap_or_default()
            }
        };
        let mut ranges = Vec::new();
        for (item, text) in items {
            match range(text) {
                Some(range) => ranges.push(range),
                None => item.refuse(findings, "a status from 200 to 599, or a range such as 200-299 or 2xx"),
            }
        }
        Self(ranges)
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let shown = |range: &RangeInclusive<u16>| match (range.start(), range.end()) {
            (first, last) if first == last => json!(first),
            (first, last) => json!(format!("{first}-{last}")),
        };
        self.0.iter().map(shown).collect()
    }
}

impl Default for Statuses {
    fn default() -> Self {
        let successes = 200..=299;
        Self(vec![successes])
    }
}

/// Parses `204`, `200-299` or `2xx`. A status below 200 is never a final response.
fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let status = |text: &str| text.trim().parse().ok().filter(|status: &u16| (200..=599).contains(status));
    if let Some(class) = text.to_ascii_lowercase().strip_suffix("xx") {
        return status(&format!("{class}00")).map(|first| first..=first + 99);
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(status(first)?..=status(last)?).filter(|range| !range.is_empty())
}

/// Most entries of the list: about as many statuses as are registered.
const RANGES_MAX: usize = 64;
