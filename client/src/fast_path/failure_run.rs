//! Counts a service's consecutive failures, without any work for a success.
//!
//! Reports travel in the background, so a tight loop of failures could make thousands of calls before the page shows their
//! trip. After a run, the next call therefore asks the agent, whose answer reflects them.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

#[derive(Debug, Default)]
pub(super) struct FailureRun {
    failures: AtomicU32,
    /// The service's successes at the latest failure.
    successes: AtomicU64,
}

impl FailureRun {
    /// Records a failure, and returns whether it completes a run.
    pub(super) fn record(&self, successes: u64) -> bool {
        if self.successes.swap(successes, Ordering::Relaxed) != successes {
            self.failures.store(0, Ordering::Relaxed);
        }
        self.failures.fetch_add(1, Ordering::Relaxed) % RUN == RUN - 1
    }
}

const RUN: u32 = 10;
