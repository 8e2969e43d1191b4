//! The fields that people append to the common and combined formats.
//!
//! A field such as `rt=0.250` is known by its name. A bare decimal number is almost always nginx's `$request_time`, so
//! it is used, and the summary says so. A bare integer may be a size, or a duration in any unit, so it is not used.

use std::borrow::Cow;

use super::field::{Field, Record, Role, Topic, Unit};
use super::names;

/// The fields that can be appended.
#[derive(Clone, Debug)]
pub(super) struct ExtraFields {
    named: Vec<Field>,
    bare: Field,
}

/// What the user should know about the appended fields of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Doubt {
    AssumedDuration,
    UnusedInteger,
    UnusedFields,
}

impl ExtraFields {
    pub(super) fn new() -> Self {
        let mut named = names::fields(names::COMMON);
        named.retain(|field| match field.role.topic() {
            Some(Topic::Service | Topic::Instance) => true,
            Some(Topic::Duration) => field.unit != Unit::Unknown,
            Some(Topic::Time | Topic::Status) | None => field.role == Role::UpstreamStatus,
        });
        let name = "the first decimal number after the status".to_owned();
        Self {
            named,
            bare: Field { name, role: Role::Total, unit: Unit::Seconds, rank: usize::MAX, follows_redirects: false },
        }
    }

    /// Adds the fields in the rest of a line to its record.
    pub(super) fn read<'a>(&'a self, rest: &'a str, record: &mut Record<'a>) -> Option<Doubt> {
        let mut unknown = Vec::new();
        for word in words(rest) {
            let (key, value) = word.split_once('=').filter(|_| !word.starts_with('"')).unwrap_or(("", word));
            let value = value.trim_end_matches([',', ';']).trim_matches(['"', '[', ']']);
            match self.named.iter().find(|field| field.name == key) {
                Some(field) => record.add(field, Cow::Borrowed(value)),
                None if value == "-" || ["uct", "upstream_connect_time"].contains(&key) => {}
                None => unknown.push(value),
            }
        }
        if !record.fields().any(|field| field.role.topic() == Some(Topic::Duration)) {
            if let Some(value) = likely_duration(&unknown) {
                record.add(&self.bare, Cow::Borrowed(value));
                return Some(Doubt::AssumedDuration);
            }
            if unknown.iter().any(|value| value.parse::<u64>().is_ok()) {
                return Some(Doubt::UnusedInteger);
            }
        }
        (!unknown.is_empty()).then_some(Doubt::UnusedFields)
    }
}

/// Prefers a number with three decimals, as nginx writes durations, to one such as `$gzip_ratio`.
fn likely_duration<'a>(values: &[&'a str]) -> Option<&'a str> {
    let is_duration = |value: &&str| {
        let value = value.split(',').next().unwrap_or_default();
        let has_fraction_or_unit = value.contains('.') || value.ends_with('s');
        has_fraction_or_unit && Unit::Seconds.millis(value).is_some_and(|ms| ms < DURATION_MS_MAX)
    };
    let mut durations = values.iter().copied().filter(is_duration);
    let has_three_decimals = |value: &&str| value.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 3);
    durations.clone().find(has_three_decimals).or_else(|| durations.next())
}

/// Splits at spaces, except in quotes and inside nginx's lists such as `0.001, 0.250`.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text.trim();
    std::iter::from_fn(move || {
        let (mut is_quoted, mut is_escaped) = (false, false);
        let end = rest.char_indices().find(|&(at, character)| {
            is_quoted ^= character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            let is_in_list = || {
                let (before, after) = rest.split_at(at);
                before.ends_with(',') && after[1..].starts_with(|next: char| next == '-' || next.is_ascii_digit())
            };
            matches!(character, ' ' | '\t') && !is_quoted && !is_in_list()
        });
        let (word, after) = rest.split_at(end.map_or(rest.len(), |(at, _)| at));
        rest = after.trim_start();
        Some(word).filter(|word| !word.is_empty())
    })
}

/// A month. A larger number is a time, such as `$msec`.
const DURATION_MS_MAX: f64 = 30.0 * 24.0 * 3_600_000.0;
