//! The worker that one call holds in the pool.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::Pool;
use super::ledger::{Attempt, Decision, NoRoom, Stage, WorkerId};
use crate::deadline;
use crate::fast_path::entry::ServiceEntry;
use crate::request::RequestScope;
use crate::reserve::Ending;
use crate::wire::{CallReport, Outcome, Reason};

/// Dropping it releases the worker.
#[derive(Debug)]
pub(crate) struct Worker {
    pool: Arc<Pool>,
    id: WorkerId,
    /// Keeps another scope from getting the id under which the call is counted.
    _scope: Option<RequestScope>,
    /// Since when the call has been in flight, unless it rests, and for how long it was before that.
    since: Option<Instant>,
    earlier: Duration,
    ending: Option<Ending>,
}

impl Worker {
    /// Waits for a worker, within the task's deadline. The call stands for the worker of `outer` until it ends. Returns
    /// `None` if the pool does not track the service.
    pub(crate) async fn take(
        pool: &Arc<Pool>,
        entry: &Arc<ServiceEntry>,
        outer: Option<WorkerId>,
    ) -> Result<Option<Self>, Reason> {
        let now = Instant::now();
        let scope = RequestScope::current();
        let request = scope.as_ref().map(RequestScope::id);
        let Some((id, pending)) = pool.ledger().enter(now, entry, outer, request) else { return Ok(None) };
        let worker = Self::new(pool, id, scope);
        let Some(mut pending) = pending else { return Ok(Some(worker)) };
        let deadline = deadline::limit(None).map(|limit| now + limit);
        let decision = loop {
            let Some(until) = pool.ledger().poll(Instant::now(), id, deadline) else { break pending.await };
            if let Ok(decision) = timeout_at(until, &mut pending).await {
                break decision;
            }
        };
        decision.expect("invariant: a call leaves the queue with a decision").map(|()| Some(worker))
    }

    /// Like [`Self::take`], for a call that does its own waiting.
    pub(crate) fn try_take(
        pool: &Arc<Pool>,
        entry: &Arc<ServiceEntry>,
        outer: Option<WorkerId>,
        attempt: Attempt,
    ) -> Result<Option<Self>, NoRoom> {
        let scope = RequestScope::current();
        let request = scope.as_ref().map(RequestScope::id);
        let id = pool.ledger().try_enter(Instant::now(), entry, outer, request, attempt)?;
        Ok(id.map(|id| Self::new(pool, id, scope)))
    }

    fn new(pool: &Arc<Pool>, id: WorkerId, scope: Option<RequestScope>) -> Self {
        Self { pool: Arc::clone(pool), id, _scope: scope, since: None, earlier: Duration::ZERO, ending: None }
    }

    pub(crate) fn id(&self) -> WorkerId {
        self.id
    }

    /// Applies the last `max_concurrent` to a call that the agent does not decide.
    pub(crate) fn claim_slot(&self) -> Decision {
        self.pool.ledger().claim_slot(self.id)
    }

    /// Records that the breaker has allowed the call, after a drill's `delay`.
    pub(crate) fn record_sent(&mut self, is_by_page: bool, delay: Duration) {
        let now = Instant::now();
        (self.since, self.earlier) = (Some(now), delay);
        self.pool.ledger().record_sent(now, self.id, if is_by_page { Stage::SentByPage } else { Stage::Sent });
    }

    /// A call that is open without waiting for the service holds no worker.
    pub(crate) fn set_resting(&mut self, is_resting: bool) {
        if self.since.is_none() != is_resting {
            let now = Instant::now();
            (self.earlier, self.since) = (self.took(now), (!is_resting).then_some(now));
            self.pool.ledger().set_resting(now, self.id, is_resting);
        }
    }

    /// Leaves the call out of `max_concurrent` from now on.
    #[cfg(any(feature = "reqwest", feature = "tower"))]
    pub(crate) fn free_slot(&self) {
        self.pool.ledger().borrow_slot(self.id);
    }

    pub(crate) fn took(&self, now: Instant) -> Duration {
        self.earlier + self.since.map_or(Duration::ZERO, |since| now - since)
    }

    /// Sets the outcome that the release records.
    pub(crate) fn set_outcome(&mut self, call: &CallReport) {
        self.ending = match call.outcome {
            Outcome::Cancelled => None,
            Outcome::Ignored if deadline::is_cut_off(call) => None,
            Outcome::Success | Outcome::Ignored => Some(Ending::Answer),
            // The end of a quiet stream would look like a prompt error.
            _ if self.since.is_none() => None,
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled | Outcome::Abandoned => Some(Ending::Error),
        };
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let now = Instant::now();
        self.pool.ledger().leave(now, self.id, self.ending.map(|ending| (ending, self.took(now))));
    }
}
