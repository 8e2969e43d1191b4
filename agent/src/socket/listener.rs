//! The seam through which connections reach the agent, and its real side, a Unix socket.
//!
//! A listener hands out byte streams and says who is at the other end: a user, whom the kernel vouches for, or nobody.
//! The simulator has a listener of its own; nothing above this file knows which it is.
//!
//! A Unix socket is bound in the order claim, bind, mode and owner, listen: until the last step a connect is refused by
//! the kernel, so nobody is let in by a mode that was never meant. (std's `UnixListener::bind` listens at once, which
//! leaves a moment with the wrong mode; a umask would be the whole process's.) The claim (see `claim`) makes sure that
//! of two agents started at the same time one gets the socket and the other a clear error.
//!
//! Cleaners of temporary folders remove sockets, and nobody could reach the agent any more. So once a second it looks
//! whether its file is still there, and makes it anew (see `UnixSocket::look_after_file`).
//!
//! **Invariant:** nothing but a socket is ever removed, and that only when it was dead, or is still the one we bound.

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

use super::path::SocketPlace;
use claim::Claim;
use file::SocketFile;
use users::Users;

pub use claim::SOCKET_PATH_MAX;
pub use error::BindError;
pub use file::Access;

/// A stream of bytes in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Sends bytes at once and a file along with them, for the other end to have too. How many bytes went.
    ///
    /// # Errors
    /// Nothing went: there is no room, or the stream carries bytes alone, as most do.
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

/// Where connections come from. Dropping it stops that.
pub trait Listener: Send + 'static {
    type Stream: Stream;

    /// Waits for the next connection; with it comes the user at the other end, or `None` for nobody. Cancel safe.
    ///
    /// # Errors
    /// Whatever the socket says; the listener stays usable.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Stream, Option<u32>)>> + Send;
}

/// A bound Unix socket. Dropped, it removes its file, if that is still its own.
#[derive(Debug)]
pub struct UnixSocket {
    path: PathBuf,
    /// What is ours to look after; nothing of a socket that the service manager made.
    own: Option<Own>,
    /// The newest first. The file of an older one is gone, but who has it mounted somewhere still gets in.
    listeners: VecDeque<UnixListener>,
    users: Users,
    look: Interval,
    /// Why the file could not be made anew when that was last tried.
    trouble: Option<String>,
}

/// A socket's file, and the right to it.
#[derive(Debug)]
struct Own {
    file: SocketFile,
    access: Access,
    /// Held until after the file was removed.
    claim: Claim,
}

impl UnixSocket {
    /// Listens on a socket that the service manager has made. Call it within a tokio runtime.
    ///
    /// # Errors
    /// What the system says; [`io::ErrorKind::InvalidInput`] if it has no path.
    pub fn inherited(listener: StdUnixListener) -> io::Result<Self> {
        let path = listener.local_addr()?.as_pathname().map(Path::to_path_buf);
        let path = path.ok_or(io::ErrorKind::InvalidInput)?;
        listener.set_nonblocking(true)?;
        Ok(Self::new(path, None, UnixListener::from_std(listener)?))
    }

    fn new(path: PathBuf, own: Option<Own>, listener: UnixListener) -> Self {
        let mut look = interval(LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { path, own, listeners: [listener].into(), users: Users::known(), look, trouble: None }
    }

    /// Binds the first of `places` that can be written, and listens. Call it within a tokio runtime.
    ///
    /// # Errors
    /// [`BindError`]. A live agent or something else in the way is an error at once: only a place that the system does
    /// not let us write leads on to the next.
    pub fn bind_first(places: &[SocketPlace], access: Access) -> Result<Self, BindError> {
        let mut tried = Vec::new();
        for place in places {
            match Self::bind(place, access) {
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
            last => Err(BindError::NoPlace { tried: tried.into_iter().chain(last).collect() }),
        }
    }

    /// Binds one place and listens. Call it within a tokio runtime.
    pub fn bind(place: &SocketPlace, access: Access) -> Result<Self, BindError> {
        let claim = Claim::new(place)?;
        let (file, listener) = file::listen(&place.path, access)?;
        Ok(Self::new(place.path.clone(), Some(Own { file, access, claim }), listener))
    }

    /// Where it is bound.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Makes the file anew if it is gone. Where something else stands now, that stays, and the file comes back once it
    /// has gone. Connections that are open know nothing of it.
    fn look_after_file(&mut self) {
        let Some(own) = &mut self.own else { return };
        if own.file.is_there() {
            self.trouble = None;
            // Only the lock may be gone. Whoever has taken it meanwhile will find that we are live, and give it back.
            own.claim.renew().ok();
            return;
        }
        let socket = self.path().display().to_string();
        match self.listen_anew() {
            Ok(()) => {
                self.trouble = None;
                tracing::warn!(socket, "the socket's file was gone; it is there again");
            }
            Err(error) => {
                let error = error.to_string();
                if self.trouble.as_ref() != Some(&error) {
                    tracing::error!(
                        socket,
                        error,
                        "no new client can connect: the socket's file is gone; trying again"
                    );
                    self.trouble = Some(error);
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
                    // Who cannot be named is nobody, and may do nothing that needs a name.
                    let uid = stream.peer_cred().ok().and_then(|peer| self.users.name(peer.uid()));
                    return Ok((stream, uid));
                }
            }
        }
    }
}

async fn accept_any(listeners: &VecDeque<UnixListener>) -> io::Result<UnixStream> {
    let first = poll_fn(|context| {
        let ready = listeners.iter().map(|listener| listener.poll_accept(context)).find(Poll::is_ready);
        ready.unwrap_or(Poll::Pending)
    });
    first.await.map(|(stream, _)| stream)
}

/// How often the agent looks for its file: nobody waits long for an agent that is there, and it costs two system calls.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Most sockets listened on: the last one, and three whose files are gone. A cleaner that comes once a day must not use up
/// the files a process may have open.
const LISTENERS_MAX: usize = 4;

#[cfg(test)]
mod tests;
