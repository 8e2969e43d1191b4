//! Response bodies that report their call when they end.
//!
//! A server that dies mid-response has already sent a good status, and gRPC sends its status in the trailers. So a call
//! that starts well ends when its body is read or breaks off. Dropping the body early is a success, unless the reader
//! was waiting for more: then the call was abandoned.
//!
//! A stream may never end, so it is a success once it is established: an upgrade or an event stream with its headers,
//! and a gRPC call that is still open a second after its first message.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep};

use super::classify::{grpc_answer, grpc_status, is_grpc};
use crate::call::permit::HeldPermit;
use crate::wire::{CallReport, Outcome};

pin_project! {
    /// Wraps a response body and reports the call when the body ends.
    #[derive(Debug)]
    pub struct GuardedBody<B> {
        #[pin]
        body: B,
        // `None` if the call ended with the headers.
        call: Option<StreamingCall>,
    }
}

/// A call that has succeeded so far.
#[derive(Debug)]
struct StreamingCall {
    /// `None` once the call has ended.
    held: Option<HeldPermit>,
    content: BodyKind,
    /// Whether any of the body has arrived.
    has_begun: bool,
    /// Since when the reader has been waiting for more.
    waiting: Option<Instant>,
    /// Expires when a gRPC call counts as an established stream.
    established: Option<Pin<Box<Sleep>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyKind {
    /// An ordinary body, expected to end soon.
    Plain,
    /// One or more messages, followed by the status.
    Grpc,
}

/// Wraps a response so that its call is reported when the body ends. `said` is the outcome according to the headers.
pub(crate) fn guard<B>(answer: Response<B>, report: CallReport, held: HeldPermit) -> Response<GuardedBody<B>> {
    let headers = answer.headers();
    // A failure is final, and so is a gRPC status in the headers.
    let is_over = report.outcome != Outcome::Success || grpc_status(headers).is_some() || is_stream(&answer);
    let content = if is_grpc(headers) { BodyKind::Grpc } else { BodyKind::Plain };
    let call = if is_over {
        held.report(report);
        None
    } else {
        Some(StreamingCall { held: Some(held), content, has_begun: false, waiting: None, established: None })
    };
    answer.map(|body| GuardedBody { body, call })
}

#[cfg(feature = "tower")]
impl<B> GuardedBody<B> {
    /// Returns the inner body. The call ends as if the body had been dropped.
    pub fn into_inner(self) -> B {
        self.body
    }
}

impl<B> std::ops::Deref for GuardedBody<B> {
    type Target = B;

    fn deref(&self) -> &B {
        &self.body
    }
}

/// The default body belongs to no call.
impl<B: Default> Default for GuardedBody<B> {
    fn default() -> Self {
        Self { body: B::default(), call: None }
    }
}

/// Clones the body only; the original still reports the call.
impl<B: Clone> Clone for GuardedBody<B> {
    fn clone(&self) -> Self {
        Self { body: self.body.clone(), call: None }
    }
}

impl<B: Body> Body for GuardedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let mut this = self.project();
        let frame = this.body.as_mut().poll_frame(context);
        let Some(call) = this.call.as_mut() else { return frame };
        let report = match &frame {
            Poll::Pending => {
                call.waiting.get_or_insert_with(Instant::now);
                call.poll_established(context);
                return frame;
            }
            Poll::Ready(None) => Some(call.at_end(None)),
            Poll::Ready(Some(Err(_))) => Some(CallReport::failure(BROKEN_OFF)),
            Poll::Ready(Some(Ok(frame))) if frame.is_trailers() => Some(call.at_end(frame.trailers_ref())),
            // A reader that sees the end of the stream may not poll again.
            Poll::Ready(Some(Ok(_))) if call.content != BodyKind::Grpc && this.body.is_end_stream() => {
                Some(call.at_end(None))
            }
            Poll::Ready(Some(Ok(_))) => None,
        };
        (call.has_begun, call.waiting) = (true, None);
        if let Some(report) = report {
            call.end(report);
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Whether a response is an upgrade, or has a media type that is used for open-ended streams.
fn is_stream<B>(answer: &Response<B>) -> bool {
    let media_type = answer.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    answer.status() == StatusCode::SWITCHING_PROTOCOLS
        || media_type.is_some_and(|name| STREAM_TYPES.iter().any(|stream| name.trim().eq_ignore_ascii_case(stream)))
}

impl StreamingCall {
    /// Returns the outcome of a body that was read to its end.
    fn at_end(&self, trailers: Option<&HeaderMap>) -> CallReport {
        match trailers.and_then(grpc_status) {
            Some(code) => grpc_answer(code),
            None if self.content == BodyKind::Grpc => grpc_answer(UNKNOWN),
            None => CallReport::success(),
        }
    }

    fn end(&mut self, report: CallReport) {
        if let Some(held) = self.held.take() {
            held.report(report);
        }
    }

    /// Reports a gRPC call as a success if it stays open after its first message.
    fn poll_established(&mut self, context: &mut Context<'_>) {
        if self.held.is_some() && self.content == BodyKind::Grpc && self.has_begun && Handle::try_current().is_ok() {
            let timer = self.established.get_or_insert_with(|| Box::pin(sleep(ESTABLISHED_AFTER)));
            if timer.as_mut().poll(context).is_ready() {
                self.end(CallReport::success());
            }
        }
    }

    /// Returns how long the reader has been waiting, if data was expected.
    fn hung_for(&self) -> Option<Duration> {
        let is_expected = match self.content {
            BodyKind::Plain => true,
            BodyKind::Grpc => !self.has_begun,
        };
        self.waiting.filter(|_| is_expected).map(|since| since.elapsed())
    }
}

impl Drop for StreamingCall {
    fn drop(&mut self) {
        let hung_for = self.hung_for();
        if let Some(held) = self.held.take() {
            held.stop(hung_for);
        }
    }
}

const STREAM_TYPES: [&str; 3] = ["text/event-stream", "application/x-ndjson", "multipart/x-mixed-replace"];

/// The status of a unary gRPC call follows its message at once.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(1);

/// The failure kind of a truncated response.
const BROKEN_OFF: &str = "connection_closed";

/// The gRPC status assumed when the server sent none.
const UNKNOWN: u16 = 2;
