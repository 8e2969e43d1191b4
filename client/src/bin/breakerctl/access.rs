//! Reads the host's accounts, and diagnoses a socket on which no agent answers: missing permissions, or no listener.
//!
//! The agent is unreachable, so the diagnosis comes from the socket file. Group names come from `/etc/group`.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use breaker_client::accounts;
use breaker_client::socket_path::{Environment, SocketLocation};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};

use super::exit::{CliError, Exit};

/// What was found at a socket's path.
#[derive(Clone, Debug, PartialEq, Eq)]
enum SocketDiagnosis {
    /// A folder on the way to it may not be entered.
    Closed(PathBuf),
    /// A socket that this user may not open.
    Denied { mode: u32, group: String },
    /// An accessible socket with no listener.
    Deserted,
    /// A file that is not a socket.
    NoSocket,
    /// Nothing that helps.
    Nothing,
}

/// Adds the socket's diagnosis to an error about reaching the agent.
pub(crate) fn explained(trouble: CliError, socket: Option<&Path>) -> CliError {
    if !trouble.is_about_socket {
        return trouble;
    }
    let paths = match socket {
        Some(path) => vec![path.to_owned()],
        None => Environment::of_process()
            .candidates()
            .iter()
            .map(|location: &SocketLocation| location.path().to_owned())
            .collect(),
    };
    let found: Vec<(PathBuf, SocketDiagnosis)> = paths.into_iter().map(|path| (path.clone(), look_at(&path))).collect();
    let denied =
        found.iter().find(|(_, found)| matches!(found, SocketDiagnosis::Closed(_) | SocketDiagnosis::Denied { .. }));
    let diagnosed = match trouble.exit {
        Exit::NotPermitted => denied,
        _ => found.iter().find(|(_, found)| matches!(found, SocketDiagnosis::Deserted | SocketDiagnosis::NoSocket)),
    };
    let Some(diagnosis) = diagnosed.and_then(|(path, found)| found.diagnosis(path)) else { return trouble };
    CliError { text: format!("{}; {diagnosis}", trouble.text), ..trouble }
}

/// The contents of `/etc/passwd`. If it cannot be read, users are shown by their uid.
pub(crate) fn passwd() -> String {
    String::from_utf8_lossy(&std::fs::read("/etc/passwd").unwrap_or_default()).into_owned()
}

fn look_at(path: &Path) -> SocketDiagnosis {
    let file = match std::fs::metadata(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let folders = path.ancestors().skip(1).filter(|folder| *folder != OsStr::new(""));
            let may_enter = |folder: &&Path| access(*folder, Access::EXEC_OK).is_ok();
            let closed = folders.take_while(|folder| !may_enter(folder)).last();
            return closed.map_or(SocketDiagnosis::Nothing, |folder| SocketDiagnosis::Closed(folder.to_owned()));
        }
        Err(_) => return SocketDiagnosis::Nothing,
    };
    if !file.file_type().is_socket() {
        SocketDiagnosis::NoSocket
    } else if access(path, Access::READ_OK | Access::WRITE_OK).is_err() {
        let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
        SocketDiagnosis::Denied { mode: file.mode(), group: accounts::name(&groups, file.gid()) }
    } else if is_deserted(path) {
        SocketDiagnosis::Deserted
    } else {
        SocketDiagnosis::Nothing
    }
}

/// Returns whether a socket has no listener, without blocking.
fn is_deserted(path: &Path) -> bool {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let connected = SocketAddrUnix::new(path)
        .and_then(|address| connect(&socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?, &address));
    connected == Err(Errno::CONNREFUSED)
}

impl SocketDiagnosis {
    fn diagnosis(&self, path: &Path) -> Option<String> {
        let path = path.display();
        Some(match self {
            Self::Closed(folder) => {
                let folder = folder.display();
                format!(
                    "this user cannot access {folder}: change its permissions, or `socket.path` in the agent's configuration"
                )
            }
            // Never advise joining the root group.
            Self::Denied { mode, group } if mode & GROUP_MAY == GROUP_MAY && group != "root" => {
                format!("add this user to the group {group}")
            }
            Self::Denied { mode, group } => format!(
                "the socket has mode {:04o} and group {group}: set `socket: {{owner: \":GROUP\", mode: \"0660\"}}` in the agent's \
                 configuration to give a group access",
                mode & 0o7777
            ),
            Self::Deserted => format!("{path} is a stale socket: its agent has stopped"),
            Self::NoSocket => format!("{path} is not a socket"),
            Self::Nothing => return None,
        })
    }
}

/// Reading and writing, for the group.
const GROUP_MAY: u32 = 0o060;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_access_names_the_group_or_the_socket_setting() {
        let diagnosis = |mode, group: &str| {
            SocketDiagnosis::Denied { mode, group: group.into() }.diagnosis(Path::new("/a.sock")).unwrap()
        };
        assert!(diagnosis(0o140_660, "breakerd").starts_with("add this user to the group breakerd"));
        assert!(
            diagnosis(0o140_600, "breakerd")
                .starts_with("the socket has mode 0600 and group breakerd: set `socket: {owner")
        );
        assert!(
            diagnosis(0o140_660, "root").starts_with("the socket has mode 0660 and group root: set `socket: {owner")
        );
    }

    #[test]
    fn a_file_says_what_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let (left, plain) = (folder.join("left.sock"), folder.join("plain"));
        drop(std::os::unix::net::UnixListener::bind(&left).unwrap());
        std::fs::write(&plain, "").unwrap();
        let found = [&left, &plain, &folder.join("none")].map(|path| look_at(path));
        assert_eq!(found, [SocketDiagnosis::Deserted, SocketDiagnosis::NoSocket, SocketDiagnosis::Nothing]);
    }
}
