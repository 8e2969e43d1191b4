//! Accepts HTTP connections, keeps them between requests, and drains them when the agent stops.
//!
//! An idle connection is only a small task that waits for bytes. `exchange` serves each request.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use axum::body::Bytes;
use futures_util::FutureExt;
use rustix::io::Errno;
use tokio::io::{AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{sleep, timeout};

use super::capacity::{Activity, ConnectionTable, Slot, Transport};
use super::exchange::Server;
use crate::socket::listener::{Listener, Stream};

impl Stream for TcpStream {}

impl Listener for TcpListener {
    type Stream = TcpStream;

    async fn accept(&mut self) -> io::Result<(TcpStream, Option<u32>)> {
        let (stream, _from) = Self::accept(self).await?;
        stream.set_nodelay(true)?;
        Ok((stream, None))
    }
}

/// Serves what the listener hands out, until the agent stops.
pub(super) async fn serve<L: Listener>(
    mut listener: L,
    transport: Transport,
    table: &Arc<ConnectionTable>,
    server: Arc<Server>,
) {
    let mut connections = JoinSet::new();
    loop {
        if table.is_overfull() {
            // Lets the evicted connection close before the next one takes a descriptor.
            yield_now().await;
        }
        tokio::select! {
            biased;
            () = server.stop.cancelled() => break,
            Some(ended) = connections.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "an HTTP connection panicked; the agent keeps running");
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((stream, uid)) => match table.admit(transport) {
                    Some(slot) => drop(connections.spawn(converse(stream, uid, slot, Arc::clone(&server)))),
                    None => refuse(stream),
                },
                Err(error) => {
                    tracing::debug!(%error, "cannot accept an HTTP connection; retrying");
                    if error.kind() != io::ErrorKind::ConnectionAborted {
                        server.counters.http_accept_errors.one();
                    }
                    if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) {
                        table.free_descriptor();
                    }
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    timeout(DRAIN_MAX, async { while connections.join_next().await.is_some() {} }).await.ok();
}

/// Serves one connection until it ends or is evicted.
async fn converse<S: Stream>(mut stream: S, uid: Option<u32>, mut slot: Slot, server: Arc<Server>) {
    let eviction = slot.eviction();
    let requests = async {
        loop {
            let received = tokio::select! {
                biased;
                received = first_bytes(&mut stream) => received,
                () = server.stop.cancelled() => None,
                () = sleep(IDLE_MAX) => None,
            };
            let Some(received) = received else { return };
            if !server.exchange(&mut stream, uid, received, &mut slot).await {
                return;
            }
            slot.set(Activity::Idle);
        }
    };
    tokio::select! {
        biased;
        () = eviction.notified() => {}
        () = requests => {}
    }
}

/// Waits for the start of a request, without holding a buffer. Returns `None` if the connection has ended.
async fn first_bytes<S: Stream>(stream: &mut S) -> Option<Bytes> {
    poll_fn(|context| {
        let mut bytes = [0; FIRST_READ];
        let mut bytes = ReadBuf::new(&mut bytes);
        let read = ready!(Pin::new(&mut *stream).poll_read(context, &mut bytes));
        Poll::Ready((read.is_ok() && !bytes.filled().is_empty()).then(|| Bytes::copy_from_slice(bytes.filled())))
    })
    .await
}

/// One attempt, no waiting: a fresh socket has room for it.
fn refuse<S: Stream>(mut stream: S) {
    stream.write_all(FULL.as_bytes()).now_or_never();
}

/// Enough for a whole question of a proxy.
const FIRST_READ: usize = 512;

/// How long a connection stays open without a request.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// Longest time that responses in progress may take when the agent stops.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// Between a failed attempt to accept and the next. Proxies wait 100 ms for a decision.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

const FULL: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/problem+json\r\nconnection: close\r\n\
    retry-after: 1\r\n\r\n{\"title\":\"too many connections\",\"status\":503,\"code\":\"busy\"}\n";
