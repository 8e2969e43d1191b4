//! The layer that gives each request of a server its own scope.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::{Request, Response};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tower_layer::Layer;
use tower_service::Service;

use crate::request::{OpenScope, RequestScope};

/// Runs each request of an HTTP or gRPC server in a [scope](crate::request), until its response has ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestScopeLayer;

impl<S> Layer<S> for RequestScopeLayer {
    type Service = ScopedService<S>;

    fn layer(&self, inner: S) -> ScopedService<S> {
        ScopedService(inner)
    }
}

/// A service behind a [`RequestScopeLayer`].
#[derive(Clone, Debug)]
pub struct ScopedService<S>(S);

impl<S: Service<Request<B>, Response = Response<A>>, B, A> Service<Request<B>> for ScopedService<S> {
    type Response = Response<ScopedBody<A>>;
    type Error = S::Error;
    type Future = ScopedFuture<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        // The thread's scope may enclose the whole server, so only that of an outer layer is joined.
        let open = OpenScope::joining(request.extensions().get::<RequestScope>().cloned());
        request.extensions_mut().insert(open.scope.clone());
        ScopedFuture { future: open.enclose(|| self.0.call(request)), scope: Some(open) }
    }
}

pin_project! {
    /// The future of a [`ScopedService`].
    pub struct ScopedFuture<F> {
        #[pin]
        future: F,
        scope: Option<OpenScope>,
    }
}

impl<F: Future<Output = Result<Response<B>, E>>, B, E> Future for ScopedFuture<F> {
    type Output = Result<Response<ScopedBody<B>>, E>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let result = ready!(enclose(this.scope.as_ref(), || this.future.poll(context)));
        let scope = this.scope.take();
        Poll::Ready(result.map(|response| response.map(|body| ScopedBody { body, scope })))
    }
}

pin_project! {
    /// A response body that is produced in its request's scope.
    #[derive(Debug, Default)]
    pub struct ScopedBody<B> {
        #[pin]
        body: B,
        scope: Option<OpenScope>,
    }
}

impl<B: Body> Body for ScopedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        let frame = ready!(enclose(this.scope.as_ref(), || this.body.poll_frame(context)));
        if !matches!(frame, Some(Ok(_))) {
            *this.scope = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn enclose<T>(scope: Option<&OpenScope>, run: impl FnOnce() -> T) -> T {
    match scope {
        Some(scope) => scope.enclose(run),
        None => run(),
    }
}
