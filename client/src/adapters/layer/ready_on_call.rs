//! Moves the wait for a service's readiness behind the breaker's decision.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project_lite::pin_project;
use tower_layer::Layer;
use tower_service::Service;

/// A layer that rejects without waiting for its inner service. See [`super::BreakerLayer::reject_before_ready`].
#[derive(Clone)]
pub struct RejectBeforeReady<L>(pub(super) L);

/// A service that is always ready. Each call waits for a clone of the inner service.
#[derive(Clone)]
pub struct ReadyOnCall<S>(S);

impl<S, L: Layer<ReadyOnCall<S>>> Layer<S> for RejectBeforeReady<L> {
    type Service = L::Service;

    fn layer(&self, inner: S) -> L::Service {
        self.0.layer(ReadyOnCall(inner))
    }
}

impl<S: Service<R> + Clone, R> Service<R> for ReadyOnCall<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = CallWhenReady<S, R>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> Self::Future {
        CallWhenReady { service: self.0.clone(), request: Some(request), call: None }
    }
}

pin_project! {
    /// The future of [`ReadyOnCall`].
    pub struct CallWhenReady<S: Service<R>, R> {
        service: S,
        request: Option<R>,
        #[pin]
        call: Option<S::Future>,
    }
}

impl<S: Service<R>, R> Future for CallWhenReady<S, R> {
    type Output = Result<S::Response, S::Error>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut this = self.project();
        if this.request.is_some() {
            ready!(this.service.poll_ready(context))?;
            this.call.set(this.request.take().map(|request| this.service.call(request)));
        }
        this.call.as_pin_mut().expect("invariant: the request has become a call").poll(context)
    }
}
