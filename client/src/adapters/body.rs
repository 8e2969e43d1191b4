//! Response bodies that report their call when they end.
//!
//! A server that dies mid-response has already sent a good status, and gRPC sends its status in the trailers. So a call
//! that starts well ends when its body is read or breaks off. Dropping the body early is a success, unless the reader
//! was waiting on a stalled body: then the call was abandoned. The latency is the time to the headers plus the time that
//! reads have waited, so it leaves out what the caller does in between.
//!
//! A stream may never end, so it is a success once it is established: an upgrade or an event stream with its headers,
//! and a gRPC call that is still open a second after its first message. During recovery, so is any body that is
//! still open a second after its headers (see `watch`). `open_stream` has the exceptions for streams that break or stall.

use std::hash::BuildHasher;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use foldhash::fast::FixedState;
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep};

use super::classify::{grpc_answer, grpc_status, is_grpc};
use super::open_stream::OpenStream;
use super::watch::{Watch, note_hang, watch};
use crate::call::permit::HeldPermit;
use crate::fast_path::stalls::Ending;
use crate::fast_path::streams::StreamKey;
use crate::wire::{CallReport, Outcome, micros};

pin_project! {
    /// Wraps a response body and reports the call when the body ends.
    #[derive(Debug)]
    pub struct GuardedBody<B> {
        #[pin]
        body: B,
        // `None` if the call ended with the headers.
        call: Option<StreamingCall>,
        stream: Option<OpenStream>,
    }
}

pub(crate) type NextFrame<B> = Option<Result<Frame<<B as Body>::Data>, <B as Body>::Error>>;

/// A call that has succeeded so far.
#[derive(Debug)]
struct StreamingCall {
    /// `None` once the call has ended.
    held: Option<HeldPermit>,
    content: BodyKind,
    /// Whether any of the body has arrived.
    has_begun: bool,
    /// Whether it is left out of the calls in flight: until a read waits, or for good if it may be a gRPC stream.
    is_resting: bool,
    /// Since when the reader has been waiting for more.
    waiting: Option<Instant>,
    /// The time that earlier reads have waited.
    waited: Duration,
    /// The part of that time since the body began.
    flowed: Duration,
    /// Expires when a gRPC call counts as an established stream.
    established: Option<Pin<Box<Sleep>>>,
    /// The time to the headers, if the call is timed.
    headers_us: Option<u64>,
    _watch: Option<Watch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyKind {
    /// An ordinary body, expected to end soon.
    Plain,
    /// One or more messages, followed by the status.
    Grpc,
}

/// Wraps a response so that its call is reported when the body ends. `report` is the outcome according to the headers.
pub(crate) fn guard<B>(answer: Response<B>, report: CallReport, mut held: HeldPermit) -> Response<GuardedBody<B>> {
    let headers = answer.headers();
    // A failure is final, and so is a gRPC status in the headers.
    let is_over = report.outcome != Outcome::Success || grpc_status(headers).is_some();
    let content = if is_grpc(headers) { BodyKind::Grpc } else { BodyKind::Plain };
    let is_empty = matches!(answer.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
        || headers.get(CONTENT_LENGTH).is_some_and(|length| length == "0");
    let mut stream = None;
    let call = if is_over || is_empty && content == BodyKind::Plain {
        held.report(report);
        None
    } else if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
        held.established(report);
        None
    } else if is_stream_type(headers.get(CONTENT_TYPE)) {
        stream = Some(OpenStream::begin(held, report));
        None
    } else {
        if content == BodyKind::Plain {
            held.responded();
        }
        let headers_us = held.so_far(Outcome::Success).duration_us;
        let (mut held, timer) = watch(held, Outcome::Success);
        held.set_resting(true);
        Some(StreamingCall {
            held: Some(held),
            content,
            has_begun: false,
            is_resting: true,
            waiting: None,
            waited: Duration::ZERO,
            flowed: Duration::ZERO,
            established: None,
            headers_us,
            _watch: timer,
        })
    };
    answer.map(|body| GuardedBody { body, call, stream })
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
        Self { body: B::default(), call: None, stream: None }
    }
}

/// Clones the body only; the original still reports the call.
impl<B: Clone> Clone for GuardedBody<B> {
    fn clone(&self) -> Self {
        Self { body: self.body.clone(), call: None, stream: None }
    }
}

impl<B: Body> GuardedBody<B> {
    /// Polls the body, for a caller that can tell which of its errors are timeouts.
    pub(crate) fn poll_classified(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        is_timeout: fn(&B::Error) -> bool,
    ) -> Poll<NextFrame<B>> {
        let mut this = self.project();
        let frame = this.body.as_mut().poll_frame(context);
        if let Some(stream) = this.stream {
            match &frame {
                Poll::Pending => stream.wait(context.waker()),
                Poll::Ready(Some(Ok(_))) => stream.receive(),
                Poll::Ready(Some(Err(error))) if is_timeout(error) => stream.end(Ending::TimedOut),
                Poll::Ready(Some(Err(_))) => stream.end(Ending::Broken),
                Poll::Ready(None) => stream.end(Ending::Complete),
            }
        }
        let Some(call) = this.call.as_mut() else { return frame };
        let report = match &frame {
            Poll::Pending => {
                if call.content == BodyKind::Plain {
                    call.end_rest();
                }
                call.waiting.get_or_insert_with(Instant::now);
                call.poll_established(context);
                return frame;
            }
            Poll::Ready(None) => Some(call.at_end(None)),
            // The timer ran out while the caller was not reading.
            Poll::Ready(Some(Err(error))) if is_timeout(error) && call.waiting.is_none() => Some(call.served()),
            Poll::Ready(Some(Err(error))) if is_timeout(error) => Some(CallReport::of(Outcome::Timeout)),
            Poll::Ready(Some(Err(_))) => Some(CallReport::failure(BROKEN_OFF)),
            Poll::Ready(Some(Ok(frame))) if frame.is_trailers() => Some(call.at_end(frame.trailers_ref())),
            // A reader that sees the end of the stream may not poll again.
            Poll::Ready(Some(Ok(_))) if call.content != BodyKind::Grpc && this.body.is_end_stream() => {
                Some(call.at_end(None))
            }
            Poll::Ready(Some(Ok(_))) => None,
        };
        let wait = call.waiting.map_or(Duration::ZERO, |since| since.elapsed());
        call.waited += wait;
        if call.has_begun {
            call.flowed += wait;
        }
        if let Some(report) = report {
            let duration_us = report.duration_us.or(call.headers_us.map(|us| us.saturating_add(micros(call.waited))));
            call.end(CallReport { duration_us, ..report });
        }
        (call.has_begun, call.waiting) = (true, None);
        frame
    }
}

impl<B: Body> Body for GuardedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<NextFrame<B>> {
        self.poll_classified(context, |_| false)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Whether a request asks for a stream.
pub(crate) fn accepts_stream(headers: &HeaderMap) -> bool {
    is_stream_type(headers.get(ACCEPT))
}

/// Returns the key under which a stream's responses are remembered.
pub(crate) fn stream_key(headers: &HeaderMap, path: &str) -> StreamKey {
    if is_grpc(headers) { FixedState::default().hash_one(path) } else { 0 }
}

/// Whether a transfer that has made progress for `flowed` is only between two chunks after this `silence`.
pub(crate) fn is_flowing(flowed: Duration, silence: Duration) -> bool {
    silence < flowed.min(STALLED_AFTER)
}

/// Whether a media type is used for open-ended streams.
fn is_stream_type(header: Option<&HeaderValue>) -> bool {
    let media_type = header.and_then(|value| value.to_str().ok()?.split(';').next());
    media_type.is_some_and(|name| STREAM_TYPES.iter().any(|stream| name.trim().eq_ignore_ascii_case(stream)))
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

    #[inline]
    fn end_rest(&mut self) {
        if let Some(held) = &mut self.held
            && std::mem::take(&mut self.is_resting)
        {
            held.set_resting(false);
        }
    }

    fn end(&mut self, report: CallReport) {
        self.end_rest();
        if let Some(held) = self.held.take() {
            if let Some(waited) = self.hung_for() {
                note_hang(held.entry(), report.outcome, waited);
            }
            held.report(report);
        }
    }

    /// Returns the outcome of a call whose body is not read to its end.
    fn served(&self) -> CallReport {
        CallReport { duration_us: self.headers_us, ..CallReport::success() }
    }

    /// Reports a gRPC call as a success if it stays open after its first message.
    fn poll_established(&mut self, context: &mut Context<'_>) {
        if self.held.is_some() && self.content == BodyKind::Grpc && self.has_begun && Handle::try_current().is_ok() {
            let timer = self.established.get_or_insert_with(|| Box::pin(sleep(ESTABLISHED_AFTER)));
            if timer.as_mut().poll(context).is_ready() {
                self.end_rest();
                if let Some(held) = self.held.take() {
                    held.established(self.served());
                }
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
        let Some(held) = &self.held else { return };
        if crate::cancel::is_cancelling() {
            return self.end(CallReport::of(Outcome::Cancelled));
        }
        let given_up =
            self.hung_for().filter(|time| !is_flowing(self.flowed, *time) && held.entry().was_abandoned(*time));
        self.end(given_up.map_or_else(|| self.served(), |time| CallReport::of(Outcome::Abandoned).took(time)));
    }
}

const STREAM_TYPES: [&str; 3] = ["text/event-stream", "application/x-ndjson", "multipart/x-mixed-replace"];

/// The status of a unary gRPC call follows its message at once.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(1);

/// A transfer that is silent for this long has stalled, however long it ran before.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// The failure kind of a truncated response.
const BROKEN_OFF: &str = "connection_closed";

/// The gRPC status assumed when the server sent none.
const UNKNOWN: u16 = 2;
