//! The [`Listener`] trait, through which connections reach the agent, and its implementation for a Unix socket.
//!
//! A listener yields byte streams, each with the client's uid if the kernel can vouch for it. The simulator has its own
//! listener; the code above this file cannot tell them apart.
//!
//! A Unix socket is set up in this order: claim, bind, set mode and owner, listen. The kernel refuses connections until
//! the last step, so no client gets in under the wrong mode. (std's `UnixListener::bind` listens at once, which leaves
//! such a gap, and a umask would affect the whole process.) If two agents start at the same time, the claim (see
//! `claim`) gives one the socket and the other a clear error.
//!
//! Cleaners of temporary folders remove sockets, which would make the agent unreachable. So it checks its file once a
//! second and recreates it if needed (see `UnixSocket::look_after_file`).
//!
//! **Invariant:** only sockets are ever removed, and only a dead one or the one we bound.

mod claim;
mod error;
mod file;
mod users;

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::os::unix::net::UnixListener as StdUnixListener;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::path::ListenPath;
use claim::Claim;
use file::SocketFile;

pub use claim::SOCKET_PATH_MAX;
pub use error::BindError;
pub use file::Access;
pub use users::FOREIGN_UID_MIN;
pub(crate) use users::UidMap;

/// A stream of bytes in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Sends bytes together with a file descriptor, without blocking. Returns how many bytes were sent.
    ///
    /// # Errors
    /// If the buffer is full or the stream cannot pass descriptors. Nothing was sent.
    fn hand_over(&mut self, _bytes: &[u8], _file: BorrowedFd<'_>) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Stream for UnixStream {
    fn hand_over(&mut self, bytes: &[u8], file: BorrowedFd<'_>) -> io::Result<usize> {
        let files = [file];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut beside = SendAncillaryBuffer::new(&mut space);
        beside.push(SendAncillaryMessage::ScmRights(&files));
        Ok(sendmsg(self, &[IoSlice::new(bytes)], &mut beside, SendFlags::DONTWAIT | SendFlags::NOSIGNAL)?)
    }
}

impl Stream for DuplexStream {}

/// A source of connections. Dropping it stops listening.
pub trait Listener: Send + 'static {
    type Stream: Stream;

    /// Waits for the next connection and returns it with the client's uid, if known. Cancel safe.
    ///
    /// # Errors
    /// Any socket error. The listener stays usable.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Stream, Option<u32>)>> + Send;

    /// Whether this user may take the connections that are reserved for operators.
    fn has_reserve_for(&self, uid: u32) -> bool {
        uid == 0
    }
}

/// A bound Unix socket. Dropping it removes its file, unless the file has been replaced.
#[derive(Debug)]
pub struct UnixSocket {
    path: PathBuf,
    /// `None` for a socket inherited from the service manager, whose file is not ours to maintain.
    own: Option<OwnedPath>,
    /// Newest first. The file of an older listener is gone, but clients can still reach it through a bind mount.
    listeners: VecDeque<UnixListener>,
    users: UidMap,
    look: Interval,
    /// The error of the last attempt to recreate the file.
    last_error: Option<String>,
}

/// A socket file that this agent created, and the claim on its path.
#[derive(Debug)]
struct OwnedPath {
    file: SocketFile,
    access: Access,
    /// Declared last, so that it is released after the file is removed.
    claim: Claim,
}

impl UnixSocket {
    /// Listens on a socket that the service manager has made. Call it within a tokio runtime.
    ///
    /// # Errors
    /// Any socket error; [`io::ErrorKind::InvalidInput`] if it has no path.
    pub fn inherited(listener: StdUnixListener) -> io::Result<Self> {
        let path = listener.local_addr()?.as_pathname().map(Path::to_path_buf);
        let path = path.ok_or(io::ErrorKind::InvalidInput)?;
        listener.set_nonblocking(true)?;
        Ok(Self::new(path, None, UnixListener::from_std(listener)?))
    }

    fn new(path: PathBuf, own: Option<OwnedPath>, listener: UnixListener) -> Self {
        let mut look = interval(LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { path, own, listeners: [listener].into(), users: UidMap::known(), look, last_error: None }
    }

    /// Binds the first of `locations` that can be written, and listens. Call it within a tokio runtime.
    ///
    /// # Errors
    /// [`BindError`]. Only an unwritable location is skipped. A live agent or any other obstacle fails at once.
    pub fn bind_first(locations: &[ListenPath], access: Access) -> Result<Self, BindError> {
        let mut tried = Vec::new();
        for location in locations {
            match Self::bind(location, access) {
                Err(error) if error.cannot_be_written() => tried.push(error),
                other => {
                    for error in tried.iter().filter(|error| matches!(error, BindError::OthersLock { .. })) {
                        tracing::warn!("clients may not find this agent: {error}");
                    }
                    return other;
                }
            }
        }
        match tried.pop() {
            Some(only) if tried.is_empty() => Err(only),
            last => Err(BindError::NoLocation { tried: tried.into_iter().chain(last).collect() }),
        }
    }

    /// Binds one location and listens. Call it within a tokio runtime.
    pub fn bind(location: &ListenPath, access: Access) -> Result<Self, BindError> {
        let claim = Claim::new(location)?;
        let (file, listener) = file::listen(&location.path, access)?;
        Ok(Self::new(location.path.clone(), Some(OwnedPath { file, access, claim }), listener))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps clients outside the agent's PID namespace from being root, the agent's user or another operator.
    pub fn distrust_other_containers(&mut self) {
        self.users = self.users.separating_containers();
    }

    /// Whether the service manager created the socket.
    pub fn is_inherited(&self) -> bool {
        self.own.is_none()
    }

    /// Recreates the socket file if it is gone. If something else is at the path, it is left alone and the file is
    /// recreated once the path is free. Open connections are not affected.
    fn look_after_file(&mut self) {
        let Some(own) = &mut self.own else { return };
        if own.file.is_there() {
            self.last_error = None;
            // The lock file alone may be gone. An agent that has taken the lock since will find us live and release it.
            own.claim.renew().ok();
            return;
        }
        let socket = self.path().display().to_string();
        match self.listen_anew() {
            Ok(()) => {
                self.last_error = None;
                tracing::warn!(socket, "the socket file was removed and has been recreated");
            }
            Err(error) => {
                let error = error.to_string();
                if self.last_error.as_ref() != Some(&error) {
                    tracing::error!(
                        socket,
                        error,
                        "new clients cannot connect because the socket file was removed; retrying"
                    );
                    self.last_error = Some(error);
                }
            }
        }
    }

    fn listen_anew(&mut self) -> Result<(), BindError> {
        let Some(own) = &mut self.own else { return Ok(()) };
        own.claim.renew()?;
        own.claim.clear()?;
        let (file, listener) = file::listen(&self.path, own.access)?;
        own.file = file;
        self.listeners.push_front(listener);
        self.listeners.truncate(LISTENERS_MAX);
        Ok(())
    }
}

impl Listener for UnixSocket {
    type Stream = UnixStream;

    async fn accept(&mut self) -> io::Result<(UnixStream, Option<u32>)> {
        loop {
            tokio::select! {
                biased;
                _ = self.look.tick() => self.look_after_file(),
                accepted = accept_any(&self.listeners) => {
                    let stream = accepted?;
                    // An unidentified client gets no uid, and may do nothing that needs one.
                    let uid = stream.peer_cred().ok().and_then(|peer| self.users.client(peer.uid(), peer.pid()));
                    return Ok((stream, uid));
                }
            }
        }
    }

    fn has_reserve_for(&self, uid: u32) -> bool {
        uid == 0 || self.users.is_of_own_container(uid)
    }
}

async fn accept_any(listeners: &VecDeque<UnixListener>) -> io::Result<UnixStream> {
    let first = poll_fn(|context| {
        let ready = listeners.iter().map(|listener| listener.poll_accept(context)).find(Poll::is_ready);
        ready.unwrap_or(Poll::Pending)
    });
    first.await.map(|(stream, _)| stream)
}

/// How often the socket file is checked. Clients are not locked out for long, and a check costs two system calls.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Most sockets listened on: the current one, and three whose files are gone. A daily cleaner must not exhaust the
/// process's file descriptors.
const LISTENERS_MAX: usize = 4;

#[cfg(test)]
mod tests;
