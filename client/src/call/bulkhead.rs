//! Limits the concurrent calls of this process, so that one slow service cannot use up the application's threads,
//! connections and memory.
//!
//! The host-wide limit is `max_concurrent` in the agent's configuration. Under either limit, an excess call is rejected
//! and does not count against the service.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::acquire::Acquire;
use super::permit::Permit;
use super::service::Service;
use crate::deadline;
use crate::error::{CallError, Rejected};
use crate::wire::CallReport;

/// A service with a limit on concurrent calls. Clones share the limit.
#[derive(Clone, Debug)]
pub struct Bulkhead {
    service: Service,
    slots: Arc<Semaphore>,
    most: u32,
    wait: Duration,
}

/// A call that both the bulkhead and the breaker have allowed.
#[derive(Debug)]
pub struct BulkheadPermit<'s> {
    /// The permit for reporting the outcome.
    pub permit: Permit<'s>,
    /// The call's slot in the bulkhead (`place` is the released name). Keep it until the call has ended.
    pub place: BulkheadSlot,
}

/// A slot in a [`Bulkhead`], released on drop.
#[derive(Debug)]
pub struct BulkheadSlot(#[expect(dead_code, reason = "held, not read")] OwnedSemaphorePermit);

impl Service {
    /// Limits this service to `most` concurrent calls. A call waits up to `wait` for a free slot.
    #[must_use]
    pub fn bulkhead(&self, most: u32, wait: Duration) -> Bulkhead {
        let slots = Arc::new(Semaphore::new(usize::try_from(most).unwrap_or(Semaphore::MAX_PERMITS)));
        Bulkhead { service: self.clone(), slots, most, wait }
    }
}

impl Bulkhead {
    /// Returns the underlying service.
    #[must_use]
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Acquires a slot and then a permit, so that a waiting call holds none of the breaker's probes.
    ///
    /// # Errors
    /// [`Rejected`] if no slot became free in time, or the breaker rejects the call.
    pub async fn acquire(&self) -> Result<BulkheadPermit<'_>, Rejected> {
        self.admit(self.service.acquire()).await
    }

    async fn admit<'s>(&self, acquire: Acquire<'s>) -> Result<BulkheadPermit<'s>, Rejected> {
        let slot = match Arc::clone(&self.slots).try_acquire_owned() {
            Ok(slot) => slot,
            Err(_) => {
                let wait = deadline::remaining().map_or(self.wait, |time| time.min(self.wait));
                let freed = timeout(wait, Arc::clone(&self.slots).acquire_owned()).await;
                let slot = freed.ok().and_then(Result::ok).ok_or(Rejected::saturated(self.most));
                slot.inspect_err(|rejected| self.service.client().notify_rejected(self.service.entry(), rejected))?
            }
        };
        Ok(BulkheadPermit { permit: acquire.await?, place: BulkheadSlot(slot) })
    }

    /// Like [`Service::call`], but holds a slot of the bulkhead during the call.
    ///
    /// # Errors
    /// [`CallError`] says whether the call was rejected, took too long, or failed.
    pub async fn call<T, E>(
        &self,
        future: impl Future<Output = Result<T, E>>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        let admitted = self.admit(self.service.acquire().for_guard()).await;
        let BulkheadPermit { permit, place: _slot } = admitted.map_err(CallError::Rejected)?;
        if deadline::is_over() {
            permit.cancel();
            return Err(CallError::Timeout(Duration::ZERO));
        }
        Service::run_permitted(permit, None, future, classify).await
    }
}
