//! Accepts HTTP connections, limits their number and duration, and drains them when the agent stops.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_io_timeout::TimeoutStream;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

use super::rights::Authenticator;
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

/// Serves what the listener hands out, until told to stop.
pub(super) async fn serve<L: Listener>(
    mut listener: L,
    authenticator: Arc<Authenticator>,
    app: Router,
    stop: &CancellationToken,
) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(ended) = connections.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "an HTTP connection died of a bug; the agent goes on");
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((stream, _uid)) if connections.len() >= CONNECTIONS_MAX => refuse(stream),
                Ok((stream, uid)) => {
                    connections.spawn(converse(stream, uid, authenticator.clone(), app.clone(), stop.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept HTTP connections; trying again");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    timeout(DRAIN_MAX, async { while connections.join_next().await.is_some() {} }).await.ok();
}

async fn converse<S: Stream>(
    stream: S,
    uid: Option<u32>,
    authenticator: Arc<Authenticator>,
    app: Router,
    stop: CancellationToken,
) {
    let answer = service_fn(|request: hyper::Request<Incoming>| {
        let (authenticator, mut app) = (authenticator.clone(), app.clone());
        async move {
            let mut request = request.map(Body::new);
            let answer: Response = match authenticator.admit(&request, uid) {
                Ok(asker) => {
                    request.extensions_mut().insert(asker);
                    app.call(request).await.unwrap_or_else(|never| match never {})
                }
                Err(problem) => problem.into_response(),
            };
            Ok::<_, Infallible>(answer)
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_MAX).max_buf_size(BUFFER_MAX);
    let mut stream = Box::pin(TimeoutStream::new(stream));
    stream.as_mut().set_write_timeout_pinned(Some(WRITE_MAX));
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), answer));
    // Connection errors are the client's concern.
    tokio::select! {
        _ = connection.as_mut() => {}
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await.ok();
        }
    }
}

/// One attempt, no waiting: a fresh socket has room for it.
fn refuse<S: Stream>(mut stream: S) {
    stream.write_all(FULL.as_bytes()).now_or_never();
}

/// Most concurrent connections per listener: enough for dashboards, a few Prometheus servers and applications.
pub(super) const CONNECTIONS_MAX: usize = 256;

/// Longest time the head of a request may take, also the first of a connection that is kept open.
const HEAD_MAX: Duration = Duration::from_secs(60);

/// How long a client may stall in reading its response.
const WRITE_MAX: Duration = Duration::from_secs(10);

/// Bytes kept of a request that has not been read.
const BUFFER_MAX: usize = 64 * 1024;

/// Longest time answers under way may take when the agent stops.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// Between a failed attempt to accept and the next.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

const FULL: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/problem+json\r\nconnection: close\r\n\
    retry-after: 1\r\n\r\n{\"title\":\"too many connections\",\"status\":503,\"code\":\"busy\"}\n";
