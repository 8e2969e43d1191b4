//! Response bodies that report their call when they end.
//!
//! A server that dies mid-response has already sent a good status, and gRPC sends its status in the trailers. So a call
//! that starts well ends when its body is read or breaks off. Dropping the body early is a success, unless the reader
//! was waiting for more: then the call was abandoned. That does not apply where silence is normal, as in an event
//! stream.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tokio::time::Instant;

use crate::classify::{grpc_answer, grpc_status, is_grpc};
use crate::permit::HeldPermit;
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyKind {
    /// An ordinary body, expected to end soon.
    Plain,
    /// One or more messages, followed by the status.
    Grpc,
    /// An open-ended stream of server-sent events.
    Events,
}

/// Wraps a response so that its call is reported when the body ends. `said` is the outcome according to the headers.
pub(crate) fn guard<B>(answer: Response<B>, said: CallReport, held: HeldPermit) -> Response<GuardedBody<B>> {
    let headers = answer.headers();
    // A failure is final, and so is a gRPC status in the headers.
    let is_over = said.outcome != Outcome::Success || grpc_status(headers).is_some();
    let content = BodyKind::of(headers);
    let call = if is_over {
        held.report(said);
        None
    } else {
        Some(StreamingCall { held: Some(held), content, has_begun: false, waiting: None })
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
        let said = match &frame {
            Poll::Pending => {
                call.waiting.get_or_insert_with(Instant::now);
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
        if let Some(said) = said {
            call.end(said);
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

impl BodyKind {
    fn of(headers: &HeaderMap) -> Self {
        let is_events = |kind: &http::HeaderValue| kind.as_bytes().starts_with(b"text/event-stream");
        match headers.get(CONTENT_TYPE) {
            _ if is_grpc(headers) => Self::Grpc,
            Some(kind) if is_events(kind) => Self::Events,
            Some(_) | None => Self::Plain,
        }
    }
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

    fn end(&mut self, said: CallReport) {
        if let Some(held) = self.held.take() {
            held.report(said);
        }
    }

    /// Returns how long the reader has been waiting, if data was expected.
    fn hung_for(&self) -> Option<Duration> {
        let is_expected = match self.content {
            BodyKind::Plain => true,
            BodyKind::Grpc => !self.has_begun,
            BodyKind::Events => false,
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

/// The failure kind of a truncated response.
const BROKEN_OFF: &str = "connection_closed";

/// The gRPC status assumed when the server sent none.
const UNKNOWN: u16 = 2;
