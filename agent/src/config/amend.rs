//! Edits one service's settings in a configuration file, preserving comments, order and layout.
//!
//! It works on lines and supports block style and single-line braces. It does not parse all of YAML, so the result
//! is loaded and compared with the original before it is accepted.

use std::borrow::Cow;

use breaker_client::encoding::decode;

use super::Config;
use crate::core::name::ServiceName;

/// An edited file.
#[derive(Debug)]
pub struct Amended {
    pub bytes: Vec<u8>,
    /// What the bytes load to.
    pub config: Config,
    /// What else the user should know about the edit.
    pub notes: Vec<String>,
}

/// Why a file cannot be edited safely.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AmendError {
    /// A key is written in an unsupported style.
    #[error("{key} uses {style}")]
    Style { key: String, style: &'static str },
    /// The result does not load.
    #[error("the edited file would be invalid: {0}")]
    Invalid(String),
    /// The edit has a side effect.
    #[error("the edit would also change {0}")]
    SideEffect(String),
}

/// Returns a file with `policy`, a map in braces, merged into the service's `circuit_breaker`. `config` is what `bytes`
/// load to.
pub fn amended_file(bytes: &[u8], config: &Config, service: &ServiceName, policy: &str) -> Result<Amended, AmendError> {
    let (mut settings, mut notes) = (settings_of(service, policy)?, Vec::new());
    let present = config.services.merged(service);
    if present.is_adaptive() {
        // The plain word would reset the sensitivity.
        settings.retain(|(path, value)| path.last().is_none_or(|key| key != "detection") || value != "adaptive");
    }
    // Only named services are checked, so a new entry would start an inherited check.
    let is_named = config.names().any(|name| name == service.as_str());
    let check = present.health_check.and_then(|written| written.value);
    if !is_named && check.is_some_and(|check| check.of(service, false).is_some()) {
        settings.extend(settings_of(service, "{health_check: off}")?);
        notes.push(format!("{service} had no health check, so its new entry has `health_check: off`"));
    }
    if !config.admits(service) {
        notes.push(format!("{service} is now listed, so `unknown_services: refuse` no longer rejects it"));
    }
    let text = decode(bytes).map_err(|error| AmendError::Invalid(error.to_string()))?;
    if text.as_bytes() != bytes {
        notes.push("the edited file is UTF-8 without a byte order mark".to_owned());
    }
    let bytes = amended(&text, &settings)?.into_bytes();
    let new = Config::load_bytes(&bytes, &config.file).map_err(|errors| AmendError::Invalid(errors.to_string()))?;
    match side_effect(config, &new, service) {
        Some(change) => Err(AmendError::SideEffect(change)),
        None => Ok(Amended { bytes, config: new, notes }),
    }
}

/// Lists the changes outside the service's entry, and the settings that the entry has lost.
fn side_effect(old: &Config, new: &Config, service: &ServiceName) -> Option<String> {
    let own = format!("services.{service}.circuit_breaker");
    // Only an empty `circuit_breaker: {}` may disappear.
    let is_intended = |change: &String| {
        let is_lost = change.ends_with("-> not set") && !change.starts_with(&format!("{own}: {{}}"));
        change.starts_with(&own) && !is_lost
    };
    let mut changes = new.show_values().changes_since(&old.show_values());
    changes.retain(|change| !is_intended(change));
    let unchecked = old.health_checks().keys().find(|name| !new.health_checks().contains_key(*name));
    changes.extend(unchecked.map(|name| format!("the health check of {name}")));
    (!changes.is_empty()).then(|| changes.join(", "))
}

/// The keys that lead to a setting, and its value.
type Setting = (Vec<String>, String);

fn settings_of(service: &ServiceName, policy: &str) -> Result<Vec<Setting>, AmendError> {
    let mut settings = Vec::new();
    flatten(policy, &["services", service.as_str(), "circuit_breaker"], &mut settings)
        .ok_or_else(|| unsupported("the policy", policy))?;
    Ok(settings)
}

/// Edits the text.
fn amended(text: &str, settings: &[Setting]) -> Result<String, AmendError> {
    let separator = if text.contains('\r') && !text.contains('\n') { "\r" } else { "\n" };
    let mut lines: Vec<String> = text.split(separator).map(str::to_owned).collect();
    for (path, value) in settings {
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        amend(&mut lines, None, &path, value)?;
    }
    Ok(lines.join(separator))
}

/// Names what keeps a value from being edited.
fn unsupported(key: &str, value: &str) -> AmendError {
    let has = |sign| value.split([' ', '{', ',']).any(|word| word.starts_with(sign));
    let style = match [('&', "an anchor"), ('*', "an alias"), ('!', "a tag")].into_iter().find(|(sign, _)| has(*sign)) {
        Some((_, style)) => style,
        None if value.starts_with('{') && flow(value).is_none() => "braces over several lines",
        None => "a value where a map is expected",
    };
    AmendError::Style { key: key.to_owned(), style }
}

/// Each setting between braces, with the keys that lead to it.
fn flatten(policy: &str, path: &[&str], settings: &mut Vec<Setting>) -> Option<()> {
    for item in flow(policy)?.0 {
        let (key, value) = key_of(&item)?;
        let path: Vec<&str> = path.iter().copied().chain([&*key]).collect();
        if value.trim().starts_with('{') {
            flatten(value, &path, settings)?;
        } else {
            settings.push((path.into_iter().map(str::to_owned).collect(), value.trim().to_owned()));
        }
    }
    Some(())
}

/// Sets the value at `path`, starting below the line `above` or at the top level.
fn amend(lines: &mut Vec<String>, above: Option<usize>, path: &[&str], value: &str) -> Result<(), AmendError> {
    let Some((key, rest)) = path.split_first() else { return Ok(()) };
    let Some(at) = child(lines, above, key) else {
        let end = lines.iter().position(|line| line.trim_end() == DOCUMENT_END).unwrap_or(lines.len());
        let end = lines[..end].iter().rposition(|line| !line.trim().is_empty()).map_or(0, |last| last + 1);
        let at = above.map_or(end, |above| block(lines, above).end);
        let inner = above.map_or(String::new(), |above| inner_indent(lines, above));
        let is_section = above.is_none() && !rest.is_empty();
        let text = if is_section { format!("{}:", quoted(key)) } else { nested(path, value) };
        // Keep the file's line endings.
        let line_end = if lines.first().is_some_and(|line| line.ends_with('\r')) { "\r" } else { "" };
        if at == lines.len() {
            lines[at - 1].push_str(line_end);
            lines.push(String::new());
        }
        lines.insert(at, format!("{inner}{text}{line_end}"));
        return if is_section { amend(lines, Some(at), rest, value) } else { Ok(()) };
    };
    let (head, now, tail) = split(&lines[at]).ok_or_else(|| unsupported(key, &lines[at]))?;
    let (head, now, tail) = (head.to_owned(), now.to_owned(), tail.to_owned());
    if rest.is_empty() {
        if now.starts_with('&') {
            return Err(unsupported(key, &now));
        }
        let old = block(lines, at);
        let comments: Vec<String> = lines[old.clone()].iter().skip(1).filter_map(|line| without_value(line)).collect();
        lines.splice(old, [format!("{head} {value}{tail}")].into_iter().chain(comments));
        Ok(())
    } else if now.is_empty() {
        amend(lines, Some(at), rest, value)
    } else {
        lines[at] = format!("{head} {}{tail}", merged(&now, rest, value).ok_or_else(|| unsupported(key, &now))?);
        Ok(())
    }
}

/// Reduces a line to its comment. Returns `None` if it has only a value.
fn without_value(line: &str) -> Option<String> {
    if !is_content(line) {
        return Some(line.to_owned());
    }
    Some(format!("{}{}", &line[..indent(line)], &line[comment_start(line)?..]))
}

/// Returns a map in braces with the value merged in.
fn merged(text: &str, path: &[&str], value: &str) -> Option<String> {
    let (key, rest) = path.split_first()?;
    let (mut items, after) = flow(text)?;
    if !after.is_empty() {
        return None;
    }
    let known = items.iter_mut().find(|item| key_of(item).is_some_and(|(known, _)| known == *key));
    match known {
        Some(item) if !rest.is_empty() => {
            let inner = key_of(item)?.1.trim().to_owned();
            *item = format!("{}: {}", quoted(key), merged(&inner, rest, value)?);
        }
        Some(item) => *item = nested(path, value),
        None => items.push(nested(path, value)),
    }
    Some(format!("{{{}}}", items.join(", ")))
}

/// `a: {b: {c: value}}`
fn nested(path: &[&str], value: &str) -> String {
    let (last, above) = path.split_last().unwrap_or((&"", &[]));
    above.iter().rev().fold(format!("{}: {value}", quoted(last)), |inner, key| format!("{}: {{{inner}}}", quoted(key)))
}

/// Splits a map in braces into its items and the text after it.
fn flow(text: &str) -> Option<(Vec<String>, &str)> {
    let inner = text.trim().strip_prefix('{')?;
    let (mut depth, mut quote, mut items, mut from) = (0, None, Vec::new(), 0);
    for (at, c) in inner.char_indices() {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => quote = Some(c),
            (None, '{' | '[') => depth += 1,
            (None, '}' | ']') if depth > 0 => depth -= 1,
            (None, ',' | '}') if depth == 0 => {
                let item = inner[from..at].trim();
                items.extend((!item.is_empty()).then(|| item.to_owned()));
                from = at + 1;
                if c == '}' {
                    return Some((items, &inner[from..]));
                }
            }
            _ => {}
        }
    }
    None
}

/// The line of a key right below another, or at the top.
fn child(lines: &[String], above: Option<usize>, wanted: &str) -> Option<usize> {
    let (range, depth) = match above {
        None => (0..lines.len(), 0),
        Some(above) => (above + 1..block(lines, above).end, inner_indent(lines, above).len()),
    };
    let is_it = |line: &String| indent(line) == depth && key_of(line).is_some_and(|(key, _)| key == wanted);
    range.clone().zip(&lines[range]).find(|(_, line)| is_content(line) && is_it(line)).map(|(at, _)| at)
}

/// The lines of a key and its children, including indented comments.
fn block(lines: &[String], key: usize) -> std::ops::Range<usize> {
    let is_below = |line: &String| !line.trim().is_empty() && indent(line) > indent(&lines[key]);
    let reach = lines[key + 1..].iter().take_while(|line| !is_content(line) || is_below(line));
    let below: Vec<bool> = reach.map(is_below).collect();
    key..key + 1 + below.iter().rposition(|is_below| *is_below).map_or(0, |last| last + 1)
}

/// The indentation of a key's children.
fn inner_indent(lines: &[String], key: usize) -> String {
    let first = lines[key + 1..].iter().find(|line| is_content(line)).map(|line| indent(line));
    " ".repeat(first.filter(|first| *first > indent(&lines[key])).unwrap_or(indent(&lines[key]) + 2))
}

/// A line as its key with the colon, its value, and what follows: spaces, a comment, the end of the line.
fn split(line: &str) -> Option<(&str, &str, &str)> {
    let (_, rest) = key_of(line)?;
    let value = rest[..comment_start(rest).unwrap_or(rest.len())].trim_end();
    let from = line.len() - rest.len();
    Some((line[..from].trim_end(), value.trim_start(), &rest[value.len()..]))
}

fn comment_start(text: &str) -> Option<usize> {
    let (mut quote, mut before) = (None, ' ');
    let comment = text.char_indices().find(|(_, c)| {
        let is_comment = quote.is_none() && *c == '#' && before.is_whitespace();
        before = *c;
        quote = match quote {
            Some(open) if open == *c => None,
            None if matches!(c, '"' | '\'') => Some(*c),
            quote => quote,
        };
        is_comment
    });
    comment.map(|(at, _)| at)
}

/// A line's key, without its quotes, and what follows its colon.
fn key_of(line: &str) -> Option<(Cow<'_, str>, &str)> {
    let text = line.trim_start();
    if let Some(inner) = text.strip_prefix('\'') {
        let mut from = 0;
        let end = loop {
            let at = from + inner[from..].find('\'')?;
            match inner[at + 1..].strip_prefix('\'') {
                Some(_) => from = at + 2,
                None => break at,
            }
        };
        return Some((inner[..end].replace("''", "'").into(), inner[end + 1..].trim_start().strip_prefix(':')?));
    }
    if let Some(inner) = text.strip_prefix('"') {
        let (key, rest) = inner.split_once('"').filter(|(key, _)| !key.contains('\\'))?;
        return Some((key.into(), rest.trim_start().strip_prefix(':')?));
    }
    let is_end = |at: &usize| text[at + 1..].chars().next().is_none_or(char::is_whitespace);
    let colon = text.match_indices(':').map(|(at, _)| at).find(is_end)?;
    Some((text[..colon].trim_end().into(), &text[colon + 1..]))
}

fn is_content(line: &str) -> bool {
    !line.trim().is_empty() && !line.trim().starts_with('#')
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

/// Quotes a name for use as a key if it has special characters.
fn quoted(name: &str) -> String {
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if is_plain && name.starts_with(|c: char| c.is_ascii_alphabetic()) {
        name.to_owned()
    } else {
        format!("'{}'", name.replace('\'', "''"))
    }
}

const DOCUMENT_END: &str = "...";

#[cfg(test)]
mod tests;
