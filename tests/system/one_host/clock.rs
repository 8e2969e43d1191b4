//! Virtual time for a client that talks to real agents and servers.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use breaker_tests::harness::PATIENCE;

/// Stops tokio's clock until it is dropped. No timer fires, however long an answer takes in real time.
pub(crate) struct StoppedClock {
    _hold: Sender<()>,
}

impl StoppedClock {
    pub(crate) fn new() -> Self {
        tokio::time::pause();
        // An idle runtime skips to its next timer, unless a blocking task is running.
        let (hold, released) = channel();
        tokio::task::spawn_blocking(move || released.recv_timeout(PATIENCE));
        Self { _hold: hold }
    }

    /// Lets time pass, as fast as it can, until `work` has ended.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            ended = work => ended,
            never = self.hang() => never,
        }
    }

    /// A call that never ends, while time passes.
    pub(crate) async fn hang<T>(&self) -> T {
        loop {
            tokio::time::advance(Duration::from_millis(1)).await;
        }
    }
}

impl Drop for StoppedClock {
    fn drop(&mut self) {
        tokio::time::resume();
    }
}
