//! Follows an event stream after its headers, to notice a service whose streams break early or stall.
//!
//! `agent/docs/internals/lines.md` has the rules. A task reviews the stream while time alone can change its
//! state, because the application may never poll the body again.

mod deferred;
mod read;
mod state;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use self::state::StreamState;
use crate::call::permit::HeldPermit;
use crate::fast_path::stalls::Ending;
use crate::wire::CallReport;

/// Dropping it closes the stream.
#[derive(Debug)]
pub(super) struct OpenStream(Arc<Mutex<Shared>>);

#[derive(Debug)]
struct Shared {
    /// `None` once the stream has ended.
    state: Option<StreamState>,
    has_reviewer: bool,
}

impl OpenStream {
    /// Reports the call now, unless the stream may still turn out to be a failure.
    pub(super) fn begin(held: HeldPermit, report: CallReport) -> Self {
        let state = Some(StreamState::begin(Instant::now(), held, report));
        let stream = Self(Arc::new(Mutex::new(Shared { state, has_reviewer: false })));
        stream.update(|_, _| {});
        stream
    }

    /// Records that a read has found no data.
    pub(super) fn wait(&self, reader: &Waker) {
        self.update(|state, now| state.wait(now, reader));
    }

    pub(super) fn receive(&self) {
        self.update(StreamState::receive);
    }

    pub(super) fn end(&self, ending: Ending) {
        let state = lock(&self.0).state.take();
        if let Some(state) = state {
            state.end(Instant::now(), ending);
        }
    }

    fn update(&self, change: impl FnOnce(&mut StreamState, Instant)) {
        let (now, mut shared) = (Instant::now(), lock(&self.0));
        let Shared { state: Some(state), has_reviewer } = &mut *shared else { return };
        change(state, now);
        if !*has_reviewer
            && state.needs_reviews(now)
            && let Ok(runtime) = Handle::try_current()
        {
            *has_reviewer = true;
            drop(shared);
            runtime.spawn(review(Arc::clone(&self.0)));
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.end(Ending::Closed);
    }
}

async fn review(stream: Arc<Mutex<Shared>>) {
    loop {
        sleep(REVIEW_INTERVAL).await;
        let (now, mut shared) = (Instant::now(), lock(&stream));
        let Some(state) = &mut shared.state else { return };
        let reader = state.review(now);
        shared.has_reviewer = state.needs_reviews(now);
        if !shared.has_reviewer {
            return;
        }
        drop(shared);
        reader.into_iter().for_each(Waker::wake);
    }
}

fn lock(stream: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    stream.lock().unwrap_or_else(PoisonError::into_inner)
}

const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// A stream that lasts this long has not broken early, however it ends.
const EARLY: Duration = Duration::from_secs(5);
