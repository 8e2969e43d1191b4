//! The breaker as a reqwest middleware. A call ends with its response body.
//!
//! ```no_run
//! use breaker_client::Client;
//! use breaker_client::middleware::BreakerMiddleware;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let http = reqwest_middleware::ClientBuilder::new(reqwest::Client::new())
//!     .with(BreakerMiddleware::by_host(Client::connect_default()))
//!     .build();
//! let receipt = http.get("http://payments:8080/charge").send().await?.text().await?;
//! # let _ = receipt; Ok(())
//! # }
//! ```

#[cfg(feature = "balance")]
mod balanced;

use std::borrow::Cow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::Extensions;
use http_body::Body as _;
use reqwest::{Body, Request, Response, ResponseBuilderExt};
use reqwest_middleware::{Error, Middleware, Next, Result};
use tokio::time::Instant;

#[cfg(feature = "balance")]
pub use self::balanced::BalancedClientBuilder;
use super::body::{self, GuardedBody, NextFrame};
use super::classify::{KeyOf, host_of, http_answer};
use super::fault;
use super::pooled_connection::{self, BusyConnection};
use super::upload::Upload;
use super::watch::ExpectedStream;
use crate::call::permit::HeldPermit;
use crate::call::service::run_within;
use crate::client::Client;
use crate::deadline;
use crate::error::CallError;
use crate::wire::{CallReport, Outcome};

/// Guards every request, keyed by its host or by a custom key. A rejected request returns [`Error::Middleware`]; use
/// `downcast_ref` to get the [`crate::GuardError`].
///
/// reqwest's own errors cannot be created from outside, so `is_connect()` does not apply to a rejection, and
/// reqwest-retry does not retry it. reqwest follows redirects below the middleware, so they count for the first host.
///
/// If the connection is reset or closed before the response, that does not count as a failure if the connection had
/// been idle for a second since an earlier response. The caller still gets the error. The tower layers, in contrast,
/// count such a loss as a failure.
#[derive(Clone)]
pub struct BreakerMiddleware {
    client: Client,
    key: KeyOf<Request>,
}

impl BreakerMiddleware {
    /// Creates a middleware with one breaker per host and port.
    #[must_use]
    pub fn by_host(client: Client) -> Self {
        Self::new(client, |request| Cow::Borrowed(host_of(request.url().authority())))
    }

    /// Sets how long a call may wait for its permit. See [`crate::Client::with_wait`].
    #[must_use]
    pub fn with_wait(self, wait: Duration) -> Self {
        Self { client: self.client.with_wait(wait), ..self }
    }

    /// Creates a middleware with a custom key, such as a route.
    pub fn new(client: Client, key: impl for<'r> Fn(&'r Request) -> Cow<'r, str> + Send + Sync + 'static) -> Self {
        Self { client, key: Arc::new(key) }
    }

    async fn admit(&self, request: &Request) -> Result<HeldPermit> {
        if deadline::is_over() {
            return Err(ours(CallError::Timeout(Duration::ZERO)));
        }
        let decided = self.client.hold(&(self.key)(request));
        let held = match decided {
            Ok(decided) => decided,
            Err(asking) => asking.await.map(HeldPermit::from),
        };
        held.map_err(|rejected| ours(CallError::Rejected(rejected)))
    }
}

#[async_trait::async_trait]
impl Middleware for BreakerMiddleware {
    async fn handle(&self, request: Request, extensions: &mut Extensions, next: Next<'_>) -> Result<Response> {
        let held = self.admit(&request).await?;
        send_guarded(held, request, |request| next.run(request, extensions)).await
    }
}

/// Sends a request within its time limits, and reports the call when its response has ended.
async fn send_guarded<F: Future<Output = Result<Response>>>(
    held: HeldPermit,
    mut request: Request,
    send: impl FnOnce(Request) -> F,
) -> Result<Response> {
    let held = follow_upload(&mut request, held);
    let headers = request.headers();
    let stream = body::accepts_stream(headers).then(|| body::stream_key(headers, request.url().path()));
    let (held, stream) = ExpectedStream::begin(held, stream);
    let (own, began) = (held.call_timeout(), Instant::now());
    let ran = run_within(held, None, own, async { send(request).await }).await;
    let (held, ended) = ran.map_err(|limit| ours(CallError::Timeout(limit)))?;
    let report = classify(&ended, began);
    if let Some(stream) = stream {
        stream.end(report.outcome);
    }
    match ended {
        Ok(answer) => Ok(guard(answer, report, held)),
        Err(error) => {
            held.report(report);
            Err(error)
        }
    }
}

fn ours(error: CallError<Never>) -> Error {
    Error::middleware(error)
}

/// Wraps a streamed request body. One in memory stays as it is, because redirects and retries must clone it.
fn follow_upload(request: &mut Request, held: HeldPermit) -> HeldPermit {
    let Some(source) = request.body_mut().take_if(|body| body.as_bytes().is_none()) else { return held };
    let upload = Upload::default();
    *request.body_mut() = Some(Body::wrap(upload.body(source)));
    upload.follow(held)
}

/// Wraps the response to see the end of its body, which frees the connection and ends a successful call.
fn guard(answer: Response, report: CallReport, held: HeldPermit) -> Response {
    // The round trip through `http::Response` loses the URL unless it is stored as an extension.
    let address = http::Response::builder().url(answer.url().clone()).body(()).map(|empty| empty.into_parts().0);
    let mut answer = body::guard(http::Response::<Body>::from(answer), report, held);
    if let Ok(address) = address {
        answer.extensions_mut().extend(address.extensions);
    }
    let connection = BusyConnection::of(&answer).filter(|_| !answer.body().is_end_stream());
    answer.map(|body| Body::wrap(ResponseBody { body, connection })).into()
}

/// Counts reqwest's own timeout as a timeout, not as a truncated body.
struct ResponseBody {
    body: GuardedBody<Body>,
    /// `None` once the body has ended.
    connection: Option<BusyConnection>,
}

impl http_body::Body for ResponseBody {
    type Data = <Body as http_body::Body>::Data;
    type Error = reqwest::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<NextFrame<Body>> {
        let frame = ready!(Pin::new(&mut self.body).poll_classified(context, reqwest::Error::is_timeout));
        if !matches!(frame, Some(Ok(_))) || self.is_end_stream() {
            self.connection = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}

/// The inner error type of this middleware's [`CallError`], which is only ever a rejection or a timeout.
pub type Never = std::convert::Infallible;

fn classify(ended: &Result<Response>, began: Instant) -> CallReport {
    match ended {
        Ok(answer) => http_answer(answer.status(), answer.headers()),
        Err(Error::Reqwest(error)) => of_error(error, if error.is_connect() { "connect" } else { "request" }, began),
        // A retry middleware wraps the request's last error.
        Err(Error::Middleware(error)) if fault::is_of_a_request(error.as_ref()) => {
            of_error(error.as_ref(), "connect", began)
        }
        // Any other error of a middleware says nothing about the service.
        Err(Error::Middleware(_)) => CallReport::of(Outcome::Ignored),
    }
}

fn of_error(error: &(dyn std::error::Error + 'static), kind: &str, began: Instant) -> CallReport {
    let report = CallReport::of_error(error, kind);
    let was_idle = report.outcome == Outcome::Failure && pooled_connection::record_error(error, began);
    if was_idle { CallReport::uncounted() } else { report }
}
