//! Follows a streamed request body, so that its source's delays and errors are not blamed on the service.
//!
//! While the source has no data, the call is not in flight, and the time is no part of its latency. The call is
//! cancelled if the source fails, if it ends while waiting for the source, or if it is dropped while data flows.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use http_body::{Body, SizeHint};
use pin_project_lite::pin_project;
use tokio::time::Instant;

use super::body::{NextFrame, is_flowing};
use crate::call::permit::{Delegate, HeldPermit, Permit};
use crate::wire::{CallReport, Outcome, micros};

pin_project! {
    /// Wraps a request body and tells the guard of its call how the upload proceeds.
    #[derive(Debug)]
    pub struct UploadBody<B> {
        #[pin]
        body: B,
        upload: Upload,
    }
}

/// Links a call to its request body, which the connection's task polls.
#[derive(Clone, Debug, Default)]
pub(crate) struct Upload(Arc<Mutex<Progress>>);

#[derive(Debug, Default)]
struct Progress {
    permit: Option<Permit<'static>>,
    /// Whether the call rests for another reason than its source.
    is_resting: bool,
    source: Source,
    /// When the source was first and last polled.
    polled: Option<(Instant, Instant)>,
    /// The time spent waiting for the source.
    delay: Duration,
}

/// The result of the source's last poll.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Source {
    #[default]
    Ready,
    Pending,
    Failed,
    Ended,
}

impl Upload {
    pub(crate) fn body<B>(&self, body: B) -> UploadBody<B> {
        UploadBody { body, upload: self.clone() }
    }

    /// Returns the permit for the rest of the call. Only the first guard of a request follows its upload.
    pub(crate) fn follow(self, held: HeldPermit) -> HeldPermit {
        let Some(client) = held.entry().client().filter(|_| self.progress().permit.is_none()) else { return held };
        HeldPermit::from(held.into_permit(&client).wrapped(&client, |permit| {
            self.progress().permit = Some(permit);
            Box::new(self)
        }))
    }

    fn end(&self, call: CallReport, report: fn(Permit<'static>, CallReport)) {
        let mut progress = self.progress();
        let (Some(permit), call) = (progress.permit.take(), progress.blame(call)) else { return };
        drop(progress);
        match call {
            Some(call) => report(permit, call),
            // An enclosing guard must not count it either.
            None => permit.release(CallReport::of(Outcome::Cancelled)),
        }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Progress {
    fn note(&mut self, source: Source) {
        let now = Instant::now();
        let (first, last) = self.polled.unwrap_or((now, now));
        if self.source == Source::Pending {
            self.delay += now - last;
        }
        (self.source, self.polled) = (source, Some((first, now)));
        self.set_resting(self.is_resting);
    }

    fn set_resting(&mut self, is_resting: bool) {
        self.is_resting = is_resting;
        if let Some(permit) = &mut self.permit {
            permit.set_resting(is_resting || self.source == Source::Pending);
        }
    }

    /// Returns the service's part in an outcome, or `None` if the caller caused it.
    fn blame(&self, call: CallReport) -> Option<CallReport> {
        let Some((first, last)) = self.polled else { return Some(call) };
        let silence = last.elapsed();
        let duration_us = match (self.source, call.outcome) {
            (Source::Failed, Outcome::Failure)
            | (Source::Failed | Source::Pending, Outcome::Timeout | Outcome::Abandoned) => return None,
            (Source::Ready, Outcome::Abandoned) if is_flowing(last - first, silence) => return None,
            (_, Outcome::Abandoned) => call.duration_us.map(|us| us.min(micros(silence))),
            _ => call.duration_us.map(|us| us.saturating_sub(micros(self.delay))),
        };
        Some(CallReport { duration_us, ..call })
    }
}

impl Delegate for Upload {
    fn report(self: Box<Self>, call: CallReport) {
        self.end(call, Permit::deliver);
    }

    fn release(self: Box<Self>, call: CallReport) {
        self.end(call, Permit::release);
    }

    fn set_resting(&mut self, is_resting: bool) {
        self.progress().set_resting(is_resting);
    }

    fn with_permit(&mut self, visit: &mut dyn FnMut(&mut Permit<'static>)) {
        self.progress().permit.iter_mut().for_each(visit);
    }
}

impl<B: Body> Body for UploadBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<NextFrame<B>> {
        let mut this = self.project();
        let frame = this.body.as_mut().poll_frame(context);
        let source = match &frame {
            Poll::Pending => Source::Pending,
            Poll::Ready(Some(Err(_))) => Source::Failed,
            Poll::Ready(Some(Ok(frame))) if frame.is_data() && !this.body.is_end_stream() => Source::Ready,
            Poll::Ready(_) => Source::Ended,
        };
        this.upload.progress().note(source);
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_wait_for_the_service_counts() {
        use Outcome::{Abandoned, Failure, Success, Timeout};
        use Source::{Ended, Pending, Ready};
        for (steps, outcome, expected_ms) in [
            ([(Ready, 900), (Ready, 100)], Abandoned, None),
            ([(Ready, 100), (Ready, 900)], Abandoned, Some(900)),
            ([(Ready, 900), (Ended, 100)], Abandoned, Some(100)),
            ([(Ready, 100), (Pending, 900)], Timeout, None),
            ([(Ready, 100), (Pending, 900)], Failure, Some(1_000)),
            ([(Pending, 900), (Ended, 100)], Success, Some(100)),
        ] {
            let mut progress = Progress::default();
            for (source, ms) in steps {
                progress.note(source);
                tokio::time::advance(Duration::from_millis(ms)).await;
            }
            let report = |ms| CallReport::of(outcome).took(Duration::from_millis(ms));
            assert_eq!(progress.blame(report(1_000)), expected_ms.map(report), "{steps:?}");
        }
    }
}
