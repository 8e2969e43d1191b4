//! The possible locations of the agent's socket. The agent and the client search them in the same order.
//!
//! If `$BREAKERD_SOCKET` is set, it is the only location. Otherwise they are `/run/breakerd/agent.sock`, then
//! `breakerd/agent.sock` under `$XDG_RUNTIME_DIR`, then `breakerd-UID/agent.sock` in the directory for temporary files.
//! The agent takes the first that it can write, and the client the first that answers. The list is a pure function of
//! [`Environment`]; only [`Environment::of_process`] reads the real environment.
//!
//! **Invariant:** a location that any user can write is marked [`SocketLocation::Shared`]. The client checks which user
//! runs an agent there, since another user's agent could reject every call.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

use crate::fast_path::system;

/// The inputs that determine the socket's locations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Environment {
    /// `$BREAKERD_SOCKET`.
    pub socket: Option<OsString>,
    /// `$XDG_RUNTIME_DIR`.
    pub runtime_dir: Option<OsString>,
    /// The directory for temporary files.
    pub temp_dir: PathBuf,
    /// The effective user.
    pub uid: u32,
}

/// A possible location of the socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SocketLocation {
    /// A location that the user has named, or one in a directory that only its owner can write.
    Own(PathBuf),
    /// A location in the temporary directory, where any user could create it first.
    Shared(PathBuf),
}

impl Environment {
    /// Reads the environment of this process.
    #[must_use]
    pub fn of_process() -> Self {
        Self {
            socket: std::env::var_os(SOCKET_VARIABLE),
            runtime_dir: std::env::var_os("XDG_RUNTIME_DIR"),
            // An empty $TMPDIR would be the working directory.
            temp_dir: Some(std::env::temp_dir()).filter(|dir| dir.is_absolute()).unwrap_or_else(|| "/tmp".into()),
            uid: rustix::process::geteuid().as_raw(),
        }
    }

    /// Returns the locations in the order in which they are searched. An empty variable counts as unset, and so does a
    /// relative `$XDG_RUNTIME_DIR`, as its specification requires.
    #[must_use]
    pub fn candidates(&self) -> Vec<SocketLocation> {
        if let Some(socket) = self.socket.as_ref().filter(|s| !s.is_empty()) {
            return vec![SocketLocation::Own(socket.into())];
        }
        let runtime = self.runtime_dir.as_ref().map(Path::new).filter(|dir| dir.is_absolute());
        let temporary = self.temp_dir.join(format!("breakerd-{}", self.uid)).join(SOCKET_NAME);
        [PathBuf::from(SYSTEM_SOCKET)]
            .into_iter()
            .chain(runtime.map(|dir| dir.join("breakerd").join(SOCKET_NAME)))
            .map(SocketLocation::Own)
            .chain([SocketLocation::Shared(temporary)])
            .collect()
    }
}

impl SocketLocation {
    /// Returns the socket's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::Own(path) | Self::Shared(path) => path,
        }
    }
}

/// Returns whether this user owns a directory. The uid is not enough: a user namespace shows all unmapped users as one
/// uid, which may equal ours. But only the real owner can open it with `O_NOATIME`.
#[must_use]
#[doc(hidden)]
pub fn is_ours(directory: &Path) -> bool {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | system::ONLY_AS_OWNER | OFlags::CLOEXEC;
    let found = rustix::fs::open(directory, flags, Mode::empty()).and_then(rustix::fs::fstat);
    // Root can open any directory that way.
    found.is_ok_and(|found| found.st_uid == rustix::process::geteuid().as_raw())
}

/// The environment variable that holds the socket's path.
pub const SOCKET_VARIABLE: &str = "BREAKERD_SOCKET";

/// The socket of an agent that runs as a system service.
pub const SYSTEM_SOCKET: &str = "/run/breakerd/agent.sock";

const SOCKET_NAME: &str = "agent.sock";

#[cfg(test)]
mod tests {
    use super::*;

    fn bare() -> Environment {
        Environment { socket: None, runtime_dir: None, temp_dir: "/tmp".into(), uid: 1000 }
    }

    #[test]
    fn default_locations_are_listed_in_order() {
        let environment = Environment { runtime_dir: Some("/run/user/1000".into()), ..bare() };
        let expected = [
            SocketLocation::Own("/run/breakerd/agent.sock".into()),
            SocketLocation::Own("/run/user/1000/breakerd/agent.sock".into()),
            SocketLocation::Shared("/tmp/breakerd-1000/agent.sock".into()),
        ];
        assert_eq!(environment.candidates(), expected);
    }

    #[test]
    fn socket_variable_excludes_other_locations() {
        let environment = Environment { socket: Some("rel.sock".into()), runtime_dir: Some("/x".into()), ..bare() };
        assert_eq!(environment.candidates(), [SocketLocation::Own("rel.sock".into())]);
    }

    #[test]
    fn empty_and_relative_variables_count_as_unset() {
        let odd = Environment { socket: Some("".into()), runtime_dir: Some("run/user".into()), ..bare() };
        assert_eq!(odd.candidates(), bare().candidates());
        assert_eq!(bare().candidates().len(), 2);
    }
}
