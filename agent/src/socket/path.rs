//! Where the agent's socket is, and how to treat the directory it is in.
//!
//! The default locations come from the client library, so both sides try the same ones in the same order. Permissions
//! that suit `/run` are unsafe in `/tmp`, so each location gets a [`Directory`] rule. Only binding shows whether a
//! location is writable.

use std::path::{Path, PathBuf};

use breaker_client::socket_path::{self as client, Environment, SYSTEM_SOCKET};

/// Where a socket may be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenPath {
    pub path: PathBuf,
    /// How to treat the directory it is in.
    pub directory: Directory,
}

/// How to treat the directory of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directory {
    /// Left to the user: neither created nor checked.
    AsFound,
    /// Created if missing, for all users to pass through: the socket's own mode says who may connect.
    Shared,
    /// Created if missing, for this user only. Refused unless it is ours alone, because another user may have created
    /// it first.
    Private,
}

impl ListenPath {
    /// An explicitly configured path.
    pub fn given(path: PathBuf) -> Self {
        Self { path, directory: Directory::AsFound }
    }

    /// The locations to try if none is configured, best first. Never empty.
    pub fn defaults(environment: &Environment) -> Vec<Self> {
        let named = environment.socket.as_ref().is_some_and(|path| !path.is_empty());
        let location = |candidate: &client::SocketLocation| match candidate.path() {
            path if named => Self::given(path.to_path_buf()),
            path if path == Path::new(SYSTEM_SOCKET) => Self { path: path.to_path_buf(), directory: Directory::Shared },
            path => Self { path: path.to_path_buf(), directory: Directory::Private },
        };
        environment.candidates().iter().map(location).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment() -> Environment {
        Environment { socket: None, runtime_dir: Some("/run/user/7".into()), temp_dir: "/tmp".into(), uid: 7 }
    }

    #[test]
    fn only_the_systems_directory_is_for_all_users() {
        let expected = [
            ("/run/breakerd/agent.sock", Directory::Shared),
            ("/run/user/7/breakerd/agent.sock", Directory::Private),
            ("/tmp/breakerd-7/agent.sock", Directory::Private),
        ];
        let expected = expected.map(|(path, directory)| ListenPath { path: path.into(), directory });
        assert_eq!(ListenPath::defaults(&environment()), expected);
    }

    #[test]
    fn the_socket_variable_gives_the_only_location_and_keeps_its_directory() {
        let given = Environment { socket: Some("/srv/b.sock".into()), ..environment() };
        assert_eq!(ListenPath::defaults(&given), [ListenPath::given("/srv/b.sock".into())]);
    }
}
