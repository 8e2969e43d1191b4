//! Walks the YAML tree by key. A map becomes a section with known keys, and any other key in it is an error.
//!
//! An unknown key is an error, because an ignored typo can mean a breaker that never trips. The message suggests a
//! close match (up to two edits away, in another section, or another breaker's name for it), or else lists all known
//! keys. A duplicate key is an error too; parsing continues with the first.

use std::collections::BTreeMap;

use super::error::{Findings, Position};
use super::foreign::{Elsewhere, counterpart, letters};
use super::lookalike::{as_it_looks, found_in, key_without_space};
use super::tree::{Key, Node, Value};

/// A value with its full key, such as `circuit_breaker.backoff.max`.
#[derive(Clone, Debug)]
pub struct Found<'a> {
    /// The full dotted key.
    pub key: String,
    pub node: &'a Node,
}

/// A map of which the keys are known.
#[derive(Debug)]
pub struct Section<'a> {
    /// The full dotted key.
    pub key: String,
    entries: BTreeMap<&'a str, &'a Node>,
}

impl<'a> Found<'a> {
    pub fn top(node: &'a Node) -> Self {
        Self { key: String::new(), node }
    }

    /// Its position in the file.
    pub fn position(&self) -> Position {
        self.node.position
    }

    /// The value under a key below this one.
    pub fn below(&self, key: &str, node: &'a Node) -> Self {
        Self { key: joined(&self.key, key), node }
    }

    /// Reports that a different value was expected.
    pub fn refuse(&self, findings: &mut Findings, expected: &str) {
        let odd = match &self.node.value {
            Value::Scalar(scalar) => found_in(&scalar.text).map(|odd| format!("it has {odd}")),
            Value::Nothing | Value::List(_) | Value::Map(_) => None,
        };
        self.refuse_for(findings, expected, odd);
    }

    fn refuse_for(&self, findings: &mut Findings, expected: &str, reason: Option<String>) {
        let because = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
        self.complain(findings, format!("expected {expected}, got {}{because}", self.node.described()));
    }

    /// Reports an error at this value.
    pub fn complain(&self, findings: &mut Findings, what: impl std::fmt::Display) {
        findings.add(self.position(), &self.key, what);
    }

    /// The entries of a map, each key once; nothing written is an empty map.
    pub fn entries(&self, findings: &mut Findings) -> Vec<(&'a Key, Self)> {
        let entries = match &self.node.value {
            Value::Nothing => return Vec::new(),
            Value::Map(entries) => entries,
            Value::Scalar(scalar) => {
                let looks = as_it_looks(&scalar.text);
                match key_without_space(&looks).filter(|_| !scalar.quoted) {
                    Some(key) => self.refuse_for(findings, A_MAP, Some(format!("there is no space after '{key}:'"))),
                    None => self.refuse(findings, A_MAP),
                }
                return Vec::new();
            }
            Value::List(_) => {
                self.refuse(findings, A_MAP);
                return Vec::new();
            }
        };
        let mut first: BTreeMap<&str, Position> = BTreeMap::new();
        let mut kept = Vec::new();
        for (key, node) in entries {
            let found = self.below(&key.text, node);
            match first.get(key.text.as_str()) {
                Some(position) => {
                    findings.add(key.position, &found.key, format!("written twice (first in line {})", position.line));
                }
                None => {
                    first.insert(&key.text, key.position);
                    kept.push((key, found));
                }
            }
        }
        kept
    }

    /// A map with these keys.
    pub fn section(&self, known: &[&str], findings: &mut Findings) -> Section<'a> {
        self.section_among(known, Elsewhere { above: "", paths: &[] }, findings)
    }

    /// Like `section`, but also suggests keys from `elsewhere`.
    pub(crate) fn section_among(
        &self,
        known: &[&str],
        elsewhere: Elsewhere<'_>,
        findings: &mut Findings,
    ) -> Section<'a> {
        let mut entries = BTreeMap::new();
        for (key, found) in self.entries(findings) {
            if known.contains(&key.text.as_str()) {
                entries.insert(key.text.as_str(), found.node);
                continue;
            }
            // Other breakers' files nest their keys under names unknown here. A map is not a misspelt scalar setting:
            // `timeouts: {…}` is not `timeout`.
            let is_one_word = |word| elsewhere.paths.iter().any(|path| **path == [word]);
            let is_misspelt = near(&key.text, known).is_some_and(|word| !is_one_word(word));
            let is_answered = !is_misspelt && found.answer_below(&key.text, elsewhere, findings);
            if !is_answered {
                let instead = instead(key, found.node, known, elsewhere);
                findings.add(key.position, &found.key, format!("unknown key, {instead}"));
            }
        }
        Section { key: self.key.clone(), entries }
    }

    /// Reports misplaced and foreign keys in this map, whose key is `name`, recursively. Returns whether there were any.
    fn answer_below(&self, name: &str, elsewhere: Elsewhere<'_>, findings: &mut Findings) -> bool {
        let Value::Map(entries) = &self.node.value else { return false };
        let mut any = false;
        for (key, node) in entries {
            let found = self.below(&key.text, node);
            // The map's name decides between `recovery_timeout` and `cluster.recovery_timeout`.
            let in_section = belongs(&joined(name, &key.text), elsewhere);
            any |= match foreign(key, node, elsewhere).or(in_section).or_else(|| belongs(&key.text, elsewhere)) {
                Some(known) => {
                    findings.add(key.position, &found.key, format!("unknown key, {known}"));
                    true
                }
                None => found.answer_below(&key.text, elsewhere, findings),
            };
        }
        any
    }
}

impl<'a> Section<'a> {
    /// The value under a key.
    pub fn found(&self, key: &str) -> Option<Found<'a>> {
        self.entries.get(key).map(|&node| Found { key: joined(&self.key, key), node })
    }
}

fn joined(above: &str, key: &str) -> String {
    if above.is_empty() { key.to_owned() } else { format!("{above}.{key}") }
}

/// What to write in the place of a key that is not known.
fn instead(key: &Key, node: &Node, known: &[&str], elsewhere: Elsewhere<'_>) -> String {
    let looks = as_it_looks(&key.text);
    if let Some(odd) = found_in(&key.text).filter(|_| known.contains(&looks.as_str())) {
        return format!("it has {odd}; write {looks}");
    }
    if let Some(word) = key_without_space(&looks).filter(|_| node.value == Value::Nothing) {
        return format!("there is no space after '{word}:'");
    }
    if let Some(word) = near(&key.text, known) {
        return format!("did you mean {word}?");
    }
    if let Some((section, inner)) = key.text.split_once('.')
        && known.contains(&section)
        && elsewhere.paths.iter().any(|path| **path == [section, inner] && elsewhere.above.is_empty())
    {
        return format!("write it as {section}: {{{inner}: ...}}");
    }
    let odd = found_in(&key.text).map(|odd| format!(" (it has {odd})")).unwrap_or_default();
    let other = foreign(key, node, elsewhere).or_else(|| belongs(&key.text, elsewhere));
    other.unwrap_or_else(|| format!("expected {}{odd}", one_of(known)))
}

/// The known word with the same letters, or nearly so.
fn near<'k>(key: &str, known: &[&'k str]) -> Option<&'k str> {
    let same = known.iter().find(|word| letters(word) == letters(key));
    let near =
        || known.iter().map(|word| (distance(key, word), word)).min().filter(|(distance, _)| *distance <= NEAR_MAX);
    same.or_else(|| near().map(|(_, word)| word)).copied()
}

/// The place where a key of a policy belongs, if it is one.
fn belongs(key: &str, elsewhere: Elsewhere<'_>) -> Option<String> {
    let letters_of_key = letters(key);
    let is_it = |path: &&&[&str]| {
        path.last().is_some_and(|last| letters(last) == letters_of_key) || letters(&path.concat()) == letters_of_key
    };
    let path = elsewhere.paths.iter().find(is_it)?;
    Some(format!("did you mean {}{}?", elsewhere.above, path.join(".")))
}

/// Returns our equivalent of another breaker's key, if it is known.
fn foreign(key: &Key, node: &Node, elsewhere: Elsewhere<'_>) -> Option<String> {
    if elsewhere.paths.is_empty() { None } else { counterpart(&key.text, node, elsewhere) }
}

/// `a, b or c`.
pub fn one_of(words: &[&str]) -> String {
    match words {
        [] => String::new(),
        [only] => (*only).to_owned(),
        [most @ .., last] => format!("{} or {last}", most.join(", ")),
    }
}

/// Letters to add, drop or change to turn one word into the other (Levenshtein); long words are never near.
fn distance(one: &str, other: &str) -> usize {
    let (one, other): (Vec<char>, Vec<char>) = (one.chars().collect(), other.chars().collect());
    if one.len().abs_diff(other.len()) > NEAR_MAX {
        return usize::MAX;
    }
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for (i, a) in one.iter().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, b) in other.iter().enumerate() {
            let changed = diagonal + usize::from(a != b);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[other.len()]
}

const A_MAP: &str = "a map of keys and values";

/// Two letters: a swap, a doubled and a forgotten letter; with three, short keys are near to everything.
const NEAR_MAX: usize = 2;
