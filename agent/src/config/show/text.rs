//! Renders a listing as YAML of at most 80 columns, with the source of each value in a comment.
//!
//! A source that does not fit beside its value goes on the line above. Only a single long value (a path, a fallback's
//! answer) exceeds the width, because it could not be read back if it were cut. Strings are quoted wherever YAML would
//! read them as another type.

use std::fmt;

use breaker_client::text::visible;

use super::{Listing, ListingLine};
use crate::config::yaml::lookalike::is_hidden;
use crate::config::yaml::setting::Shown;

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for note in &self.notes {
            writeln!(f, "{}", comment("", note))?;
        }
        let mut open: Vec<&str> = Vec::new();
        for line in &self.lines {
            let Some((key, above)) = line.path.split_last() else { continue };
            let same = open.iter().zip(above).take_while(|(open, step)| **open == step.as_str()).count();
            open.truncate(same);
            for step in above.iter().skip(same) {
                writeln!(f, "{}{}:", INDENT.repeat(open.len()), text(step))?;
                open.push(step);
            }
            line.write(f, &INDENT.repeat(above.len()), key)?;
        }
        Ok(())
    }
}

impl ListingLine {
    fn write(&self, f: &mut fmt::Formatter<'_>, indent: &str, key: &str) -> fmt::Result {
        self.notes.iter().try_for_each(|note| write_note(f, indent, note))?;
        let source = match (&self.layer, &self.implied_by) {
            (Some(layer), _) => visible(&format!("{}, {layer}", self.source)).into_owned(),
            (None, Some(cause)) => format!("implied by {cause}"),
            (None, None) => visible(&self.source).into_owned(),
        };
        let key = text(key);
        let left = match &self.shown {
            Shown::Nothing => format!("{indent}# {key} is not set"),
            shown if self.is_comment => format!("{indent}# {key}: {}", flow(shown)),
            shown => format!("{indent}{key}: {}", flow(shown)),
        };
        let beside = format!("{left:<BESIDE$}  # {source}");
        if width(&beside) <= COLUMNS {
            writeln!(f, "{beside}")?;
        } else {
            writeln!(f, "{}", comment(indent, &source))?;
            self.write_long(f, indent, &key, &left)?;
        }
        Ok(())
    }

    fn write_long(&self, f: &mut fmt::Formatter<'_>, indent: &str, key: &str, left: &str) -> fmt::Result {
        let items: Vec<String> = match &self.shown {
            _ if width(left) <= COLUMNS => return writeln!(f, "{left}"),
            Shown::List(items) => items.iter().map(|item| text(item)).collect(),
            Shown::Json(serde_json::Value::Array(items)) => items.iter().map(json).collect(),
            shown => return writeln!(f, "{indent}{key}:\n{indent}{INDENT}{}", flow(shown)),
        };
        writeln!(f, "{indent}{key}:")?;
        items.iter().try_for_each(|item| writeln!(f, "{indent}{INDENT}- {item}"))
    }
}

/// Writes a note as a comment, wrapped between words.
fn write_note(f: &mut fmt::Formatter<'_>, indent: &str, note: &str) -> fmt::Result {
    let mut line = format!("{indent}# note:");
    for word in note.split(' ') {
        if width(&line) + 1 + width(word) > COLUMNS {
            writeln!(f, "{line}")?;
            line = format!("{indent}#  ");
        }
        line.extend([" ", word]);
    }
    writeln!(f, "{line}")
}

fn flow(shown: &Shown) -> String {
    match shown {
        Shown::Nothing => String::new(),
        Shown::Number(number) => number.to_string(),
        Shown::Flag(flag) => flag.to_string(),
        Shown::Plain(word) => word.clone(),
        Shown::Text(word) => text(word),
        Shown::List(words) => format!("[{}]", words.iter().map(|word| text(word)).collect::<Vec<_>>().join(", ")),
        Shown::Json(serde_json::Value::String(word)) => text(word),
        Shown::Json(value) => json(value),
    }
}

/// A value such that YAML reads it as this value.
fn json(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::String(word) => quoted(word),
        serde_json::Value::Array(items) => format!("[{}]", items.iter().map(json).collect::<Vec<_>>().join(", ")),
        serde_json::Value::Object(entries) => {
            let entry = |(key, value): (&String, &serde_json::Value)| {
                let key = quoted(key);
                // YAML requires `? ` before a longer key.
                let announced = if width(&key) > KEY_MAX { "? " } else { "" };
                format!("{announced}{key}: {}", json(value))
            };
            format!("{{{}}}", entries.iter().map(entry).collect::<Vec<_>>().join(", "))
        }
        serde_json::Value::Null | serde_json::Value::Bool(_) | serde_json::Value::Number(_) => value.to_string(),
    }
}

/// A text that YAML reads as this text.
fn text(word: &str) -> String {
    let plain = word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && word.bytes().all(|b| b.is_ascii_alphanumeric() || b"_./@-".contains(&b));
    let reserved = RESERVED.iter().any(|reserved| word.eq_ignore_ascii_case(reserved));
    if plain && !reserved { word.to_owned() } else { quoted(word) }
}

/// Quotes a text and escapes invisible characters, except those that its script needs.
fn quoted(word: &str) -> String {
    let is_clean = visible(word) == word;
    let mut text = String::from('"');
    for c in word.chars() {
        match c {
            '"' | '\\' => text.extend(['\\', c]),
            '\n' => text.push_str("\\n"),
            ' ' => text.push(c),
            c if c.is_control() || c.is_whitespace() || !is_clean && is_hidden(c) => {
                text.push_str(&format!("\\U{:08X}", u32::from(c)));
            }
            c => text.push(c),
        }
    }
    text + "\""
}

fn comment(indent: &str, text: &str) -> String {
    let line = format!("{indent}# {}", visible(text));
    if width(&line) <= COLUMNS {
        return line;
    }
    line.chars().take(COLUMNS - 1).chain(['…']).collect()
}

fn width(line: &str) -> usize {
    line.chars().count()
}

const INDENT: &str = "  ";

/// What fits a terminal.
const COLUMNS: usize = 80;

/// Where sources begin, so that the eye can run down them.
const BESIDE: usize = 46;

/// Longest key that stands by itself: a little less than YAML's 1,024 characters.
const KEY_MAX: usize = 1_000;

/// What YAML 1.1 or 1.2 takes for something else than a text.
const RESERVED: &[&str] = &["true", "false", "yes", "no", "on", "off", "y", "n", "null"];
