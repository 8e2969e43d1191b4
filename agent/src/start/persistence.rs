//! Loads and saves the files kept across restarts: the agent's state, and operators' changes to the gossip keys.
//!
//! The files are in the service manager's state directory, or else next to the socket.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use breaker_agent::daemon::{KeepKeys, Persistence};
use breaker_agent::seal::keyring::{Keyring, Ring};
use breaker_agent::storage::replace::{PRIVATE, replace};
use breaker_agent::storage::saved::{self, Saved};

/// Loads the state file of this node. A damaged file is set aside.
pub(super) fn load(socket: &Path, node: &str) -> Persistence {
    let path = path(socket, "state");
    let before = match saved::read(&path) {
        // State saved under another node id does not describe this host.
        Ok(saved) => saved.filter(|saved| saved.node == node),
        Err(error) => {
            set_aside(&path, &error.to_string());
            None
        }
    };
    let away = |saved: Saved| {
        let away = Duration::from_millis(now_ms().saturating_sub(saved.at_ms));
        (saved, away)
    };
    let save = move |saved| {
        if let Err(error) = saved::write(&path, &Saved { at_ms: now_ms(), ..saved }) {
            tracing::warn!(%error, file = %path.display(), "cannot write down what is to outlive this agent");
        }
    };
    Persistence { before: before.map(away), save: Arc::new(save) }
}

/// Applies the operators' saved changes to the configured keyring. A damaged file of changes is set aside.
pub(super) fn keys(socket: &Path, file: &Keyring) -> Ring {
    let path = path(socket, "keys");
    let changes = match std::fs::read_to_string(&path) {
        Ok(changes) => changes,
        Err(error) => {
            if error.kind() != ErrorKind::NotFound {
                set_aside(&path, &error.to_string());
            }
            return Ring::of(file);
        }
    };
    let Some(ring) = Ring::restored(file, &changes) else {
        set_aside(&path, "it is not as it was written");
        return Ring::of(file);
    };
    if ring.seals() != file.sealing().id() || file.keys().any(|key| !ring.has(key.id())) {
        tracing::info!(
            seals = %ring.seals(),
            file = %path.display(),
            "operators changed the keys of gossip since gossip.keyring was written; that holds"
        );
    }
    ring
}

/// Returns the function that saves key changes.
pub(super) fn keep_keys(socket: &Path) -> KeepKeys {
    let path = path(socket, "keys");
    Arc::new(move |ring| {
        let kept = ring.changes().map_or(Ok(()), |changes| replace(&path, &changes, PRIVATE));
        if let Err(error) = &kept {
            tracing::error!(
                %error,
                file = %path.display(),
                "cannot keep the keys of gossip: after a restart this agent may be locked out; trying again"
            );
        }
        kept.is_ok()
    })
}

/// Describes the saved key changes, for `config show`.
pub(super) fn changed_keys(socket: &Path, file: &Keyring) -> Option<[String; 2]> {
    let beside = socket.with_extension("keys");
    let of_package = Path::new("/var/lib/breakerd").join(beside.file_name()?);
    let (path, changes) = [path(socket, "keys"), of_package]
        .into_iter()
        .find_map(|path| std::fs::read_to_string(&path).ok().map(|changes| (path, changes)))?;
    let seals = Ring::restored(file, &changes)?.seals();
    Some([
        format!("`breakerctl keys` changed gossip.keyring: gossip seals with {seals};"),
        format!("that is kept in {}", path.display()),
    ])
}

fn set_aside(path: &Path, why: &str) {
    let mut aside = path.as_os_str().to_owned();
    aside.push(".damaged");
    let moved = std::fs::rename(path, &aside).is_ok();
    let aside = if moved { PathBuf::from(aside).display().to_string() } else { "where it was".to_owned() };
    tracing::warn!(why, file = %path.display(), aside, "what the last life left cannot be read; beginning without");
}

fn path(socket: &Path, kind: &str) -> PathBuf {
    let directory = std::env::var_os("STATE_DIRECTORY").filter(|directory| !directory.is_empty());
    let beside = socket.with_extension(kind);
    match (directory, beside.file_name()) {
        (Some(directory), Some(name)) => Path::new(&directory).join(name),
        _ => beside,
    }
}

/// Milliseconds since 1970.
#[expect(clippy::disallowed_methods, reason = "how long an agent was away only the wall clock can tell")]
pub(super) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
