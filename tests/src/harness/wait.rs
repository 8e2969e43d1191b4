//! Waiting for conditions, never for time.
//!
//! A condition is looked at every few milliseconds until it holds or its deadline has passed, so nothing needs a hook in
//! what is observed. A look that starts a process is followed by a longer pause, or waiting would keep a core busy.

use std::future::Future;
use std::thread;
use std::time::{Duration, Instant};

use breaker_client::Client;

/// Waits until `look` finds something, for [`PATIENCE`] at most.
///
/// # Panics
/// If it does not, with `what` was waited for.
pub fn wait_for<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    wait_until(what, PATIENCE, look)
}

/// The same with another deadline. A bound on time belongs in a [`Timing`](super::Timing) instead.
///
/// # Panics
/// If the deadline passes.
pub fn wait_until<T>(what: &str, within: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        let looked = Instant::now();
        if let Some(found) = look() {
            return found;
        }
        assert!(began.elapsed() < within, "waited {within:?} in vain: {what}");
        thread::sleep((looked.elapsed() * PAUSE_FACTOR).clamp(BETWEEN_LOOKS, BETWEEN_LOOKS_MAX));
    }
}

/// The same where other tasks of the test must go on meanwhile.
///
/// # Panics
/// If [`PATIENCE`] ends first.
pub async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, mut look: impl FnMut() -> F) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "waited {PATIENCE:?} in vain: {what}");
        tokio::time::sleep(BETWEEN_LOOKS).await;
    }
}

/// The deadline of a loop whose state a closure cannot hold, or which must not pause.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    what: &'static str,
    began: Instant,
}

impl Patience {
    /// Begins to wait for `what`.
    pub fn new(what: &'static str) -> Self {
        Self { what, began: Instant::now() }
    }

    /// # Panics
    /// If [`PATIENCE`] has ended.
    #[track_caller]
    pub fn check(self) {
        assert!(self.began.elapsed() < PATIENCE, "waited {PATIENCE:?} in vain: {}", self.what);
    }
}

/// Waits until the agent has received all reports of a client.
///
/// # Panics
/// If [`PATIENCE`] ends first.
pub async fn flush(client: &Client) {
    client.flush_timeout(PATIENCE).await.expect("the agent receives all reports");
}

/// How long a condition may take that is not about time: many times what it takes on a busy machine with two cores, and
/// short enough for a person who waits for the failure.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Between two looks: short beside every time the tests measure.
const BETWEEN_LOOKS: Duration = Duration::from_millis(5);

/// An expensive look is followed by a pause of this many times its duration, up to [`BETWEEN_LOOKS_MAX`].
const PAUSE_FACTOR: u32 = 3;
const BETWEEN_LOOKS_MAX: Duration = Duration::from_millis(50);
