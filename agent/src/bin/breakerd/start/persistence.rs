//! Chooses the folder of the files that are kept across restarts, and loads the state and the operators' changes to the keys.
//!
//! The files are named after the socket, so the state file of `web.sock` is `web.state`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use breaker_agent::daemon::Persistence;
use breaker_agent::seal::keyring::{Keyring, Ring};
use breaker_agent::storage::{self, folder};

/// Where an agent keeps its files.
pub(super) struct DataFiles {
    socket: PathBuf,
    /// `None` for the socket's own folder.
    folder: Option<PathBuf>,
    /// Set if the agent has chosen the folder itself.
    claim: Option<folder::Claim>,
}

impl DataFiles {
    /// Chooses `$STATE_DIRECTORY`, or else the user's state folder for a default socket, which a reboot erases, or else the
    /// socket's own folder.
    pub(super) fn choose(socket: &Path, is_default_socket: bool, uid: u32) -> Self {
        let given = Self { socket: socket.to_owned(), folder: variable("STATE_DIRECTORY"), claim: None };
        if given.folder.is_some() || !is_default_socket {
            return given;
        }
        let why = match default_folder(uid) {
            None => "neither XDG_STATE_HOME nor HOME is an absolute path".to_owned(),
            Some(folder) => match folder::claim(&folder, uid, socket) {
                Ok(claim) => return Self { folder: Some(folder), claim: Some(claim), ..given },
                Err(error) => format!("cannot use {}: {error}", folder.display()),
            },
        };
        tracing::warn!(
            "{why}; the state stays beside the socket, where a reboot erases overrides and history. Set STATE_DIRECTORY to \
             another folder"
        );
        given
    }

    pub(super) fn path(&self, kind: &str) -> PathBuf {
        let beside = self.socket.with_extension(kind);
        self.folder.as_ref().zip(beside.file_name()).map_or_else(|| beside.clone(), |(folder, name)| folder.join(name))
    }

    /// `$STATE_DIRECTORY` does not apply to this file.
    pub(super) fn incarnation(&self) -> PathBuf {
        if self.claim.is_some() { self.path("incarnation") } else { self.socket.with_extension("incarnation") }
    }

    /// Opens the state file of this node.
    pub(super) fn load(&self, node: &str, now_ms: u64) -> Persistence {
        Persistence::in_files(self.path("state"), self.path("keys"), node, now_ms)
    }

    /// Applies the operators' saved changes to the configured keyring. A damaged file of changes is set aside.
    pub(super) fn keys(&self, file: &Keyring) -> Ring {
        let path = self.path("keys");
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
}

/// Describes the saved key changes, for `config show`. It looks wherever an agent with this socket may keep them.
pub(super) fn changed_keys(socket: &Path, is_default_socket: bool, file: &Keyring) -> Option<[String; 2]> {
    let own = default_folder(rustix::process::geteuid().as_raw()).filter(|_| is_default_socket);
    let (path, changes) = [variable("STATE_DIRECTORY"), own, Some(SYSTEM_FOLDER.into())]
        .into_iter()
        .map(|folder| DataFiles { socket: socket.to_owned(), folder, claim: None }.path("keys"))
        .find_map(|path| std::fs::read_to_string(&path).ok().map(|changes| (path, changes)))?;
    let seals = Ring::restored(file, &changes)?.seals();
    Some([
        format!("`breakerctl keys` changed gossip.keyring: the active key is {seals};"),
        format!("the changes are stored in {}", path.display()),
    ])
}

fn set_aside(path: &Path, why: &str) {
    let outcome = storage::set_aside(path, ".damaged", why);
    tracing::warn!("{outcome}");
}

/// The XDG Base Directory Specification says to ignore a relative path.
fn default_folder(uid: u32) -> Option<PathBuf> {
    if uid == 0 {
        return Some(SYSTEM_FOLDER.into());
    }
    let absolute = |name| variable(name).filter(|path| path.is_absolute());
    Some(absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?.join("breakerd"))
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

const SYSTEM_FOLDER: &str = "/var/lib/breakerd";
