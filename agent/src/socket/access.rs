//! Describes who may connect to a socket, to help people whose application is denied access.
//!
//! Connecting needs write permission on the socket file and search permission on every directory above it.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use breaker_client::accounts;

/// Who may connect to this socket; for one that only root may use, also how to let others in.
pub fn who_may_connect(socket: &Path) -> String {
    let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
    match SocketPermissions::of(socket) {
        Ok(door) => door.describe(&read("/etc/passwd"), &read("/etc/group")),
        Err(error) => format!("unknown: {error}"),
    }
}

#[derive(Clone, Debug)]
struct SocketPermissions {
    mode: u32,
    user: u32,
    group: u32,
    /// The nearest parent directory that blocks users whom the socket's own mode admits.
    blocked_by: Option<PathBuf>,
}

impl SocketPermissions {
    fn of(socket: &Path) -> io::Result<Self> {
        let socket = fs::canonicalize(socket)?;
        let file = fs::metadata(&socket)?;
        let (mode, group) = (file.mode(), file.gid());
        let passes = |directory: Metadata| {
            let right = if mode & ALL == 0 && directory.gid() == group { 0o010 } else { 0o001 };
            directory.mode() & right != 0
        };
        let blocked_by = socket.ancestors().skip(1).find(|path| !fs::metadata(path).is_ok_and(passes));
        Ok(Self { mode, user: file.uid(), group, blocked_by: blocked_by.map(Path::to_path_buf) })
    }

    fn describe(&self, users: &str, groups: &str) -> String {
        let Self { mode, user, group, .. } = *self;
        let owner =
            if user == 0 { "root".to_owned() } else { format!("root and user {}", accounts::name(users, user)) };
        let others = if mode & ALL != 0 {
            "every user of this host".to_owned()
        } else if mode & GROUP != 0 && (user, group) != (0, 0) {
            format!("{owner}, and group {}", accounts::name(groups, group))
        } else if user == 0 {
            return "root only; set socket.owner or socket.mode to allow others".to_owned();
        } else {
            return owner;
        };
        match &self.blocked_by {
            Some(directory) => format!("{others}, if they can access the directory {}", directory.display()),
            None => others,
        }
    }
}

/// Write permission for others.
const ALL: u32 = 0o002;

/// Write permission for the group.
const GROUP: u32 = 0o020;

#[cfg(test)]
mod tests {
    use super::*;

    fn said(mode: u32, user: u32, group: u32, blocked_by: Option<&str>) -> String {
        let users = "root:x:0:0::/root:/bin/sh\nbreaker:x:998:997::/:/bin/false\n";
        let door = SocketPermissions { mode, user, group, blocked_by: blocked_by.map(PathBuf::from) };
        door.describe(users, "root:x:0:\napps:x:42:a,b\n")
    }

    #[test]
    fn each_who_gets_in_is_named() {
        assert_eq!(said(0o666, 0, 0, None), "every user of this host");
        assert_eq!(said(0o660, 0, 42, None), "root, and group apps");
        assert_eq!(said(0o660, 998, 7, None), "root and user breaker, and group 7");
        assert_eq!(said(0o600, 998, 42, Some("/run/user/998")), "root and user breaker");
        assert_eq!(
            said(0o666, 998, 7, Some("/tmp/b")),
            "every user of this host, if they can access the directory /tmp/b"
        );
    }

    #[test]
    fn where_only_root_gets_in_it_is_said_how_to_let_others_in() {
        for (mode, group) in [(0o660, 0), (0o600, 42), (0o640, 42)] {
            let said = said(mode, 0, group, None);
            assert!(said.starts_with("root only") && said.contains("socket.owner or socket.mode"), "{said}");
        }
    }
}
