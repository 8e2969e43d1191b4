//! A reloaded configuration and how it differs from the current one.
//!
//! Comparing two large configurations takes far longer than a call may wait, so it is done before the driver gets them.

use super::Config;

/// A configuration that is ready to be applied.
#[derive(Debug)]
pub struct Update {
    pub config: Config,
    /// The changes that take effect at once, without secrets.
    pub changes: Vec<String>,
    /// The changes to files that are read only at startup.
    pub changed_files: Vec<String>,
}

impl Update {
    pub fn new(config: Config, current: &Config) -> Box<Self> {
        let mut changes = config.show_values().changes_since(&current.show_values());
        changes.retain(|change| !needs_restart(change));
        if config.http.token != current.http.token && config.http.token_file.value == current.http.token_file.value {
            changes.insert(0, "http.token_file: the token has changed".to_owned());
        }
        Box::new(Self { config, changes: shortened(changes), changed_files: Vec::new() })
    }

    /// The changes since startup that take effect only after a restart.
    pub fn pending_restart(&self, started_with: &Config) -> Vec<String> {
        let mut changes = self.config.show_host().changes_since(&started_with.show_host());
        changes.retain(|change| needs_restart(change));
        changes.extend_from_slice(&self.changed_files);
        shortened(changes)
    }
}

fn needs_restart(change: &str) -> bool {
    RESTART.iter().any(|setting| change.starts_with(setting))
}

/// Truncates the changes to fit in an answer, and appends how many were left out.
fn shortened(mut changes: Vec<String>) -> Vec<String> {
    if changes.len() > LISTED_MAX {
        let more = changes.len() - LISTED_MAX;
        changes.truncate(LISTED_MAX);
        changes.push(format!("and {more} more"));
    }
    changes.iter_mut().for_each(|change| change.truncate(change.floor_char_boundary(CHANGE_MAX)));
    changes
}

/// Settings that are read only at startup.
const RESTART: &[&str] =
    &["node.id", "node.zone", "socket.", "http.socket", "http.listen", "proxies.", "gossip", "fleet."];

/// Most changes listed individually.
const LISTED_MAX: usize = 100;

/// Longest description of a change, in bytes.
const CHANGE_MAX: usize = 400;
