//! The breaker as a `tower` layer: [`ClientLayer`] for the clients of hyper and tonic, and [`BreakerLayer`] for any
//! other service. [`RequestScopeLayer`] marks the requests of a server.
//!
//! A key function returns the name of a request's service. A call that is allowed from the agent's shared memory costs
//! little more than looking up that name. A request waits only when the agent has to be asked.
//!
//! The HTTP layer wraps response bodies, because the call ends with the body ([`WholeAnswer`]). Other layers return
//! responses unchanged.
//!
//! ```no_run
//! use std::future::poll_fn;
//!
//! use breaker_client::layer::BreakerLayer;
//! use breaker_client::{CallError, Client};
//! use http::{Request, Response};
//! use tower_layer::Layer;
//! use tower_service::Service;
//!
//! # async fn example(
//! #     handler: impl Service<Request<String>, Response = Response<String>, Error = std::io::Error> + Clone,
//! # ) -> Result<(), Box<dyn std::error::Error>> {
//! let mut guarded = BreakerLayer::by_host(Client::connect_default()).layer(handler);
//! poll_fn(|context| guarded.poll_ready(context)).await?;
//! match guarded.call(Request::get("http://payments:8080/charge").body(String::new())?).await {
//!     Ok(response) => println!("{}", response.status()),
//!     Err(CallError::Rejected(rejected)) => println!("not sent: {rejected}"),
//!     Err(error) => return Err(error.into()),
//! }
//! # Ok(())
//! # }
//! ```

mod client_layer;
mod ready_on_call;
mod request_scope;

use std::borrow::Cow;
use std::future::Future;
use std::io;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use pin_project_lite::pin_project;
use tokio::time::{Sleep, sleep};
use tower_layer::Layer;
use tower_service::Service;

pub use self::client_layer::{ClientLayer, GuardedClient};
pub use self::ready_on_call::{CallWhenReady, ReadyOnCall, RejectBeforeReady};
pub use self::request_scope::{RequestScopeLayer, ScopedBody, ScopedFuture, ScopedService};
use super::body;
pub use super::body::GuardedBody;
use super::classify::{Judged, KeyOf, http_answer, is_grpc, service_of};
use super::upload::Upload;
pub use super::upload::UploadBody;
use super::watch::ExpectedStream;
use crate::call::nesting::{self, Scope};
use crate::call::permit::{HeldPermit, Permit};
use crate::client::Client;
use crate::deadline;
use crate::error::{CallError, Rejected};
use crate::fast_path::streams::StreamKey;
use crate::wire::CallReport;

/// Classifies the result of a call.
pub type ClassifyBy<T, E> = fn(&Result<T, E>) -> CallReport;

/// Wraps a service in a breaker. For an HTTP or gRPC client, use [`ClientLayer`].
pub struct BreakerLayer<R, T, E, O = AnyAnswer> {
    client: Client,
    key: KeyOf<R>,
    inspect: fn(&R) -> Inspected,
    classify: ClassifyBy<T, E>,
    over: PhantomData<fn() -> O>,
}

/// A request extension that marks a gRPC call as a stream, which the layer cannot detect by itself. If such a call is a
/// probe and gets no response within a second, its permit is returned, so that another call can probe. A pause in its
/// request body counts as waiting for the service, not as a slow upload.
#[derive(Clone, Copy, Debug)]
pub struct ExpectStream;

/// The protocol of a request, and which directions of its call are known to be streamed.
#[derive(Default)]
struct Inspected {
    protocol: Protocol,
    request: Option<Upload>,
    response: Option<StreamKey>,
}

#[derive(Clone, Copy, Default)]
enum Protocol {
    #[default]
    Unknown,
    Http,
    Grpc,
}

impl Protocol {
    /// Makes a rejection the protocol's failure to connect too.
    fn adapt(self, rejected: Rejected) -> Rejected {
        match self {
            Self::Unknown => rejected,
            Self::Http => {
                rejected.with_source(io::Error::new(io::ErrorKind::ConnectionRefused, "the request was not sent"))
            }
            Self::Grpc => {
                // tonic turns this into the status `Unavailable`, with its message.
                let source = tonic::ConnectError(rejected.to_string().into());
                rejected.with_source(source)
            }
        }
    }
}

/// Defines when a call that has a response ends, and is reported: see [`AnyAnswer`] and [`WholeAnswer`].
pub trait Over<T> {
    /// The response type that the caller gets.
    type Answer;

    /// Returns the response for the caller, and reports `call`, either now or when the response ends.
    fn hand_on(answer: T, call: EndingCall) -> Self::Answer;
}

/// A call that has received its response and is not yet reported, with its outcome so far.
#[derive(Debug)]
pub struct EndingCall {
    held: HeldPermit,
    report: CallReport,
}

/// Ends a call as soon as its response arrives.
#[derive(Debug)]
pub enum AnyAnswer {}

/// Ends a call when its response body has been read, fails or is dropped.
#[derive(Debug)]
pub enum WholeAnswer {}

impl<T> Over<T> for AnyAnswer {
    type Answer = T;

    #[inline]
    fn hand_on(answer: T, call: EndingCall) -> T {
        call.held.report(call.report);
        answer
    }
}

impl<B> Over<Response<B>> for WholeAnswer {
    type Answer = Response<GuardedBody<B>>;

    fn hand_on(answer: Response<B>, call: EndingCall) -> Self::Answer {
        body::guard(answer, call.report, call.held)
    }
}

/// A service behind a breaker. Its error is [`CallError`], which carries [`Rejected::retry_after`].
pub struct Guarded<S, R, T, E, O = AnyAnswer> {
    inner: S,
    layer: BreakerLayer<R, T, E, O>,
}

impl<R, T, E> BreakerLayer<R, T, E> {
    /// Creates a layer with a custom key and classifier.
    pub fn new(
        client: Client,
        key: impl for<'r> Fn(&'r R) -> Cow<'r, str> + Send + Sync + 'static,
        classify: ClassifyBy<T, E>,
    ) -> Self {
        Self { client, key: Arc::new(key), inspect: |_| Inspected::default(), classify, over: PhantomData }
    }
}

impl<B, A, E> BreakerLayer<Request<B>, Response<A>, E, WholeAnswer> {
    /// Creates an HTTP layer with a custom key, such as a route or a header. Responses are classified by their status
    /// and by whether the body completes.
    pub fn http<How>(
        client: Client,
        key: impl for<'r> Fn(&'r Request<B>) -> Cow<'r, str> + Send + Sync + 'static,
    ) -> Self
    where
        E: Judged<How>,
    {
        let classify: ClassifyBy<Response<A>, E> = |ended| match ended {
            Ok(answer) => http_answer(answer.status(), answer.headers()),
            Err(error) => error.judge(),
        };
        let inspect = |request: &Request<B>| {
            let (headers, extensions) = (request.headers(), request.extensions());
            let is_stream = body::accepts_stream(headers) || extensions.get::<ExpectStream>().is_some();
            let response = is_stream.then(|| body::stream_key(headers, request.uri().path()));
            let protocol = if is_grpc(headers) { Protocol::Grpc } else { Protocol::Http };
            Inspected { protocol, request: extensions.get().cloned(), response }
        };
        Self { client, key: Arc::new(key), inspect, classify, over: PhantomData }
    }

    /// Creates an HTTP layer with one breaker for all requests, as for a route of a server.
    pub fn named<How>(client: Client, service: impl Into<String>) -> Self
    where
        E: Judged<How>,
    {
        let service = service.into();
        Self::http(client, move |_| Cow::Owned(service.clone()))
    }

    /// Creates an HTTP layer with one breaker per host and port. gRPC clients that name no host, such as tonic's, get
    /// one per gRPC service. If several hosts offer that service, name the host with the client's `with_origin`.
    ///
    /// A server's requests name no host, and would all count for `localhost`. Use [`Self::named`] there.
    pub fn by_host<How>(client: Client) -> Self
    where
        E: Judged<How>,
    {
        Self::http(client, |request| Cow::Borrowed(service_of(request)))
    }
}

impl<R, T, E, O> BreakerLayer<R, T, E, O> {
    /// Sets how long a call may wait for its permit. See [`crate::Client::with_wait`].
    #[must_use]
    pub fn with_wait(self, wait: std::time::Duration) -> Self {
        Self { client: self.client.with_wait(wait), ..self }
    }

    /// Decides a call before the inner service is ready, so that a rejection does not wait behind calls that hang.
    ///
    /// The guarded service is then always ready, and passes on no backpressure. An allowed call waits for a clone of the
    /// inner service, and that time counts for its latency and timeout.
    #[must_use]
    pub fn reject_before_ready(self) -> RejectBeforeReady<Self> {
        RejectBeforeReady(self)
    }
}

impl<R, T, E, O> Clone for BreakerLayer<R, T, E, O> {
    fn clone(&self) -> Self {
        let Self { client, key, inspect, classify, over } = self;
        Self { client: client.clone(), key: Arc::clone(key), inspect: *inspect, classify: *classify, over: *over }
    }
}

impl<S: Clone, R, T, E, O> Clone for Guarded<S, R, T, E, O> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), layer: self.layer.clone() }
    }
}

impl<S, R, T, E, O> Layer<S> for BreakerLayer<R, T, E, O> {
    type Service = Guarded<S, R, T, E, O>;

    fn layer(&self, inner: S) -> Self::Service {
        Guarded { inner, layer: self.clone() }
    }
}

impl<S: Service<R, Response = T, Error = E> + Clone, R, T, E, O: Over<T>> Service<R> for Guarded<S, R, T, E, O> {
    type Response = O::Answer;
    type Error = CallError<E>;
    type Future = Guarding<S, R, T, E, O>;

    #[inline]
    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), CallError<E>>> {
        self.inner.poll_ready(context).map_err(CallError::Failed)
    }

    #[inline]
    fn call(&mut self, request: R) -> Self::Future {
        let BreakerLayer { client, key, inspect, classify, over } = &self.layer;
        let inspected = inspect(&request);
        let protocol = inspected.protocol;
        let state = match client.hold(&key(&request)) {
            Ok(Ok(held)) => calling(held, &mut self.inner, request, inspected),
            Ok(Err(rejected)) => State::Rejected { rejected: Some(rejected) },
            // The request must use the instance that was polled ready.
            Err(asking) => State::Asking { asking, waiting: Some((renew(&mut self.inner), request, inspected)) },
        };
        if let State::Rejected { .. } | State::Late = state {
            // A ready service may reserve capacity, which it releases only when called or dropped.
            drop(renew(&mut self.inner));
        }
        Guarding { state, protocol, classify: *classify, over: *over, request: PhantomData }
    }
}

/// Takes the ready service and leaves a clone behind.
fn renew<S: Clone>(inner: &mut S) -> S {
    let other = inner.clone();
    std::mem::replace(inner, other)
}

/// Starts a permitted call, unless its deadline has passed.
fn calling<S: Service<R>, R>(
    held: HeldPermit,
    inner: &mut S,
    request: R,
    inspected: Inspected,
) -> State<S, R, S::Future> {
    let limit = deadline::limit(held.call_timeout());
    if limit.is_some_and(|limit| limit.is_zero()) {
        return State::Late;
    }
    let held = match inspected.request {
        Some(upload) => upload.follow(held),
        None => held,
    };
    let (held, stream) = ExpectedStream::begin(held, inspected.response);
    let mut scope = Scope::new(held);
    let future = scope.enclose(|| inner.call(request));
    State::Calling { future, stream, scope: Some(scope), limit: limit.map(|limit| (limit, Box::pin(sleep(limit)))) }
}

pin_project! {
    /// The future of a guarded call.
    pub struct Guarding<S: Service<R>, R, T, E, O = AnyAnswer> {
        #[pin]
        state: State<S, R, S::Future>,
        protocol: Protocol,
        classify: ClassifyBy<T, E>,
        over: PhantomData<fn() -> O>,
        request: PhantomData<fn(R)>,
    }
}

pin_project! {
    #[project = Now]
    enum State<S, R, F> {
        Asking { asking: BoxFuture<'static, Result<Permit<'static>, Rejected>>, waiting: Option<(S, R, Inspected)> },
        Calling {
            #[pin]
            future: F,
            scope: Option<Scope>,
            limit: Option<(std::time::Duration, Pin<Box<Sleep>>)>,
            stream: Option<Box<ExpectedStream>>,
        },
        Rejected { rejected: Option<Rejected> },
        Late,
    }
}

impl<S: Service<R, Response = T, Error = E>, R, T, E, O: Over<T>> Future for Guarding<S, R, T, E, O> {
    type Output = Result<O::Answer, CallError<E>>;

    #[inline]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut this = self.project();
        loop {
            let next = match this.state.as_mut().project() {
                Now::Calling { future, scope, limit, stream } => {
                    let running = scope.as_mut().expect("a future is not polled after it has ended");
                    if nesting::is_inside() {
                        running.join_enclosing();
                    }
                    let ended = match running.enclose(|| future.poll(context)) {
                        Poll::Ready(ended) => ended,
                        Poll::Pending => {
                            let Some((limit, over)) = limit else { return Poll::Pending };
                            ready!(over.as_mut().poll(context));
                            if let Some(held) = scope.take().map(Scope::into_permit) {
                                let report = deadline::cut_off(*limit, held.call_timeout(), held.slow_after());
                                held.report(report);
                            }
                            return Poll::Ready(Err(CallError::Timeout(*limit)));
                        }
                    };
                    let held = scope.take().expect("invariant: it was just polled").into_permit();
                    let report = (this.classify)(&ended);
                    if let Some(stream) = stream.take() {
                        stream.end(report.outcome);
                    }
                    return Poll::Ready(match ended {
                        Ok(answer) => Ok(O::hand_on(answer, EndingCall { held, report })),
                        Err(error) => {
                            held.report(report);
                            Err(CallError::Failed(error))
                        }
                    });
                }
                Now::Rejected { rejected } => {
                    let rejected = rejected.take().expect("a future is not polled after it has ended");
                    return Poll::Ready(Err(CallError::Rejected(this.protocol.adapt(rejected))));
                }
                Now::Late => return Poll::Ready(Err(CallError::Timeout(std::time::Duration::ZERO))),
                Now::Asking { asking, waiting } => match ready!(asking.as_mut().poll(context)) {
                    Err(rejected) => State::Rejected { rejected: Some(rejected) },
                    Ok(permit) => {
                        let (mut inner, request, inspected) = waiting.take().expect("invariant: asked once");
                        calling(HeldPermit::from(permit), &mut inner, request, inspected)
                    }
                },
            };
            this.state.set(next);
        }
    }
}
