//! Guarded calls that choose among the instances of their service.

mod admission;

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use foldhash::fast::FixedState;
use tokio::time::sleep;

pub(crate) use self::admission::{Admission, Blocker};
use super::attempt::Attempt;
use super::holder::Holder;
use super::permit::Permit;
use super::retry::{Retries, RetryPolicy};
use super::service::{Service, run_within};
use crate::deadline;
use crate::error::{CallError, Rejected};
use crate::instances::{Balancer, ChosenCall, Offer, Order};
use crate::options::AcquireOptions;
use crate::wire::CallReport;

impl Service {
    /// Like [`Self::call`], but passes `make` one of `instances`, such as addresses or URLs. It prefers instances that
    /// are healthy according to the calls of the whole cluster, and those with fewer of this client's calls in flight.
    ///
    /// `make` runs at most once. After a failure, the task's next choice prefers another instance. The list may change
    /// with each call. To use a fallback, call this method inside the function that has the fallback.
    ///
    /// An instance is reported by its address or label, without credentials and query. A URL's path is sent only as a
    /// hash, unless it names a database. An entry of an unknown form is reported by its position.
    ///
    /// A choice waits for the agent only on first use, after a reconnect, or after an idle minute. The library cannot see
    /// whether a gRPC channel is connected, so a dead replica still gets the few calls that test it.
    ///
    /// # Errors
    /// As for [`Self::call`]. The call is rejected only if the service or every instance rejects it, or with the code
    /// `no_instances` if the list is empty.
    pub async fn choose<'i, S: AsRef<str>, T, E, F: Future<Output = Result<T, E>>>(
        &self,
        instances: &'i [S],
        make: impl FnOnce(&'i S) -> F,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.attempt_among(&Offer::of_task(instances, Order::Any), make, classify).await.result
    }

    /// Like [`Self::choose`], for a primary with backups. It takes the first entry, and skips one only if its calls are
    /// rejected or it is clearly failing.
    ///
    /// # Errors
    /// As for [`Self::choose`].
    pub async fn choose_in_order<'i, S: AsRef<str>, T, E, F: Future<Output = Result<T, E>>>(
        &self,
        instances: &'i [S],
        make: impl FnOnce(&'i S) -> F,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.attempt_among(&Offer::of_task(instances, Order::Preference), make, classify).await.result
    }

    /// Like [`Self::choose`], with the retries of [`Self::call_with_retry`]. Each retry prefers another instance.
    ///
    /// # Errors
    /// [`CallError`] of the last attempt.
    pub async fn choose_with_retry<'i, S: AsRef<str>, T, E, F: Future<Output = Result<T, E>>>(
        &self,
        policy: RetryPolicy,
        instances: &'i [S],
        mut make: impl FnMut(&'i S) -> F,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        // One task may run many such calls at once.
        static CALLERS: AtomicU64 = AtomicU64::new(0);
        let offer = Offer { instances, order: Order::Any, caller: CALLERS.fetch_add(1, Ordering::Relaxed) };
        let mut retries = Retries::begin(self, policy);
        loop {
            let attempt = self.attempt_among(&offer, &mut make, &classify).await;
            let Some(pause) = retries.pause_after(&attempt) else { return attempt.result };
            sleep(pause).await;
            retries.resume();
        }
    }

    /// Chooses an instance and acquires its permit, for the simulator.
    #[doc(hidden)]
    pub async fn acquire_among<S: AsRef<str>>(
        &self,
        offer: &Offer<'_, S>,
        options: AcquireOptions,
    ) -> Result<(Permit<'_>, ChosenCall), Rejected> {
        Admission { service: self, options, blocker: None }.admit(offer).await
    }

    pub(crate) fn balancer(&self) -> &Arc<Balancer> {
        self.client().balancer_of(self.entry())
    }

    async fn attempt_among<'i, S: AsRef<str>, T, E, F: Future<Output = Result<T, E>>>(
        &self,
        offer: &Offer<'i, S>,
        make: impl FnOnce(&'i S) -> F,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Attempt<T, E> {
        if deadline::is_over() {
            return Attempt::not_made(CallError::Timeout(Duration::ZERO));
        }
        match self.acquire_among(offer, AcquireOptions::default()).await {
            Ok((permit, chosen)) => Self::run_chosen(permit, chosen, offer.instances, make, classify).await,
            Err(rejected) => Attempt::not_made(CallError::Rejected(rejected)),
        }
    }

    pub(super) async fn run_chosen<'i, S, T, E, F: Future<Output = Result<T, E>>>(
        permit: Permit<'_>,
        chosen: ChosenCall,
        instances: &'i [S],
        make: impl FnOnce(&'i S) -> F,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Attempt<T, E> {
        let (may_retry, timeout, instance) = (permit.may_retry(), permit.call_timeout(), &instances[chosen.index()]);
        // `make` runs inside the guard too, because a tower service acquires when its future is created.
        match run_within(permit.into_held(), Some(&chosen), timeout, async { make(instance).await }).await {
            Ok((permit, result)) => {
                let report = classify(&result);
                chosen.end(&report);
                permit.report(report.clone());
                Attempt { result: result.map_err(CallError::Failed), report: Some(report), may_retry }
            }
            Err(limit) => Attempt { result: Err(CallError::Timeout(limit)), report: None, may_retry },
        }
    }
}

impl<'i, S> Offer<'i, S> {
    /// The caller is the running task, or else the thread.
    pub(crate) fn of_task(instances: &'i [S], order: Order) -> Self {
        Self { instances, order, caller: FixedState::default().hash_one(Holder::own()) }
    }
}
