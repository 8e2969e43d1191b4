//! `--set path=value`: any key of a scenario, or of the agent's configuration in it, by its path.
//!
//! Examples: `agent.gossip.interval=200ms`, `services.payments.capacity=100/s`, `faults.0.at=10s`. A value is YAML, so
//! it can be a map or a list. It is inserted before the tree is read, so it is validated like the file, unknown keys
//! included. Names of services and zones must already exist; otherwise a typo would add a new one.
//! In place of an index, `all` stands for every item of a list.

use std::fmt;
use std::str::FromStr;

use breaker_agent::config::Position;
use breaker_agent::config::yaml::tree::{Key, Node, Value, quoted};

/// One `path=value`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Set {
    /// Keys joined by dots.
    pub path: String,
    /// The new value, as YAML.
    pub value: String,
}

impl FromStr for Set {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((path, value)) if !path.is_empty() => Ok(Self { path: path.to_owned(), value: value.to_owned() }),
            _ => Err(format!("expected path=value such as services.payments.capacity=100/s, got {}", quoted(text))),
        }
    }
}

impl fmt::Display for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.path, self.value)
    }
}

impl Set {
    /// Sets a key of the default policy, which has two possible paths; `None` if `others` already set it.
    pub(super) fn of_policy(tree: &Node, key: &str, value: &str, others: &[Self]) -> Option<Self> {
        let has_top = below(tree, "agent").and_then(|agent| below(agent, "circuit_breaker")).is_some()
            || others.iter().any(|set| set.path.starts_with("agent.circuit_breaker"));
        let policy = if has_top { "agent.circuit_breaker" } else { "agent.defaults.circuit_breaker" };
        let path = format!("{policy}.{key}");
        let is_said = others
            .iter()
            .any(|set| set.path.strip_prefix(&path).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')));
        (!is_said).then(|| Self { path, value: value.to_owned() })
    }

    /// Puts the value into a tree.
    pub(super) fn apply(&self, tree: &mut Node) -> Result<(), String> {
        let mut value = Node::parse(&self.value).map_err(|error| format!("{}: {}", self.path, error.text))?;
        forget_positions(&mut value);
        put(tree, KeyPath { whole: &self.path, rest: &self.path }, value)
    }
}

/// Replaces a scenario's `agent` with the tree of another file.
pub(super) fn replace_agent(tree: &mut Node, mut agent: Node) -> Result<(), String> {
    forget_positions(&mut agent);
    put(tree, KeyPath { whole: "agent", rest: "agent" }, agent)
}

fn below<'n>(node: &'n Node, key: &str) -> Option<&'n Node> {
    let Value::Map(entries) = &node.value else { return None };
    entries.iter().find(|(known, _)| known.text == key).map(|(_, node)| node)
}

/// A path and its unresolved remainder.
#[derive(Clone, Copy)]
struct KeyPath<'p> {
    whole: &'p str,
    rest: &'p str,
}

fn put(node: &mut Node, path: KeyPath<'_>, value: Node) -> Result<(), String> {
    if node.value == Value::Nothing {
        node.value = Value::Map(Vec::new());
    }
    let above = path.whole.strip_suffix(path.rest).unwrap_or_default().trim_end_matches('.');
    match &mut node.value {
        Value::Map(entries) => {
            let (at, rest) = match entry(entries, path.rest) {
                Some(found) => found,
                None if above == "services" || above == "zones" => {
                    let names: Vec<_> =
                        entries.iter().take(NAMES_SHOWN_MAX).map(|(key, _)| key.text.as_str()).collect();
                    let more = if entries.len() > names.len() { ", …" } else { "" };
                    return Err(format!("{}: expected one of {}{more}", path.whole, names.join(", ")));
                }
                None => {
                    let (key, rest) = path.rest.split_once('.').unwrap_or((path.rest, ""));
                    let nothing = Node { position: Position::default(), value: Value::Nothing };
                    entries.push((Key { position: Position::default(), text: key.to_owned(), quoted: true }, nothing));
                    (entries.len() - 1, rest)
                }
            };
            descend(&mut entries[at].1, KeyPath { rest, ..path }, value)
        }
        Value::List(items) => {
            let (index, rest) = path.rest.split_once('.').unwrap_or((path.rest, ""));
            if index == "all" && !items.is_empty() {
                return items.iter_mut().try_for_each(|item| descend(item, KeyPath { rest, ..path }, value.clone()));
            }
            let count = items.len();
            let item = index.parse().ok().and_then(|index: usize| items.get_mut(index));
            let item = item.ok_or_else(|| format!("{}: {above} has {count} items, counted from 0", path.whole))?;
            descend(item, KeyPath { rest, ..path }, value)
        }
        Value::Nothing | Value::Scalar(_) => {
            Err(format!("{}: {above} is {}, it has no keys", path.whole, node.described()))
        }
    }
}

fn descend(node: &mut Node, path: KeyPath<'_>, value: Node) -> Result<(), String> {
    if path.rest.is_empty() {
        *node = value;
        return Ok(());
    }
    put(node, path, value)
}

/// The entry a path goes into, and the path from there; keys can have dots themselves, then the longest one is meant.
fn entry<'p>(entries: &[(Key, Node)], rest: &'p str) -> Option<(usize, &'p str)> {
    let into = |key: &str| match rest.strip_prefix(key)? {
        "" => Some(""),
        below => below.strip_prefix('.'),
    };
    let fitting = entries.iter().enumerate().filter_map(|(at, (key, _))| Some((key.text.len(), at, into(&key.text)?)));
    fitting.max().map(|(_, at, below)| (at, below))
}

/// Clears source positions, because an override is not in the file.
pub(super) fn forget_positions(node: &mut Node) {
    node.position = Position::default();
    match &mut node.value {
        Value::List(items) => items.iter_mut().for_each(forget_positions),
        Value::Map(entries) => {
            for (key, below) in entries {
                key.position = Position::default();
                forget_positions(below);
            }
        }
        Value::Nothing | Value::Scalar(_) => {}
    }
}

/// Most names repeated in a message.
const NAMES_SHOWN_MAX: usize = 8;
