//! Loads and saves the files kept across restarts: the agent's state, and operators' changes to the gossip keys.
//!
//! The files are in the service manager's state directory, or else next to the socket. They are named after the
//! socket, so the state file of `web.sock` is `web.state`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use breaker_agent::daemon::Persistence;
use breaker_agent::seal::keyring::{Keyring, Ring};
use breaker_agent::storage;

/// Opens the state file of this node.
pub(super) fn load(socket: &Path, node: &str, now_ms: u64) -> Persistence {
    Persistence::in_files(path(socket, "state"), path(socket, "keys"), node, now_ms)
}

/// Applies the operators' saved changes to the configured keyring. A damaged file of changes is set aside.
pub(super) fn keys(socket: &Path, file: &Keyring) -> Ring {
    let path = path(socket, "keys");
    let changes = match std::fs::read_to_string(&path) {
        Ok(changes) => changes,
        Err(error) => {
            if ![ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) {
                set_aside(&path, &error.to_string());
            }
            return Ring::of(file);
        }
    };
    let Some(ring) = Ring::restored(file, &changes) else {
        set_aside(&path, "the file is corrupt");
        return Ring::of(file);
    };
    if ring.seals() != file.sealing().id() || file.keys().any(|key| !ring.has(key.id())) {
        tracing::info!(
            seals = %ring.seals(),
            file = %path.display(),
            "the gossip keys were changed with `breakerctl keys`; those changes take precedence over gossip.keyring"
        );
    }
    ring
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
        format!("`breakerctl keys` changed gossip.keyring: the active key is {seals};"),
        format!("the changes are stored in {}", path.display()),
    ])
}

fn set_aside(path: &Path, why: &str) {
    tracing::warn!("{}", storage::set_aside(path, ".damaged", why));
}

pub(super) fn path(socket: &Path, kind: &str) -> PathBuf {
    let directory = std::env::var_os("STATE_DIRECTORY").filter(|directory| !directory.is_empty());
    let beside = socket.with_extension(kind);
    match (directory, beside.file_name()) {
        (Some(directory), Some(name)) => Path::new(&directory).join(name),
        _ => beside,
    }
}
