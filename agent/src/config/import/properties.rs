//! Reads Spring's YAML and `.properties` files as documents of flat properties, with relaxed names.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use breaker_client::encoding::decode;

use crate::config::yaml::error::{ConfigError, Position};
use crate::config::yaml::foreign::letters;
use crate::config::yaml::tree::{Node, Value};

/// A setting. The items of a list are separated by commas, which Spring reads in the same way.
#[derive(Clone, Debug)]
pub(super) struct Property {
    pub(super) origin: Origin,
    pub(super) path: Vec<Element>,
    pub(super) value: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) file: Rc<str>,
    pub(super) line: u32,
    /// As written.
    pub(super) key: String,
}

/// A part of a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Element {
    /// The name that it gives an instance.
    pub(super) text: String,
    /// The form in which Spring compares it.
    pub(super) uniform: String,
}

impl Property {
    /// The key in a form that is the same for all of its spellings.
    pub(super) fn name(&self) -> String {
        uniform_name(&self.path)
    }

    pub(super) fn is_resilience4j(&self) -> bool {
        self.path.first().is_some_and(|first| first.uniform == "resilience4j")
    }
}

pub(super) fn uniform_name(path: &[Element]) -> String {
    path.iter().map(|element| element.uniform.as_str()).collect::<Vec<_>>().join(".")
}

/// Splits a key at dots. Brackets protect a name, and a key in capitals has the form of an environment variable.
pub(super) fn elements(key: &str) -> Vec<Element> {
    let is_variable = key.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_');
    let key = if is_variable { Cow::Owned(key.to_lowercase().replace('_', ".")) } else { Cow::Borrowed(key) };
    let (mut rest, mut path) = (&*key, Vec::new());
    while !rest.is_empty() {
        if let Some(inner) = rest.strip_prefix('[') {
            let (text, after) = inner.split_once(']').unwrap_or((inner, ""));
            path.push(Element { text: text.to_owned(), uniform: text.to_owned() });
            rest = after;
        } else {
            let (written, after) = rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()));
            let text: String = written.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect();
            path.push(Element { uniform: letters(&text), text });
            rest = after;
        }
        rest = rest.trim_start_matches('.');
    }
    path
}

/// Returns the documents of a file.
pub(super) fn read(file: &str, bytes: &[u8]) -> Result<Vec<Vec<Property>>, ConfigError> {
    let text = decode(bytes)?.replace("\r\n", "\n").replace('\r', "\n");
    let mut reader = Reader { file: file.into(), documents: Vec::new(), entries: Vec::new(), bytes: 0 };
    if is_yaml(file, &text) { reader.yaml(&text) } else { reader.properties(&text) }?;
    Ok(reader.documents)
}

/// Without a known extension, as for a pipe, the first separator decides.
fn is_yaml(file: &str, text: &str) -> bool {
    match file.to_lowercase().rsplit('.').next() {
        Some("yml" | "yaml") => true,
        Some("properties") => false,
        _ => {
            text.lines().filter(|line| !is_comment(line)).flat_map(str::chars).find(|c| "=:".contains(*c)) != Some('=')
        }
    }
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with(['#', '!'])
}

struct Reader {
    file: Rc<str>,
    documents: Vec<Vec<Property>>,
    /// The current document, with one entry for each item of a list.
    entries: Vec<Property>,
    /// The size of all keys and values so far.
    bytes: usize,
}

impl Reader {
    fn yaml(&mut self, text: &str) -> Result<(), ConfigError> {
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let is_separator = |line: &str| line.starts_with("---") && line.split_whitespace().next() == Some("---");
        let mut offset = 0;
        for document in lines.chunk_by(|_, next| !is_separator(next)) {
            // Maven replaces `@project.version@` when it builds. Until then, that is not valid YAML.
            let text = document.concat().replace(" @", " _");
            let node = Node::parse(&text).map_err(|mut error| {
                error.position = error.position.map(|at| Position { line: at.line.saturating_add(offset), ..at });
                error
            })?;
            self.flatten("", &node, offset, offset + 1)?;
            self.end_document();
            offset += document.len() as u32;
        }
        Ok(())
    }

    fn flatten(&mut self, key: &str, node: &Node, offset: u32, line: u32) -> Result<(), ConfigError> {
        match &node.value {
            Value::Scalar(scalar) => self.add(line, key.to_owned(), &scalar.text),
            Value::List(items) if !items.is_empty() => items
                .iter()
                .enumerate()
                .try_for_each(|(index, item)| self.flatten(&format!("{key}[{index}]"), item, offset, line)),
            Value::Map(entries) if !entries.is_empty() => entries.iter().try_for_each(|(name, value)| {
                let dot = if key.is_empty() || name.text.starts_with('[') { "" } else { "." };
                self.flatten(&format!("{key}{dot}{}", name.text), value, offset, offset + name.position.line)
            }),
            _ => self.add(line, key.to_owned(), ""),
        }
    }

    /// The format is that of `java.util.Properties.load`, with Spring's `#---` between documents.
    fn properties(&mut self, text: &str) -> Result<(), ConfigError> {
        let mut lines = text.lines().zip(1..);
        while let Some((line, number)) = lines.next() {
            if matches!(line.trim_end(), "#---" | "!---") {
                self.end_document();
            }
            if is_comment(line) || line.trim().is_empty() {
                continue;
            }
            let (mut joined, mut part) = (String::new(), line.trim_start());
            while (part.len() - part.trim_end_matches('\\').len()) % 2 == 1 {
                joined.push_str(&part[..part.len() - 1]);
                part = lines.next().map_or("", |(next, _)| next.trim_start());
            }
            joined.push_str(part);
            let (key, rest) = unescape_until(&joined, |c| "=:".contains(c) || c.is_whitespace());
            let rest = rest.trim_start();
            self.add(number, key, &unescape_until(rest.strip_prefix(['=', ':']).unwrap_or(rest), |_| false).0)?;
        }
        self.end_document();
        Ok(())
    }

    fn add(&mut self, line: u32, key: String, value: &str) -> Result<(), ConfigError> {
        self.bytes += key.len() + value.len();
        if self.bytes > FLATTENED_BYTES_MAX {
            let text = format!("expected at most {} MiB of keys and values", FLATTENED_BYTES_MAX >> 20);
            return Err(ConfigError::at(Position { line, column: 1 }, text));
        }
        let (path, file) = (elements(&key), Rc::clone(&self.file));
        self.entries.push(Property { origin: Origin { file, line, key }, path, value: value.trim().to_owned() });
        Ok(())
    }

    /// Joins the items of each list, so that a later document replaces it whole.
    fn end_document(&mut self) {
        let (mut document, mut lists) = (Vec::<Property>::new(), BTreeMap::new());
        for mut entry in self.entries.drain(..) {
            if entry.path.pop_if(|last| last.text.bytes().all(|byte| byte.is_ascii_digit())).is_some() {
                let index = *lists.entry(entry.name()).or_insert(document.len());
                if let Some(list) = document.get_mut(index) {
                    list.value.extend([",", &entry.value]);
                    continue;
                }
                entry.origin.key = entry.origin.key.trim_end_matches("[0]").to_owned();
            }
            document.push(entry);
        }
        self.documents.push(document);
    }
}

/// Returns the text before the first unescaped end, and the rest.
fn unescape_until(text: &str, is_end: fn(char) -> bool) -> (String, &str) {
    let (mut units, mut chars) = (Vec::new(), text.chars());
    while !chars.as_str().starts_with(is_end) {
        let rest = chars.as_str();
        if let Some(unit) = rest.strip_prefix("\\u").and_then(|hex| u16::from_str_radix(hex.get(..4)?, 16).ok()) {
            units.push(unit);
            chars = rest[6..].chars();
            continue;
        }
        let next = match chars.next() {
            Some('\\') => chars.next().map(|c| if "tnrf".contains(c) { ' ' } else { c }),
            other => other,
        };
        let Some(next) = next else { break };
        units.extend_from_slice(next.encode_utf16(&mut [0; 2]));
    }
    (String::from_utf16_lossy(&units), chars.as_str())
}

/// Bounds what aliases and long prefixes expand to.
const FLATTENED_BYTES_MAX: usize = 4 << 20;
