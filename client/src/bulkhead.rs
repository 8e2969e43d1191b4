//! At most so many calls at a time from this process: one slow service must not take all of an application's threads,
//! connections and memory with it.
//!
//! For the whole host there is `max_concurrent` in the agent's configuration. Here as there one more call is refused, and that
//! says nothing about the service: it is counted nowhere.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::deadline;
use crate::error::{CallError, Rejected};
use crate::permit::Permit;
use crate::service::Service;
use crate::wire::CallReport;

/// The calls to one service, at most so many at a time. Clones share the places.
#[derive(Clone, Debug)]
pub struct Bulkhead {
    service: Service,
    slots: Arc<Semaphore>,
    most: u32,
    wait: Duration,
}

/// The receipts for a call that has a place.
#[derive(Debug)]
pub struct Placed<'s> {
    /// To report with.
    pub permit: Permit<'s>,
    /// To be kept until the call has ended.
    pub place: BulkheadSlot,
}

/// A place; dropped, it is free again.
#[derive(Debug)]
pub struct BulkheadSlot(#[expect(dead_code, reason = "held, not read")] OwnedSemaphorePermit);

impl Service {
    /// The same service with at most `most` calls at a time; who finds no place waits for at most `wait`.
    #[must_use]
    pub fn at_most(&self, most: u32, wait: Duration) -> Bulkhead {
        let slots = Arc::new(Semaphore::new(usize::try_from(most).unwrap_or(Semaphore::MAX_PERMITS)));
        Bulkhead { service: self.clone(), slots, most, wait }
    }
}

impl Bulkhead {
    /// The service behind it.
    #[must_use]
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// A place, then a permit: who waits for a place holds none of the breaker's probes.
    ///
    /// # Errors
    /// [`Rejected`] if there was no place in time, or the breaker refuses.
    pub async fn acquire(&self) -> Result<Placed<'_>, Rejected> {
        let place = match Arc::clone(&self.slots).try_acquire_owned() {
            Ok(place) => place,
            Err(_) => {
                let wait = deadline::remaining().map_or(self.wait, |time| time.min(self.wait));
                let freed = timeout(wait, Arc::clone(&self.slots).acquire_owned()).await;
                freed.ok().and_then(Result::ok).ok_or(Rejected::saturated(self.most))?
            }
        };
        Ok(Placed { permit: self.service.acquire().await?, place: BulkheadSlot(place) })
    }

    /// As [`Service::call`].
    ///
    /// # Errors
    /// [`CallError`] says whether the call was refused, took too long, or failed.
    pub async fn call<T, E>(
        &self,
        future: impl Future<Output = Result<T, E>>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        let Placed { permit, place: _place } = self.acquire().await.map_err(CallError::Rejected)?;
        if deadline::is_over() {
            permit.cancel();
            return Err(CallError::Timeout(Duration::ZERO));
        }
        Service::run(permit, None, future, classify).await
    }
}
