//! Answers whose calls end with their bodies.
//!
//! A server that dies in the middle of its answer has sent a good status before, and gRPC says only behind the body how a call
//! went. So a call that began well is over when its body has been read or has broken off. A reader who stops early had what he
//! wanted, unless he was waiting for more: then he has given up. Only where silence is nothing unusual, as with a stream of
//! events, it says nothing.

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
    /// The body of a guarded answer: the same, but the call is over when it is.
    #[derive(Debug)]
    pub struct GuardedBody<B> {
        #[pin]
        body: B,
        // Nothing if the call was over with the headers.
        call: Option<StreamingCall>,
    }
}

/// A call that goes well so far.
#[derive(Debug)]
struct StreamingCall {
    /// Nothing once it has ended.
    held: Option<HeldPermit>,
    content: BodyKind,
    /// Whether something of the body has come.
    has_begun: bool,
    /// Since when the reader has been waiting for more.
    waiting: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyKind {
    /// Its end is not far.
    Plain,
    /// One message or a stream of them, and then how the call went.
    Grpc,
    /// Something now and then, for as long as somebody listens.
    Events,
}

/// Hands on an answer of which the headers say this, and reports its call at the end.
pub(crate) fn guard<B>(answer: Response<B>, said: CallReport, held: HeldPermit) -> Response<GuardedBody<B>> {
    let headers = answer.headers();
    // What is bad already gets no better, and a gRPC status in the headers is the last word.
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

impl<B> GuardedBody<B> {
    /// The body itself. The call is over, as if nobody read on.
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

/// Of no call.
impl<B: Default> Default for GuardedBody<B> {
    fn default() -> Self {
        Self { body: B::default(), call: None }
    }
}

/// The same bytes; the call is that of the original.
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
            // Who knows that nothing more comes need not ask for it.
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
    /// What a body says that was read to its end.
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

    /// For how long the reader has waited in vain, where something should have come.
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

/// The kind of failure of an answer that stops in the middle.
const BROKEN_OFF: &str = "connection_closed";

/// gRPC's status of a call whose server did not say how it went.
const UNKNOWN: u16 = 2;
