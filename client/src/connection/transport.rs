//! How a client reaches its agent: a closure that opens a byte stream, and the exchange of hellos on it.
//!
//! The closure is the seam for everything that is not a Unix socket: the simulator's in-memory stream, a test's duplex.
//! Only over a Unix socket of ours can the agent hand over its page: the memory comes along with its hello.
//! It is called again for every new connection, so an agent that starts later, or at another of the default locations,
//! is found. Nothing here waits without a limit but the closure itself; the caller sets that limit.

use std::future::Future;
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, recvmsg};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest, ReadBuf};
use tokio::net::UnixStream;

use super::socket_path::{Environment, SocketLocation, is_ours};
use crate::error::AskError;
use crate::fast_path::system;
use crate::namespace;
use crate::pool::Size;
use crate::wire::{Greeting, HELLO_LEN, OLDEST_RELEASE, VERSIONS, VersionRange};

/// A byte stream to an agent. It must send what is written to it without waiting for a flush.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

type Connecting = Pin<Box<dyn Future<Output = io::Result<AgentStream>> + Send>>;

/// A stream that was opened.
pub(crate) enum AgentStream {
    /// A Unix socket, which can also receive the page's file descriptor.
    Unix(UnixStream),
    /// Any other byte stream.
    Other(Box<dyn Stream>),
}

/// A stream on which the agent has said hello.
pub(crate) struct Welcomed {
    pub(crate) line: AgentStream,
    /// The agent's page, if it has handed one over.
    pub(crate) page: Option<OwnedFd>,
}

/// Opens streams to the agent.
#[derive(Clone)]
pub struct Connector {
    open: Arc<dyn Fn() -> Connecting + Send + Sync>,
    /// Which service this process is.
    service: Option<Arc<str>>,
    /// `None` for that of the agent, and empty for none.
    namespace: Option<Arc<str>>,
    /// Whether it opens Unix sockets, over which a page can be passed.
    is_unix: bool,
    /// The size from `BREAKERD_WORKERS`.
    workers: Option<Size>,
    /// Whether it leads to the test double, which gives neither limits nor weights.
    is_fake: bool,
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Connector")
    }
}

impl Connector {
    /// Creates a connector that calls `open` for every connection.
    pub fn new<F, Fut, S>(open: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = io::Result<S>> + Send + 'static,
        S: Stream + 'static,
    {
        let open = Arc::new(move || -> Connecting {
            let opening = open();
            Box::pin(async move { opening.await.map(|stream| AgentStream::Other(Box::new(stream))) })
        });
        Self { open, service: None, namespace: None, is_unix: false, workers: None, is_fake: false }
    }

    /// Sets the service name by which this process's callers know it. Agents use it to learn the call graph and name
    /// the first cause of an outage. On a Unix socket the default is `OTEL_SERVICE_NAME`.
    #[must_use]
    pub fn as_service(self, name: &str) -> Self {
        Self { service: Some(name.into()), ..self }
    }

    /// Sets the namespace, which separates this client's services from those of the same name elsewhere. An empty
    /// string means no namespace. On a Unix socket the default is `BREAKERD_NAMESPACE`.
    ///
    /// A namespace has 1 to 63 characters from `A-Z a-z 0-9 . _ -`. With an invalid one, the client logs the reason and
    /// behaves as without an agent.
    #[must_use]
    pub fn in_namespace(self, namespace: &str) -> Self {
        Self { namespace: (!namespace.is_empty()).then(|| namespace.into()), ..self }
    }

    /// Addresses the services without a namespace, even if the agent has one.
    #[cfg(feature = "_internal")]
    #[must_use]
    pub fn without_namespace(self) -> Self {
        Self { namespace: Some(Arc::default()), ..self }
    }

    pub(crate) fn for_fake(self) -> Self {
        Self { is_fake: true, ..self }
    }

    pub(crate) fn is_fake(&self) -> bool {
        self.is_fake
    }

    pub(crate) fn service(&self) -> Option<&str> {
        self.service.as_deref()
    }

    pub(crate) fn workers(&self) -> Option<Size> {
        self.workers
    }

    pub(crate) fn is_unix(&self) -> bool {
        self.is_unix
    }

    /// Connects to the socket at `path`.
    #[must_use]
    pub fn path(path: &Path) -> Self {
        Self::locations(vec![SocketLocation::Own(path.to_owned())], u32::MAX)
    }

    /// Connects to the first location in `environment` where an agent listens.
    #[must_use]
    pub fn default_locations(environment: &Environment) -> Self {
        Self::locations(environment.candidates(), environment.uid)
    }

    /// Uses `stream` for one connection and never reconnects.
    pub fn once<S: Stream + 'static>(stream: S) -> Self {
        let left = Arc::new(Mutex::new(Some(stream)));
        Self::new(move || {
            let taken = left.lock().unwrap_or_else(PoisonError::into_inner).take();
            async move { taken.ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, "the supplied stream is closed")) }
        })
    }

    fn locations(locations: Vec<SocketLocation>, uid: u32) -> Self {
        let locations: Arc<[SocketLocation]> = locations.into();
        let open = Arc::new(move || -> Connecting {
            let answering = first_that_answers(Arc::clone(&locations), uid);
            Box::pin(async move { answering.await.map(AgentStream::Unix) })
        });
        let service = std::env::var("OTEL_SERVICE_NAME").ok().filter(|name| !name.is_empty());
        let namespace = std::env::var_os("BREAKERD_NAMESPACE").unwrap_or_default();
        let workers =
            std::env::var_os("BREAKERD_WORKERS").and_then(|value| Size::of_variable(&value.to_string_lossy()));
        Self { open, service: service.map(Into::into), namespace: None, is_unix: true, workers, is_fake: false }
            .in_namespace(&namespace.to_string_lossy())
    }

    /// Opens a stream for the binary protocol.
    pub(crate) async fn open(&self) -> Result<Welcomed, AskError> {
        self.open_for(VERSIONS).await
    }

    /// Opens a stream and exchanges hellos on it.
    pub(crate) async fn open_for(&self, versions: VersionRange) -> Result<Welcomed, AskError> {
        let mut hello =
            self.namespace.as_deref().map_or(Ok(Vec::new()), namespace::preface).map_err(AskError::protocol)?;
        hello.extend(versions.to_hello());
        let mut line = (self.open)().await.map_err(|error| AskError::no_agent(&error))?;
        let (answer, page) = exchange_hellos(&mut line, &hello).await.map_err(|error| AskError::no_agent(&error))?;
        match Greeting::from_hello(answer) {
            Ok(Greeting::Welcome { version }) if (versions.min..=versions.max).contains(&version) => {
                Ok(Welcomed { line, page })
            }
            Ok(Greeting::Welcome { version }) => {
                Err(AskError::protocol(format!("the agent chose version {version}, which was not offered")))
            }
            Ok(Greeting::NoCommonVersion { agent_max }) if agent_max < VERSIONS.min => {
                Err(AskError::too_old(&format!(
                    "it speaks protocol version {agent_max}, and this client needs {}; upgrade breakerd to {OLDEST_RELEASE} or later",
                    VERSIONS.min
                )))
            }
            Ok(Greeting::NoCommonVersion { agent_max }) => Err(AskError::protocol(format!(
                "the agent speaks protocol version {agent_max}, and does not accept this client's; upgrade the client"
            ))),
            Ok(Greeting::Full) => Err(AskError::AgentFull),
            Err(error) => Err(AskError::protocol(error.to_string())),
        }
    }
}

/// A full agent may reply and close before our hello arrives, so this reads even if the write failed.
async fn exchange_hellos(line: &mut AgentStream, hello: &[u8]) -> io::Result<([u8; HELLO_LEN], Option<OwnedFd>)> {
    let written = line.write_all(hello).await;
    let mut answer = [0; HELLO_LEN];
    let read = match line {
        AgentStream::Unix(stream) => read_with_page(stream, &mut answer).await,
        AgentStream::Other(stream) => stream.read_exact(&mut answer).await.map(|_| None),
    };
    match read {
        Ok(page) => Ok((answer, page)),
        Err(read_error) => Err(written.err().unwrap_or(read_error)),
    }
}

/// Fills `answer`, and returns the file descriptor sent with it, if any.
async fn read_with_page(stream: &UnixStream, answer: &mut [u8]) -> io::Result<Option<OwnedFd>> {
    let (mut read, mut page) = (0, None);
    while read < answer.len() {
        let (bytes, handed_over) = stream.async_io(Interest::READABLE, || receive(stream, &mut answer[read..])).await?;
        if bytes == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        read += bytes;
        page = handed_over.or(page);
    }
    Ok(page)
}

fn receive(stream: &UnixStream, into: &mut [u8]) -> io::Result<(usize, Option<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut beside = RecvAncillaryBuffer::new(&mut space);
    let got = recvmsg(stream, &mut [IoSliceMut::new(into)], &mut beside, system::CLOSE_ON_EXEC)?;
    let handed_over = beside.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut files) => files.next(),
        _ => None,
    });
    Ok((got.bytes, handed_over))
}

impl AsyncRead for AgentStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Unix(stream) => Pin::new(stream).poll_read(context, into),
            Self::Other(stream) => Pin::new(stream).poll_read(context, into),
        }
    }
}

impl AsyncWrite for AgentStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Unix(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Other(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Unix(stream) => Pin::new(stream).poll_flush(context),
            Self::Other(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Unix(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Other(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

async fn first_that_answers(locations: Arc<[SocketLocation]>, uid: u32) -> io::Result<UnixStream> {
    let mut failures = Vec::new();
    for location in locations.iter() {
        match connect(location, uid).await {
            Ok(stream) => return Ok(stream),
            Err(error) => failures.push((location.path().to_owned(), error)),
        }
    }
    Err(all_failed(&failures))
}

async fn connect(location: &SocketLocation, uid: u32) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(location.path()).await?;
    if let SocketLocation::Shared(path) = location {
        let owner = stream.peer_cred()?.uid();
        if owner != uid && owner != ROOT {
            let stranger = format!("its agent runs as uid {owner}, which is neither this user nor root");
            return Err(io::Error::other(stranger));
        }
        if owner != ROOT && !path.parent().is_some_and(is_ours) {
            return Err(io::Error::other("its directory belongs to another user"));
        }
    }
    Ok(stream)
}

/// Combines the errors. A denied permission takes precedence, because it says more than a missing socket.
fn all_failed(failures: &[(PathBuf, io::Error)]) -> io::Error {
    let mut kinds = failures.iter().map(|(_, error)| error.kind());
    let first = kinds.clone().next().unwrap_or(io::ErrorKind::NotFound);
    let kind = kinds.find(|kind| *kind == io::ErrorKind::PermissionDenied).unwrap_or(first);
    let tried: Vec<String> = failures.iter().map(|(path, error)| format!("{} ({error})", path.display())).collect();
    io::Error::new(kind, tried.join(", "))
}

const ROOT: u32 = 0;
