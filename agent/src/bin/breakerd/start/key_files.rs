//! Finds out whether a restart would change the keys, because the agent reads its keyrings only at startup.

use std::path::{Path, PathBuf};

use breaker_agent::config::{Config, GossipSettings};
use breaker_agent::seal::keyring::{Keyring, Ring};

use super::persistence::DataFiles;

/// The keyrings that the agent has started with.
pub(super) struct KeyFiles(Vec<KeyFile>);

struct KeyFile {
    setting: &'static str,
    path: PathBuf,
    /// `None` if the file was unusable.
    keyring: Option<Keyring>,
    /// The file of the operators' changes, which take precedence.
    changes: Option<PathBuf>,
}

impl KeyFiles {
    pub(super) fn read(config: &Config, files: &DataFiles) -> Self {
        let file = |(setting, path): (&'static str, &Path)| KeyFile {
            setting,
            path: path.to_owned(),
            keyring: Keyring::read(path).ok().map(|file| file.keyring),
            changes: (setting == GOSSIP).then(|| files.path("keys")),
        };
        Self(keyrings(config).map(file).collect())
    }

    /// Describes the files that a restart with `config` would take other keys from. It blocks.
    pub(super) fn changes(&self, config: &Config) -> Vec<String> {
        let is_configured = |file: &&KeyFile| keyrings(config).any(|of| of == (file.setting, &file.path));
        self.0.iter().filter(is_configured).filter_map(KeyFile::change).collect()
    }
}

impl KeyFile {
    fn change(&self) -> Option<String> {
        let (setting, path) = (self.setting, self.path.display());
        let current = match Keyring::read(&self.path) {
            Ok(file) => file.keyring,
            Err(error) => return Some(format!("{setting}: repair {path} first, or the restart will fail: {error}")),
        };
        let changes = self.changes.as_ref().and_then(|path| std::fs::read_to_string(path).ok());
        let in_effect = |file: &Keyring| {
            changes.as_ref().and_then(|changes| Ring::restored(file, changes)).unwrap_or(Ring::of(file)).keyring()
        };
        (self.keyring.as_ref().map(in_effect) != Some(in_effect(&current)))
            .then(|| format!("{setting}: the keys in {path} have changed"))
    }
}

/// The keyrings that a configuration uses, each with its setting.
fn keyrings(config: &Config) -> impl Iterator<Item = (&'static str, &Path)> {
    let fleet = config.fleet.as_ref().map(|fleet| &fleet.gossip);
    let all: [(_, Option<&GossipSettings>); 2] =
        [(GOSSIP, config.gossip.on.value.then_some(&config.gossip)), ("fleet.keyring", fleet)];
    all.into_iter().filter_map(|(setting, gossip)| Some((setting, gossip?.keyring.value.as_deref()?)))
}

const GOSSIP: &str = "gossip.keyring";
