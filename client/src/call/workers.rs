//! Runs calls through the worker pool.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::nesting;
use crate::client::Client;
use crate::connection::queue::{Priority, QueuedRequest};
use crate::error::Rejected;
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::wait_queue::{Refusal, RefusedBy};
use crate::pool::{Attempt, Size, Worker};
use crate::wire::waiting::is_job;
use crate::wire::{DRILL, Evidence, Reason, Rejection, State};

impl Client {
    /// Sets how many requests the program serves at once, such as its 32 threads, for this client and all its clones. A
    /// slow service then cannot take the last of these workers: its calls wait about 3 s, and are then rejected with the code
    /// `pool_full`. Without a size, the agent assumes one during a hang.
    ///
    /// The calls of one [request scope](crate::request) hold one worker. To state the size of a service's connection
    /// pool, use [`Service::with_pool`](crate::Service::with_pool) instead.
    ///
    /// The number is clamped to 1 to 1,000,000. The default is `BREAKERD_WORKERS` on a Unix socket, or else 10,000.
    ///
    /// A wait for a worker ends within the task's deadline. With fewer than 10,000 workers, each call takes a lock and
    /// allocates memory. With more, calls do so only once half of the workers are in use, which the client notices
    /// within 5 to 100 ms.
    #[must_use]
    pub fn with_workers(self, workers: u32) -> Self {
        self.pool().ledger().resize(Size::explicit(workers));
        self
    }

    /// Leaves it to the agent to assume the number of workers, even with `BREAKERD_WORKERS`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_unknown_workers(self) -> Self {
        self.pool().ledger().resize(Size::UNKNOWN);
        self
    }

    pub(crate) async fn take_worker(&self, entry: &Arc<ServiceEntry>) -> Result<Option<Worker>, Rejected> {
        Worker::take(self.pool(), entry, nesting::enclosing_worker(entry)).await.map_err(|reason| {
            self.tally().rejected.one();
            if !self.pool().ledger().is_connected {
                // Only a request reconnects, and a new agent may lift the limit.
                self.enqueue(QueuedRequest::one_way(QueuedRequest::flushing(), None, 0), Priority::Normal);
            }
            self.reject_for_limit(entry, attributed(entry, reason))
        })
    }

    /// Takes a worker without waiting for it. A refusal is not counted.
    pub(crate) fn try_take_worker(
        &self,
        entry: &Arc<ServiceEntry>,
        is_queued: bool,
    ) -> Result<Option<Worker>, Refusal> {
        let attempt = Attempt { is_job: is_job(self.wait()), is_queued };
        Worker::try_take(self.pool(), entry, nesting::enclosing_worker(entry), attempt).map_err(|no_room| Refusal {
            rejected: self.reject_for_limit(entry, attributed(entry, no_room.reason)),
            by: RefusedBy::Reserve { is_hang: no_room.is_hang },
        })
    }

    /// Builds the rejection for a limit that this process enforces.
    pub(crate) fn reject_for_limit(&self, entry: &ServiceEntry, reason: Reason) -> Rejected {
        Rejected::with_reason(Rejection {
            service: entry.path().to_owned(),
            state: self.page_state(entry).or_else(|| self.local_state(entry)).unwrap_or(State::Closed),
            reason,
            evidence: Evidence::Own,
            retry_after_ms: None,
            number: None,
            judged: None,
        })
    }
}

/// Until a second after a drill's delay, a full pool is the drill's doing.
pub(super) fn record_drill_delay(entry: &ServiceEntry, delay: Duration) {
    let until = Instant::now().checked_add(delay.saturating_add(Duration::from_secs(1)));
    *entry.drilled_until.lock().unwrap_or_else(PoisonError::into_inner) = until;
}

fn attributed(entry: &ServiceEntry, reason: Reason) -> Reason {
    match *entry.drilled_until.lock().unwrap_or_else(PoisonError::into_inner) {
        Some(until) if Instant::now() < until => {
            Reason { code: DRILL.to_owned(), text: format!("drill in progress: {}", reason.text) }
        }
        _ => reason,
    }
}
