//! Serves a connection from the first bytes of a request until its response is flushed.
//!
//! hyper keeps 16 KiB of buffers for a connection, so it gets one only for the length of an exchange. It does not say
//! when a connection is idle, so wrappers around the stream and the response body record the [`Progress`].

use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};
use tokio_io_timeout::TimeoutStream;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

use super::admission::{Admission, Class, ENVOY_RUNTIME, Ticket};
use super::capacity::{Activity, Slot};
use super::problem::Problem;
use super::rights::Authenticator;
use crate::counters::Counters;
use crate::socket::listener::Stream;

/// What the connections of one listener share.
pub(super) struct Server {
    authenticator: Authenticator,
    admission: Admission,
    /// Bounds the exchanges that wait for a decision. All others are bounded by `admission` or as slow connections.
    turns: Semaphore,
    app: Router,
    pub(super) counters: Arc<Counters>,
    pub(super) stop: CancellationToken,
}

/// How far the current request has come.
#[derive(Default)]
struct Progress {
    phase: Phase,
    /// The number of requests in this exchange. There are several if the client pipelines them.
    requests: u64,
    ticket: Option<Ticket>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Receiving,
    Handling(Class),
    /// hyper has the whole response.
    Flushing,
    Done,
}

#[derive(Clone, Default)]
struct SharedProgress(Arc<Mutex<Progress>>);

/// What entitles an exchange to its buffers.
struct Claim<'a> {
    turn: Option<SemaphorePermit<'a>>,
    slot: &'a mut Slot,
    is_releasing: bool,
}

impl Server {
    pub(super) fn new(
        authenticator: Authenticator,
        admission: Admission,
        app: Router,
        counters: Arc<Counters>,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let turns = Semaphore::new(TURNS_MAX);
        Arc::new(Self { authenticator, admission, turns, app, counters, stop })
    }

    /// Serves the request that begins with `received`, and any that are pipelined behind it. Returns whether the
    /// connection stays open.
    pub(super) async fn exchange<S: Stream>(
        self: &Arc<Self>,
        stream: &mut S,
        uid: Option<u32>,
        mut received: Bytes,
        slot: &mut Slot,
    ) -> bool {
        slot.set(Activity::Busy);
        let mut claim = Claim { turn: self.turns.acquire().await.ok(), slot, is_releasing: false };
        let progress = SharedProgress::default();
        while !received.is_empty() {
            progress.lock().phase = Phase::Receiving;
            // The allocation keeps the task small while the connection is idle or waits for its turn.
            match Box::pin(self.drive(stream, uid, received, &progress, &mut claim)).await {
                Some(rest) => received = rest,
                None => return false,
            }
        }
        true
    }

    /// Runs hyper until it has flushed a response and has no complete request left. Returns the bytes read beyond
    /// that, or `None` if the connection has ended.
    async fn drive<S: Stream>(
        self: &Arc<Self>,
        stream: &mut S,
        uid: Option<u32>,
        received: Bytes,
        progress: &SharedProgress,
        claim: &mut Claim<'_>,
    ) -> Option<Bytes> {
        let service = service_fn(|request| {
            let mut current = progress.lock();
            (current.phase, current.requests) = (Phase::Receiving, current.requests + 1);
            let (server, progress) = (Arc::clone(self), progress.clone());
            async move {
                let response = server.respond(request, uid, &progress).await;
                Ok::<_, Infallible>(response.map(|body| TrackedBody { body, progress }))
            }
        });
        let mut stream = pin!(TimeoutStream::new(TrackedStream { stream, received, progress }));
        stream.as_mut().set_write_timeout_pinned(Some(WRITE_MAX));
        let mut connection =
            http1::Builder::new().max_buf_size(BUFFER_MAX).serve_connection(TokioIo::new(stream), service);
        let (mut stopped, mut is_stopping) = (pin!(self.stop.cancelled()), false);
        let (mut deadline, mut timed_request) = (pin!(sleep(REQUEST_MAX)), 1);
        let is_open = poll_fn(|context| {
            if !is_stopping && stopped.as_mut().poll(context).is_ready() {
                is_stopping = true;
                Pin::new(&mut connection).graceful_shutdown();
            }
            if let Poll::Ready(ended) = Pin::new(&mut connection).poll(context) {
                // Other errors are the client's concern.
                self.counters.http_slow_clients_closed.add(ended.is_err_and(|error| is_timeout(&error)).into());
                return Poll::Ready(false);
            }
            let current = progress.lock();
            if current.phase == Phase::Done {
                return Poll::Ready(true);
            }
            if current.requests > timed_request {
                timed_request = current.requests;
                deadline.as_mut().reset(Instant::now() + REQUEST_MAX);
            }
            if current.phase != Phase::Handling(Class::EventStream) && deadline.as_mut().poll(context).is_ready() {
                self.counters.http_slow_clients_closed.one();
                return Poll::Ready(false);
            }
            claim.update(&current, context);
            Poll::Pending
        });
        is_open.await.then(|| connection.into_parts().read_buf)
    }

    async fn respond(&self, request: Request<Incoming>, uid: Option<u32>, progress: &SharedProgress) -> Response {
        let (head, body) = request.into_parts();
        // Reading the body first keeps a slow upload from holding a ticket.
        let limit = if uid.is_some() && head.uri.path() == ENVOY_RUNTIME { DISCOVERY_BODY_MAX } else { BODY_MAX };
        let Ok(body) = to_bytes(Body::new(body), limit).await else {
            let detail = format!("the request body is incomplete or longer than {limit} bytes");
            let problem = Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "invalid_argument", detail);
            return ([(CONNECTION, HeaderValue::from_static("close"))], problem).into_response();
        };
        self.route(Request::from_parts(head, Body::from(body)), uid, progress).await.into_response()
    }

    async fn route(
        &self,
        mut request: Request<Body>,
        uid: Option<u32>,
        progress: &SharedProgress,
    ) -> Result<Response, Problem> {
        let asker = self.authenticator.admit(&request, uid)?;
        progress.lock().phase = Phase::Handling(asker.class);
        let ticket = self.admission.admit(asker.class).await?;
        progress.lock().ticket = ticket;
        request.extensions_mut().insert(asker);
        Ok(self.app.clone().call(request).await.unwrap_or_else(|never| match never {}))
    }
}

impl Claim<'_> {
    /// Records what the exchange waits for, and gives up its turn unless that is a decision.
    fn update(&mut self, progress: &Progress, context: &Context<'_>) {
        self.slot.set(progress.activity());
        if self.is_releasing {
            self.turn = None;
        } else if !progress.needs_turn() {
            // A slow connection that this one has evicted frees its buffers before the next poll.
            self.is_releasing = true;
            context.waker().wake_by_ref();
        }
    }
}

impl Progress {
    fn activity(&self) -> Activity {
        let waits_for_client = match self.phase {
            Phase::Receiving => true,
            Phase::Flushing => self.ticket.is_none(),
            Phase::Handling(_) | Phase::Done => false,
        };
        // A client that pipelines could keep its buffers forever.
        if waits_for_client || self.requests > 1 { Activity::Slow } else { Activity::Busy }
    }

    fn needs_turn(&self) -> bool {
        self.phase == Phase::Handling(Class::Decision) && self.requests == 1
    }
}

impl SharedProgress {
    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_timeout(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::TimedOut)
}

/// A response body that records when hyper has taken all of it.
struct TrackedBody {
    body: Body,
    progress: SharedProgress,
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        self.progress.lock().phase = Phase::Flushing;
    }
}

/// A stream that replays the bytes already received, and records when a response is flushed.
struct TrackedStream<'a, S> {
    stream: &'a mut S,
    received: Bytes,
    progress: &'a SharedProgress,
}

impl<S: Stream> AsyncRead for TrackedStream<'_, S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.received.is_empty() {
            let length = self.received.len().min(to.remaining());
            to.put_slice(&self.received.split_to(length));
            return Poll::Ready(Ok(()));
        }
        // The next request belongs to the next exchange. No waker is needed, because the flush ends this one.
        if matches!(self.progress.lock().phase, Phase::Flushing | Phase::Done) {
            return Poll::Pending;
        }
        Pin::new(&mut *self.stream).poll_read(context, to)
    }
}

impl<S: Stream> AsyncWrite for TrackedStream<'_, S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut *self.stream).poll_flush(context))?;
        let mut progress = self.progress.lock();
        if progress.phase == Phase::Flushing {
            (progress.phase, progress.ticket) = (Phase::Done, None);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_shutdown(context)
    }
}

/// Most exchanges per listener that wait for a decision. Further requests wait in order, without buffers.
const TURNS_MAX: usize = 128;

/// Longest time from the first byte of a request to the last of its response, except for an event stream.
const REQUEST_MAX: Duration = Duration::from_secs(60);

/// How long a client may stall in reading its response.
const WRITE_MAX: Duration = Duration::from_secs(10);

/// Bytes kept of a request that has not been read.
const BUFFER_MAX: usize = 64 * 1024;

/// Longest request body: the longest names, kinds and reasons are far below.
const BODY_MAX: usize = 64 * 1024;

/// Envoy lists all its extensions in a discovery request, which takes 77 KB in version 1.40.
const DISCOVERY_BODY_MAX: usize = 256 * 1024;
