//! Creates a socket and its file, in an order that admits no client too early (see `listener`).
//!
//! The kernel does not reuse the inode of an open socket, even after its file is removed. So a file with that inode is
//! the one we bound.

use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixListener as StdUnixListener;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, Gid, Mode, Uid, chmod, chownat};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use tokio::net::UnixListener;

use super::BindError;

/// Who may connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// The socket's permission bits. Connecting needs write permission.
    pub mode: u32,
    /// `None` for the agent's own user.
    pub owner: Option<u32>,
    /// `None` for the agent's own group.
    pub group: Option<u32>,
}

/// The file a socket is bound to. It is removed on drop, unless it has been replaced.
#[derive(Debug)]
pub(super) struct SocketFile {
    path: PathBuf,
    identity: (u64, u64),
}

/// Binds a socket to a path that is claimed and free, and listens on it.
pub(super) fn listen(path: &Path, access: Access) -> Result<(SocketFile, UnixListener), BindError> {
    let refused = |step| BindError::refused(step, path);

    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)
        .map_err(refused("open a socket for"))?;
    let address = SocketAddrUnix::new(path).map_err(refused("address"))?;
    rustix::net::bind(&socket, &address).map_err(refused("bind"))?;
    // From here on the file is removed again if a step fails.
    let file = SocketFile::fresh(path).map_err(BindError::refused("inspect", path))?;
    give(path, access).map_err(BindError::refused("set the owner of", path))?;
    chmod(path, Mode::from_raw_mode(access.mode)).map_err(refused("set the mode of"))?;
    rustix::net::listen(&socket, BACKLOG).map_err(refused("listen on"))?;

    let listener = UnixListener::from_std(StdUnixListener::from(socket))
        .map_err(BindError::refused("wait for connections on", path))?;
    Ok((file, listener))
}

impl SocketFile {
    fn fresh(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), identity: identity(path)? })
    }

    /// Whether the path still refers to this file.
    pub(super) fn is_there(&self) -> bool {
        identity(&self.path).ok() == Some(self.identity)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if self.is_there() {
            // A file that cannot be removed is stale, and the next agent replaces it.
            fs::remove_file(&self.path).ok();
        }
    }
}

fn give(path: &Path, access: Access) -> io::Result<()> {
    // `chown` reads this id as "leave unchanged".
    if access.owner == Some(u32::MAX) || access.group == Some(u32::MAX) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "no user or group has this ID"));
    }
    if (access.owner, access.group) == (None, None) {
        return Ok(());
    }
    let (owner, group) = (access.owner.map(Uid::from_raw), access.group.map(Gid::from_raw));
    Ok(chownat(CWD, path, owner, group, AtFlags::SYMLINK_NOFOLLOW)?)
}

/// Returns the device and inode, without following a symlink.
pub(super) fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|found| (found.dev(), found.ino()))
}

/// The listen backlog. All clients can reconnect at once after a restart, as far as `net.core.somaxconn` allows.
const BACKLOG: i32 = 16_384;
