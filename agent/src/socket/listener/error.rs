//! Errors from binding the socket. Each message says what to do about it.

use std::io;
use std::path::{Path, PathBuf};

use super::SOCKET_PATH_MAX;

/// Why a socket could not be bound. Nothing was left behind.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another process is listening there, or is about to.
    #[error("another agent is running on {}; stop it first, or choose another socket", path.display())]
    Live { path: PathBuf },
    /// The path holds something other than a stream socket, which we must not remove.
    #[error("{} exists and is not a stream socket; remove it, or choose another path", path.display())]
    NotASocket { path: PathBuf },
    /// The directory is not, or not only, ours: another user could replace the socket.
    #[error("the directory {} {why}; remove it, or choose another path for the socket", path.display())]
    DirectoryNotOurs {
        path: PathBuf,
        /// What is wrong with it.
        why: &'static str,
    },
    /// The directory is missing or not writable.
    #[error("cannot create the socket {}: the directory {} {why}", socket.display(), directory.display())]
    NoDirectory {
        socket: PathBuf,
        directory: PathBuf,
        /// What is wrong with it, and what to do.
        why: &'static str,
    },
    /// An agent of another user has made the lock, and may still run.
    #[error("{} was created by another user's agent; remove it if that agent is no longer running", lock.display())]
    OthersLock { lock: PathBuf },
    /// The path is longer than the system's addresses of Unix sockets.
    #[error("the socket path has {bytes} bytes, the maximum is {SOCKET_PATH_MAX}: {}", path.display())]
    PathTooLong { path: PathBuf, bytes: usize },
    /// The system refused a step.
    #[error("cannot {step} {}: {source}", path.display())]
    Refused {
        /// What was tried, a verb.
        step: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// None of several locations can be used.
    #[error("no usable location for the socket: {}", list(tried))]
    NoLocation {
        /// The error for each location.
        tried: Vec<Self>,
    },
}

impl BindError {
    pub(super) fn refused<E: Into<io::Error>>(step: &'static str, path: &Path) -> impl FnOnce(E) -> Self {
        move |error| Self::Refused { step, path: path.to_owned(), source: error.into() }
    }

    pub(super) fn cannot_be_written(&self) -> bool {
        use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem};
        match self {
            Self::Refused { source, .. } => {
                matches!(source.kind(), NotADirectory | NotFound | PermissionDenied | ReadOnlyFilesystem)
            }
            Self::NoDirectory { .. } | Self::OthersLock { .. } => true,
            Self::Live { .. }
            | Self::NotASocket { .. }
            | Self::DirectoryNotOurs { .. }
            | Self::PathTooLong { .. }
            | Self::NoLocation { .. } => false,
        }
    }
}

fn list(errors: &[BindError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}
