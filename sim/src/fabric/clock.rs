//! The simulation's clock.
//!
//! Hosts use tokio's clocks, one per runtime, which stop while a host is paused. This is the global time by which they
//! are observed. Only the fabric advances it, once per step.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Simulated time since the beginning. Clones show the same.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    nanos: Arc<AtomicU64>,
}

impl Clock {
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.nanos.load(Ordering::Relaxed))
    }

    /// Returns the clock as a closure, for code that does not depend on the fabric.
    pub fn reader(&self) -> Arc<dyn Fn() -> Duration + Send + Sync> {
        let clock = self.clone();
        Arc::new(move || clock.now())
    }

    pub(super) fn set(&self, now: Duration) {
        // 584 years are more than any simulation takes.
        self.nanos.store(u64::try_from(now.as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}
