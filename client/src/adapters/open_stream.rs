//! Follows an event stream after its headers, to notice a service whose streams all break early.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::watch::{Watch, report_after};
use crate::call::permit::HeldPermit;
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::strikes::StreamEnd;
use crate::wire::{CallReport, Outcome};

/// Dropping it records the end of the stream.
#[derive(Debug)]
pub(super) struct OpenStream {
    entry: Arc<ServiceEntry>,
    began: Instant,
    last_data: Instant,
    end: StreamEnd,
    deferred: Option<DeferredCall>,
}

#[derive(Debug)]
struct DeferredCall {
    held: HeldPermit,
    /// The outcome at the headers.
    success: CallReport,
    _timer: Option<Watch>,
}

impl OpenStream {
    /// Reports the call now, unless the service's streams have been breaking.
    pub(super) fn begin(held: HeldPermit, report: CallReport) -> Box<Self> {
        let (entry, began) = (Arc::clone(held.entry()), Instant::now());
        let defers = entry.streams().strikes().defer_outcomes();
        let deferred = match entry.client().filter(|_| defers) {
            Some(client) => {
                let (success, mut permit) = (held.so_far(Outcome::Success), held.into_permit(&client));
                permit.set_resting(true);
                let (held, timer) = report_after(permit.into(), Outcome::Success, EARLY, move |entry| {
                    entry.streams().strikes().record(Instant::now(), began, StreamEnd::Healthy);
                    true
                });
                Some(DeferredCall { held, success, _timer: timer })
            }
            None => {
                held.established(report);
                None
            }
        };
        Box::new(Self { entry, began, last_data: began, end: StreamEnd::Closed, deferred })
    }

    pub(super) fn received(&mut self) {
        self.last_data = Instant::now();
    }

    pub(super) fn ended(mut self, end: StreamEnd) {
        if end != StreamEnd::BrokeEarly || self.last_data.elapsed() < IDLE {
            self.end = end;
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        let end = if self.began.elapsed() >= EARLY { StreamEnd::Healthy } else { self.end };
        self.entry.streams().strikes().record(Instant::now(), self.began, end);
        if let Some(DeferredCall { held, success, .. }) = self.deferred.take() {
            let failure = CallReport { duration_us: success.duration_us, ..CallReport::failure("stream_broken") };
            held.established(if end == StreamEnd::BrokeEarly { failure } else { success });
        }
    }
}

/// A stream that lasts this long has worked, however it ends.
const EARLY: Duration = Duration::from_secs(5);

/// After this silence, an idle timeout may have ended it.
const IDLE: Duration = Duration::from_secs(2);
