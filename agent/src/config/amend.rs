//! Edits one service's settings in a configuration file, preserving comments, order and layout.
//!
//! It works on lines and supports block style and single-line braces. It leaves anything else alone, so the caller must
//! load the result and check what changed.

use std::borrow::Cow;

use crate::core::name::ServiceName;

/// Returns `text` with `policy`, a map in braces, merged into the service's `circuit_breaker`. Returns `None` if the
/// file's style is unsupported.
pub fn amended(text: &str, service: &ServiceName, policy: &str) -> Option<String> {
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    let mut settings = Vec::new();
    flatten(policy, &["services", service.as_str(), "circuit_breaker"], &mut settings)?;
    for (path, value) in &settings {
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        amend(&mut lines, None, &path, value)?;
    }
    Some(lines.join("\n"))
}

/// Each setting between braces, with the keys that lead to it.
fn flatten(policy: &str, path: &[&str], settings: &mut Vec<(Vec<String>, String)>) -> Option<()> {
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
fn amend(lines: &mut Vec<String>, above: Option<usize>, path: &[&str], value: &str) -> Option<()> {
    let (key, rest) = path.split_first()?;
    let Some(at) = child(lines, above, key) else {
        let end = lines.iter().rposition(|line| !line.trim().is_empty()).map_or(0, |last| last + 1);
        let at = above.map_or(end, |above| block(lines, above).end);
        let inner = above.map_or(String::new(), |above| inner_indent(lines, above));
        let is_section = above.is_none() && !rest.is_empty();
        let text = if is_section { format!("{}:", quoted(key)) } else { nested(path, value) };
        // Keep the file's line endings.
        let line_end = if lines.first().is_some_and(|line| line.ends_with('\r')) { "\r" } else { "" };
        lines.insert(at, format!("{inner}{text}{line_end}"));
        if at + 1 == lines.len() {
            lines.push(String::new());
        }
        return if is_section { amend(lines, Some(at), rest, value) } else { Some(()) };
    };
    let (head, now, tail) = split(&lines[at])?;
    let (head, now, tail) = (head.to_owned(), now.to_owned(), tail.to_owned());
    if rest.is_empty() {
        let gone = block(lines, at);
        lines.splice(gone, [format!("{head} {value}{tail}")]);
        Some(())
    } else if now.is_empty() {
        amend(lines, Some(at), rest, value)
    } else {
        lines[at] = format!("{head} {}{tail}", merged(&now, rest, value)?);
        Some(())
    }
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
    let (mut quote, mut before) = (None, ' ');
    let comment = rest.char_indices().find(|(_, c)| {
        let is_comment = quote.is_none() && *c == '#' && before.is_whitespace();
        before = *c;
        quote = match quote {
            Some(open) if open == *c => None,
            None if matches!(c, '"' | '\'') => Some(*c),
            quote => quote,
        };
        is_comment
    });
    let value = rest[..comment.map_or(rest.len(), |(at, _)| at)].trim_end();
    let from = line.len() - rest.len();
    Some((line[..from].trim_end(), value.trim_start(), &rest[value.len()..]))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    const ADAPTIVE: &str = "{detection: adaptive, failure_criteria: {error_rate: 20%}}";

    /// The text with this policy for a service, and what that changes.
    fn changed(text: &str, name: &str) -> Option<(String, Vec<String>)> {
        let service = ServiceName::parse(name).unwrap();
        let text_now = amended(text, &service, ADAPTIVE)?;
        let load =
            |text: &str| Config::load(text, "test.yaml").unwrap_or_else(|error| panic!("{error}\n{text}")).show();
        let changes = load(&text_now).changes_since(&load(text));
        Some((text_now, changes))
    }

    #[test]
    fn the_settings_change_and_nothing_else_however_the_file_is_written() {
        let files = [
            "",
            "# mine\nhttp: {listen: 7374}",
            "services:\n  # others\n  a: {circuit_breaker: {timeout: 1s}}\n\n# the end\nhttp: {listen: 7374}\n",
            "services: {pay: {circuit_breaker: {timeout: 1s}}} # short\n",
            "services:\n  pay: # nothing yet\n",
            "services:\n    pay: {circuit_breaker: {timeout: 1s, fallback: {strategy: default_value, value: '}#'}}}\t# why\n",
            "services:\n  pay:\n    circuit_breaker: {failure_criteria: {error_rate: 60%, timeout_rate: 50%}}\n  b: {circuit_breaker: {timeout: 2s}}\n",
            "services:\r\n  \"pay\" :\r\n    circuit_breaker:\r\n      timeout: 1s  # slow\r\n      detection: fixed # old\r\n",
            "services:\n  pay:\n    circuit_breaker:\n      failure_criteria:\n        error_rate: 50%  # half\n        timeout_rate: 80%  # p99\n      timeout: 1s\n      # its end\n",
        ];
        for text in files {
            let (now, changes) = changed(text, "pay").unwrap();
            let of_pay = |change: &&String| {
                ["detection", "failure_criteria.error_rate"]
                    .iter()
                    .any(|key| change.starts_with(&format!("services.pay.circuit_breaker.{key}:")))
            };
            let others = changes.iter().filter(|change| !of_pay(change));
            assert!(
                changes.len() >= 2 && others.clone().all(|change| change.contains("{} -> not set")),
                "{changes:?} by\n{now}"
            );
            let marks = |text: &str| (text.matches('#').count(), text.matches('\r').count() > 0);
            assert_eq!(marks(text), marks(&now), "{now}");
            assert_eq!(changed(&now, "pay").unwrap(), (now, Vec::new()), "again it changes nothing");
        }
    }

    #[test]
    fn what_it_does_not_know_it_leaves_alone() {
        let service = ServiceName::parse("pay").unwrap();
        for text in ["services:\n  pay: *other\n", "services: !odd {pay: {}}\n", "services: {pay:\n  {}}\n"] {
            assert_eq!(amended(text, &service, ADAPTIVE), None, "{text}");
        }
    }

    #[test]
    fn names_that_mean_something_are_quoted_and_found_again() {
        for name in ["pay/10.0.0.5:8080", "it's", "7"] {
            let (text, changes) = changed("", name).unwrap();
            assert_eq!(changes.len(), 2, "{text}");
            assert_eq!(changed(&text, name).unwrap(), (text, Vec::new()));
        }
    }
}
