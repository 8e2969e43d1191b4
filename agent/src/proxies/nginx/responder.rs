//! The upstream to which nginx sends rejected calls.
//!
//! A rejection must look like a service that is down, so that the site's stale pages, error pages and standbys apply.
//! But nginx caches the 502 for a refused connection under `proxy_cache_valid any`, and then serves it after the service
//! has recovered. Only a response header can prevent that. So the responder sends such headers, and closes the connection
//! before the empty line that would end them.
//!
//! It is a process of its own, so that nginx does not wait for an agent that is busy or stopped.
//!
//! gRPC clients see `UNAVAILABLE`, but some streams see `UNKNOWN` or `INTERNAL`, as they do with a dead service.
//!
//! Other clients see a 502 with `Retry-After: 1`. To answer 503 instead, a location adds `error_page 502 =503
//! /50x.html;`.
//!
//! Two cases defeat the responder. If a site lists both `X-Accel-Expires` and `Vary` in `proxy_ignore_headers`, nginx
//! ignores the headers that prevent caching, and can cache a rejection. If the agent's whole container is paused, the
//! responder stops too, so the calls that nginx rejects in the next two seconds wait for `proxy_read_timeout`.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::gates::{create_directory, unless};
use crate::checks::children::Child;
use crate::proxies::log_batch::REJECTION_UPSTREAM;

/// The subcommand of `breakerd` that calls [`run`].
pub const SUBCOMMAND: &str = "respond-to-nginx";

/// Keeps a responder running until this future is dropped.
pub(super) async fn supervise(directory: &Path) {
    let mut has_warned = false;
    loop {
        let result = run_child(directory).await;
        // When the whole service is stopping, the agent ends during this pause and logs nothing.
        sleep(CHECK_EVERY).await;
        if let Err(error) = result
            && !std::mem::replace(&mut has_warned, true)
        {
            tracing::warn!(%error, "restarting the responder for nginx; without it, nginx may cache rejections");
        }
    }
}

/// Returns `Ok` when the socket has been deleted.
async fn run_child(directory: &Path) -> io::Result<()> {
    let path = directory.join(REJECTION_UPSTREAM);
    create_directory(directory)?;
    unless(ErrorKind::NotFound, fs::remove_file(&path))?;
    let listener = net::UnixListener::bind(&path)?;
    listener.set_nonblocking(true)?;
    fs::set_permissions(&path, PermissionsExt::from_mode(0o666))?;
    let (_agent_end, child_end) = net::UnixStream::pair()?;
    child_end.set_nonblocking(true)?;
    // The agent keeps no copy of the listener, so connections are refused at once if the child dies.
    let child = Child::spawn(
        Command::new("/proc/self/exe")
            .arg0("breaker-reject")
            .arg(SUBCOMMAND)
            .stdin(OwnedFd::from(listener))
            .stdout(OwnedFd::from(child_end))
            .stderr(Stdio::null()),
    )?;
    let deleted = async {
        while path.exists() {
            sleep(CHECK_EVERY).await;
        }
    };
    tokio::select! {
        status = child.wait() => Err(io::Error::other(format!("it ended with {status}"))),
        () = deleted => Ok(()),
    }
}

/// Runs the responder. Standard input is the listener, and standard output a socket that closes when the agent dies.
///
/// # Errors
/// If either is not a socket, or a connection cannot be accepted.
pub fn run() -> io::Result<()> {
    rustix::thread::set_name(c"breaker-reject")?;
    let listener = net::UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    let agent = net::UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    listener.local_addr().and(agent.local_addr())?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (listener, mut agent) = (UnixListener::from_std(listener)?, UnixStream::from_std(agent)?);
        let agent_gone = async {
            agent.read_u8().await.ok();
            sleep(GATES_EXPIRE_AFTER).await;
        };
        tokio::select! {
            result = accept(listener) => result,
            () = agent_gone => Ok(()),
        }
    })
}

/// An error ends the process, so that no connection is left waiting in the listener's queue.
async fn accept(listener: UnixListener) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await?;
        while connections.try_join_next().is_some() {}
        if connections.len() < CONNECTIONS_MAX {
            connections.spawn(timeout(REQUEST_TIMEOUT, respond(stream)));
        }
        // Answers the accepted connections first, so that a burst does not reach the limit.
        tokio::task::yield_now().await;
    }
}

async fn respond(mut stream: UnixStream) -> io::Result<()> {
    let mut start = [0; 4];
    stream.read_exact(&mut start).await?;
    let response = match &start {
        // The preface of HTTP/2. nginx does not cache gRPC.
        b"PRI " => return Ok(()),
        // FastCGI's first record of request 1. The response is a record of output.
        [1, 1, 0, 1] => [&[1, 6, 0, 1, 0, HEADERS.len() as u8, 0, 0], HEADERS].concat(),
        // nginx accepts a status line from uwsgi and SCGI servers too.
        _ => [b"HTTP/1.0 502 Bad Gateway\r\n", HEADERS].concat(),
    };
    stream.write_all(&response).await
}

/// Each of these prevents caching, in case a site ignores the other.
const HEADERS: &[u8] = b"X-Accel-Expires: 0\r\nVary: *\r\n";

/// Further connections are closed without a response. This is below the usual limit of 1,024 open files.
const CONNECTIONS_MAX: usize = 900;

/// nginx sends its request as soon as it has connected.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// How long nginx may go on rejecting calls after the agent has died.
const GATES_EXPIRE_AFTER: Duration = Duration::from_secs(2);

const CHECK_EVERY: Duration = Duration::from_millis(500);
