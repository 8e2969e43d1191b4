//! Reads an agent's configuration file into a scenario.
//!
//! The settings of one host, such as its addresses and keys, are left out. So the file of any host works unchanged.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use breaker_agent::config::yaml::tree::{Node, Value};
use breaker_agent::config::{Config, FILE_BYTES_MAX};
use breaker_client::encoding::decode;

/// Returns the file that a scenario's `agent` names. A relative path starts at the scenario's directory.
pub(super) fn named_in(tree: &Node, scenario_file: &str) -> Option<PathBuf> {
    let Value::Map(entries) = &tree.value else { return None };
    let (_, agent) = entries.iter().find(|(key, _)| key.text == "agent")?;
    let Value::Scalar(path) = &agent.value else { return None };
    Some(Path::new(scenario_file).parent().unwrap_or(Path::new("")).join(&path.text))
}

/// Returns the valid settings of a file that do not depend on the host, or its errors with their lines.
pub(super) fn read(path: &Path) -> Result<Node, String> {
    let name = path.display().to_string();
    let text = read_text(path).map_err(|error| format!("cannot read the policy file {name}: {error}"))?;
    if text.len() > FILE_BYTES_MAX {
        return Err(format!("{name}: expected a file of at most {} MiB, got more", FILE_BYTES_MAX >> 20));
    }
    let mut tree = Node::parse(&text).map_err(|error| {
        let position = error.position.unwrap_or_default();
        format!("{name}:{}:{}: {}", position.line.max(1), position.column.max(1), error.text)
    })?;
    if let Value::Map(sections) = &mut tree.value {
        sections.retain(|(key, _)| !HOST_SECTIONS.contains(&key.text.as_str()));
        for (key, section) in sections {
            if let ("gossip", Value::Map(keys)) = (key.text.as_str(), &mut section.value) {
                keys.retain(|(key, _)| !HOST_KEYS_OF_GOSSIP.contains(&key.text.as_str()));
            }
        }
    }
    Config::load_tree(&tree, &name).map_err(|errors| errors.to_string())?;
    Ok(tree)
}

/// Reads up to one byte past the size limit, so that the caller can report an oversized file.
///
/// # Errors
/// If the file cannot be read, or decoded.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(decode(&bytes)?.into_owned())
}

const HOST_SECTIONS: [&str; 6] = ["node", "socket", "http", "proxies", "fleet", "drills"];
const HOST_KEYS_OF_GOSSIP: [&str; 5] = ["listen", "advertise", "seeds", "keyring", "cluster"];
