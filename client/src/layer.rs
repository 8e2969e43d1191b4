//! The breaker as a layer of `tower`, for whatever makes calls that way: hyper, axum, tonic, reqwest.
//!
//! A key function names the service a request is for. A call that the page lets go costs the finding of that name and little
//! more; only where the agent has to be asked does the request wait.
//!
//! A layer for HTTP hands on answers whose calls end with their bodies ([`WholeAnswer`]), so those have a type of their own.
//! Any other hands on what it gets.

use std::borrow::Cow;
use std::future::Future;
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

use crate::body;
pub use crate::body::GuardedBody;
use crate::classify::{Judged, KeyOf, http_answer, service_of};
use crate::client::Client;
use crate::deadline;
use crate::error::{CallError, Rejected};
use crate::permit::{HeldPermit, Permit};
use crate::wire::CallReport;

/// Says how a call went.
pub type ClassifyBy<T, E> = fn(&Result<T, E>) -> CallReport;

/// Puts a breaker before a service.
pub struct BreakerLayer<R, T, E, O = AnyAnswer> {
    client: Client,
    key: KeyOf<R>,
    classify: ClassifyBy<T, E>,
    over: PhantomData<fn() -> O>,
}

/// When a call is over that was answered.
pub trait Over<T> {
    /// The answer as it is handed on.
    type Answer;

    /// Hands on an answer that says this of its call.
    fn hand_on(answer: T, call: EndingCall) -> Self::Answer;
}

/// A call that was answered, and what the answer says of it.
#[derive(Debug)]
pub struct EndingCall {
    held: HeldPermit,
    said: CallReport,
}

/// A call is over when it is answered.
#[derive(Debug)]
pub enum AnyAnswer {}

/// A call is over when the body of its answer is: read, broken off, or not wanted any more.
#[derive(Debug)]
pub enum WholeAnswer {}

impl<T> Over<T> for AnyAnswer {
    type Answer = T;

    #[inline]
    fn hand_on(answer: T, call: EndingCall) -> T {
        call.held.report(call.said);
        answer
    }
}

impl<B> Over<Response<B>> for WholeAnswer {
    type Answer = Response<GuardedBody<B>>;

    fn hand_on(answer: Response<B>, call: EndingCall) -> Self::Answer {
        body::guard(answer, call.said, call.held)
    }
}

/// A service with a breaker before it. Its error is [`CallError`], which carries [`Rejected::retry_after`].
pub struct Guarded<S, R, T, E, O = AnyAnswer> {
    inner: S,
    layer: BreakerLayer<R, T, E, O>,
}

impl<R, T, E> BreakerLayer<R, T, E> {
    /// A layer with its own key and its own judgement of answers.
    pub fn new(
        client: Client,
        key: impl for<'r> Fn(&'r R) -> Cow<'r, str> + Send + Sync + 'static,
        classify: ClassifyBy<T, E>,
    ) -> Self {
        Self { client, key: Arc::new(key), classify, over: PhantomData }
    }
}

impl<B, A, E> BreakerLayer<Request<B>, Response<A>, E, WholeAnswer> {
    /// A layer for HTTP with its own key, such as a route or a header; answers are judged by their status, and by whether they
    /// come to their end.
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
        Self { client, key: Arc::new(key), classify, over: PhantomData }
    }

    /// A layer for HTTP with a breaker for each host, and port where the address has one. gRPC clients that name no host, as
    /// those of tonic, have one for each gRPC service. Where several hosts offer the same, `with_origin` of such a client names its
    /// host.
    pub fn by_host<How>(client: Client) -> Self
    where
        E: Judged<How>,
    {
        Self::http(client, |request| Cow::Borrowed(service_of(request)))
    }
}

impl<R, T, E, O> Clone for BreakerLayer<R, T, E, O> {
    fn clone(&self) -> Self {
        let Self { client, key, classify, over } = self;
        Self { client: client.clone(), key: Arc::clone(key), classify: *classify, over: *over }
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
        let BreakerLayer { client, key, classify, over } = &self.layer;
        let state = match client.hold(&key(&request)) {
            Ok(Ok(held)) => calling(held, &mut self.inner, request),
            Ok(Err(rejected)) => State::Refused { rejected: Some(rejected) },
            // The one that is ready goes along with the request.
            Err(asking) => State::Asking { asking, waiting: Some((renew(&mut self.inner), request)) },
        };
        if let State::Refused { .. } | State::Late = state {
            // It may hold capacity that others wait for, and gives it back only when it is called or dropped.
            drop(renew(&mut self.inner));
        }
        Guarding { state, classify: *classify, over: *over, request: PhantomData }
    }
}

/// Takes the service that is ready, and puts another in its place.
fn renew<S: Clone>(inner: &mut S) -> S {
    let other = inner.clone();
    std::mem::replace(inner, other)
}

/// Makes a call that may go ahead, unless nobody waits for it any more.
fn calling<S: Service<R>, R>(held: HeldPermit, inner: &mut S, request: R) -> State<S, R, S::Future> {
    let limit = deadline::limit(held.call_timeout());
    if limit.is_some_and(|limit| limit.is_zero()) {
        return State::Late;
    }
    let future = inner.call(request);
    State::Calling { future, held: Some(held), limit: limit.map(|limit| (limit, Box::pin(sleep(limit)))) }
}

pin_project! {
    /// A call behind its breaker.
    pub struct Guarding<S: Service<R>, R, T, E, O = AnyAnswer> {
        #[pin]
        state: State<S, R, S::Future>,
        classify: ClassifyBy<T, E>,
        over: PhantomData<fn() -> O>,
        request: PhantomData<fn(R)>,
    }
}

pin_project! {
    #[project = Now]
    enum State<S, R, F> {
        Asking { asking: BoxFuture<'static, Result<Permit<'static>, Rejected>>, waiting: Option<(S, R)> },
        Calling { #[pin] future: F, held: Option<HeldPermit>, limit: Option<(std::time::Duration, Pin<Box<Sleep>>)> },
        Refused { rejected: Option<Rejected> },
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
                Now::Calling { future, held, limit } => {
                    let ended = match future.poll(context) {
                        Poll::Ready(ended) => ended,
                        Poll::Pending => {
                            let Some((limit, over)) = limit else { return Poll::Pending };
                            ready!(over.as_mut().poll(context));
                            if let Some(held) = held.take() {
                                let said = deadline::cut_off(*limit, held.call_timeout(), held.slow_after());
                                held.report(said);
                            }
                            return Poll::Ready(Err(CallError::Timeout(*limit)));
                        }
                    };
                    let held = held.take().expect("a future is not polled after it has ended");
                    let said = (this.classify)(&ended);
                    return Poll::Ready(match ended {
                        Ok(answer) => Ok(O::hand_on(answer, EndingCall { held, said })),
                        Err(error) => {
                            held.report(said);
                            Err(CallError::Failed(error))
                        }
                    });
                }
                Now::Refused { rejected } => {
                    let rejected = rejected.take().expect("a future is not polled after it has ended");
                    return Poll::Ready(Err(CallError::Rejected(rejected)));
                }
                Now::Late => return Poll::Ready(Err(CallError::Timeout(std::time::Duration::ZERO))),
                Now::Asking { asking, waiting } => match ready!(asking.as_mut().poll(context)) {
                    Err(rejected) => State::Refused { rejected: Some(rejected) },
                    Ok(permit) => {
                        let (mut inner, request) = waiting.take().expect("invariant: asked once");
                        calling(HeldPermit::from(permit), &mut inner, request)
                    }
                },
            };
            this.state.set(next);
        }
    }
}
