//! The layer for HTTP and gRPC clients.
//!
//! [`BreakerLayer`] accepts any request and error type, so it can neither wrap a request's body nor offer an error as a
//! `source()`. A client needs both: to tell a slow upload from a hang, and for tonic to derive a status.

use std::borrow::Cow;
use std::error::Error;
use std::task::{Context, Poll};

use futures_util::TryFutureExt;
use futures_util::future::MapErr;
use http::{Request, Response};
use http_body::Body;
use tower_layer::Layer;
use tower_service::Service;

use super::{BreakerLayer, ExpectStream, Guarded, RejectBeforeReady, WholeAnswer};
use crate::adapters::classify::Judged;
use crate::adapters::upload::{Upload, UploadBody};
use crate::client::Client;
use crate::error::CallError;

type BoxError = Box<dyn Error + Send + Sync>;

/// Wraps a client in a breaker: `ClientLayer::by_host(client, tonic::body::Body::new).layer(channel)`.
///
/// The client's errors are boxed, but unchanged. A rejection or a timeout is a [`crate::GuardError`]. tonic reports a
/// rejection as `Unavailable`. For HTTP, a rejection's chain of sources ends with an I/O error `ConnectionRefused`.
/// Time spent waiting for the source of an upload does not count against the service, nor does cancelling the call
/// while data flows.
///
/// hyper-util's error cannot be created from outside, so `is_connect()` does not apply to a rejection. Put this layer
/// outside tower-http's `FollowRedirect`, or each hop counts. Mark a gRPC stream with `ExpectStream` if it is
/// bidirectional, or if its server sends no headers before the first message.
///
/// Callers send the body `B`. The client sends `C`, and returns the body `A` or the error `E`.
pub struct ClientLayer<B, C, A, E> {
    breaker: BreakerLayer<Request<C>, Response<A>, E, WholeAnswer>,
    body: fn(UploadBody<B>) -> C,
}

/// A client behind a [`ClientLayer`].
pub struct GuardedClient<S, B, C> {
    guarded: S,
    body: fn(UploadBody<B>) -> C,
}

impl<B, C, A, E> ClientLayer<B, C, A, E> {
    /// Creates a layer with the breakers of [`BreakerLayer::by_host`]. `body` builds the client's request body:
    /// `Body::new` for tonic, and [`std::convert::identity`] for hyper.
    pub fn by_host<How>(client: Client, body: fn(UploadBody<B>) -> C) -> Self
    where
        E: Judged<How>,
    {
        Self { breaker: BreakerLayer::by_host(client), body }
    }

    /// Creates a layer with a custom key, such as a route or a header.
    pub fn new<How>(
        client: Client,
        body: fn(UploadBody<B>) -> C,
        key: impl for<'r> Fn(&'r Request<C>) -> Cow<'r, str> + Send + Sync + 'static,
    ) -> Self
    where
        E: Judged<How>,
    {
        Self { breaker: BreakerLayer::http(client, key), body }
    }

    /// Sets how long a call may wait for its permit. See [`crate::Client::with_wait`].
    #[must_use]
    pub fn with_wait(self, wait: std::time::Duration) -> Self {
        Self { breaker: self.breaker.with_wait(wait), ..self }
    }

    /// See [`BreakerLayer::reject_before_ready`].
    #[must_use]
    pub fn reject_before_ready(self) -> RejectBeforeReady<Self> {
        RejectBeforeReady(self)
    }
}

impl<B, C, A, E> Clone for ClientLayer<B, C, A, E> {
    fn clone(&self) -> Self {
        Self { breaker: self.breaker.clone(), body: self.body }
    }
}

impl<S: Clone, B, C> Clone for GuardedClient<S, B, C> {
    fn clone(&self) -> Self {
        Self { guarded: self.guarded.clone(), body: self.body }
    }
}

impl<S, B, C, A, E> Layer<S> for ClientLayer<B, C, A, E> {
    type Service = GuardedClient<Guarded<S, Request<C>, Response<A>, E, WholeAnswer>, B, C>;

    fn layer(&self, inner: S) -> Self::Service {
        GuardedClient { guarded: self.breaker.layer(inner), body: self.body }
    }
}

impl<S, B: Body, C, E: Into<BoxError>> Service<Request<B>> for GuardedClient<S, B, C>
where
    S: Service<Request<C>, Error = CallError<E>>,
{
    type Response = S::Response;
    type Error = BoxError;
    type Future = MapErr<S::Future, fn(CallError<E>) -> BoxError>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.guarded.poll_ready(context).map_err(CallError::boxed)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let upload = Upload::default();
        // The source of a bidirectional stream may be waiting for the service's reply.
        if !request.body().is_end_stream() && request.extensions().get::<ExpectStream>().is_none() {
            request.extensions_mut().insert(upload.clone());
        }
        self.guarded.call(request.map(|body| (self.body)(upload.body(body)))).map_err(CallError::boxed)
    }
}
