//! Claims a path before a socket is bound to it.
//!
//! Connecting tests whether an agent is live: a dead socket refuses. Two agents that start at the same time would both
//! find the old socket dead, and the second would remove the one that the first had just bound. So an agent first locks
//! `<path>.lock`, and holds the lock while it runs. The kernel releases it however the process dies. The lock file is
//! never removed, because two agents could then lock two files of the same name. If another program removes it, the
//! agent locks a new one.
//!
//! In a shared directory such as `/tmp`, another user could create our directory first and control its contents. So it
//! is used only if it is a real directory that belongs to us alone.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use breaker_client::socket_path::is_ours;
use rustix::fs::{FlockOperation, Mode, OFlags};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use super::BindError;
use super::file::identity;
use crate::socket::path::{Directory, ListenPath};

/// Exclusive use of a path, until dropped.
#[derive(Debug)]
pub(super) struct Claim {
    location: ListenPath,
    /// The parent directory at the time of the claim; `None` if the path names none.
    directory: Option<DirectorySnapshot>,
    lock: OwnedFd,
}

/// What is needed to recreate a directory.
#[derive(Debug)]
struct DirectorySnapshot {
    path: PathBuf,
    mode: u32,
    owner: (u32, u32),
}

impl Claim {
    /// Prepares the directory, takes the lock, and clears a dead socket away.
    pub(super) fn new(location: &ListenPath) -> Result<Self, BindError> {
        let path = &location.path;
        let bytes = path.as_os_str().len();
        if bytes > SOCKET_PATH_MAX {
            return Err(BindError::PathTooLong { path: path.clone(), bytes });
        }
        if path.file_name().is_none() {
            let no_file = io::Error::new(io::ErrorKind::InvalidInput, "it does not name a file");
            return Err(BindError::refused("use as a socket", path)(no_file));
        }
        prepare(location)?;
        let lock = lock(path)?;
        let claim = Self { location: location.clone(), directory: DirectorySnapshot::of(path), lock };
        claim.clear()?;
        Ok(claim)
    }

    /// Recreates the directory and the lock if they are gone.
    pub(super) fn renew(&mut self) -> Result<(), BindError> {
        if let Some(directory) = &self.directory {
            directory.make_anew()?;
        }
        if !self.holds_lock() {
            prepare(&self.location)?;
            self.lock = lock(&self.location.path)?;
        }
        Ok(())
    }

    /// Removes a dead socket; anything else in the way is an error.
    pub(super) fn clear(&self) -> Result<(), BindError> {
        clear(&self.location.path)
    }

    /// Whether the file we have locked is the one that others would try to lock.
    fn holds_lock(&self) -> bool {
        let held = rustix::fs::fstat(&self.lock).map(|held| (held.st_dev, held.st_ino));
        identity(&lock_path(&self.location.path)).ok() == held.ok()
    }
}

impl DirectorySnapshot {
    fn of(socket: &Path) -> Option<Self> {
        let path = socket.parent().filter(|path| !path.as_os_str().is_empty())?;
        let found = fs::metadata(path).ok()?;
        Some(Self { path: path.to_owned(), mode: found.mode() & 0o7777, owner: (found.uid(), found.gid()) })
    }

    fn make_anew(&self) -> Result<(), BindError> {
        let Self { path, mode, owner: (user, group) } = self;
        match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
            made => made.map_err(BindError::refused("create the directory", path))?,
        }
        // Only root can change the owner. The directory is usable either way.
        std::os::unix::fs::chown(path, Some(*user), Some(*group)).ok();
        fs::set_permissions(path, Permissions::from_mode(*mode)).map_err(BindError::refused("set the mode of", path))
    }
}

/// Ensures that the socket's directory exists and is safe to use.
fn prepare(location: &ListenPath) -> Result<(), BindError> {
    match (location.path.parent(), location.directory) {
        (None, _) | (_, Directory::AsFound) => Ok(()),
        (Some(directory), Directory::Shared) => create_shared(directory),
        (Some(directory), Directory::Private) => create_private(directory),
    }
}

fn create_shared(directory: &Path) -> Result<(), BindError> {
    match fs::create_dir(directory) {
        // The umask may have cleared some bits.
        Ok(()) => fs::set_permissions(directory, Permissions::from_mode(0o755))
            .map_err(BindError::refused("grant all users access to the directory", directory)),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(BindError::refused("create the directory", directory)(error)),
    }
}

fn create_private(directory: &Path) -> Result<(), BindError> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        other => return other.map_err(BindError::refused("create the directory", directory)),
    }
    let found = fs::symlink_metadata(directory).map_err(BindError::refused("inspect the directory", directory))?;
    let not_ours = |why| Err(BindError::DirectoryNotOurs { path: directory.to_owned(), why });
    if !found.is_dir() {
        return not_ours("is not a directory");
    }
    if !is_ours(directory) {
        return not_ours("belongs to another user");
    }
    if found.mode() & 0o022 != 0 {
        return not_ours("is writable by other users");
    }
    Ok(())
}

fn lock(path: &Path) -> Result<OwnedFd, BindError> {
    let name = lock_path(path);
    let flags = OFlags::CREATE | OFlags::RDWR | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let file = rustix::fs::open(&name, flags, Mode::RUSR | Mode::WUSR).map_err(|error| no_lock(path, &name, error))?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(Errno::WOULDBLOCK) => Err(BindError::Live { path: path.to_owned() }),
        Err(error) => Err(BindError::refused("lock", &name)(error)),
    }
}

/// Explains why the lock file cannot be opened. Names the directory, the usual cause, since users do not know the file.
fn no_lock(socket: &Path, lock: &Path, error: Errno) -> BindError {
    let directory = match socket.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let why = match error {
        Errno::NOENT if !directory.exists() => "does not exist; create it first",
        Errno::NOTDIR => "is not a directory",
        Errno::ACCESS if !lock.exists() => "is not writable by the agent's user",
        Errno::ACCESS => return BindError::OthersLock { lock: lock.to_owned() },
        _ => return BindError::refused("open", lock)(error),
    };
    BindError::NoDirectory { socket: socket.to_owned(), directory: directory.to_owned(), why }
}

fn lock_path(socket: &Path) -> PathBuf {
    let mut name = socket.as_os_str().to_owned();
    name.push(".lock");
    PathBuf::from(name)
}

fn clear(path: &Path) -> Result<(), BindError> {
    let not_a_socket = || Err(BindError::NotASocket { path: path.to_owned() });
    match fs::symlink_metadata(path) {
        Ok(found) if found.file_type().is_socket() => {}
        Ok(_) => return not_a_socket(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(BindError::refused("inspect", path)(error)),
    }
    match connect(path) {
        // `AGAIN` means a full backlog, so the listener is live.
        Ok(()) | Err(Errno::AGAIN) => Err(BindError::Live { path: path.to_owned() }),
        Err(Errno::CONNREFUSED) => fs::remove_file(path).map_err(BindError::refused("remove the stale socket", path)),
        Err(Errno::PROTOTYPE) => not_a_socket(),
        Err(error) => Err(BindError::refused("check for a running agent on", path)(error)),
    }
}

/// Connects without waiting, and hangs up.
fn connect(path: &Path) -> Result<(), Errno> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    rustix::net::connect(&socket, &SocketAddrUnix::new(path)?)
}

/// Longest path of a socket in bytes: the kernel's address holds 108, the last for a zero that some programs expect.
pub const SOCKET_PATH_MAX: usize = 107;
