//! A handle for the calls to one service: ask, or ask, run and report in one.
//!
//! If the page cannot decide, the call asks the agent. The client then also requests the service's slot on the page, so
//! that later calls need not wait.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

#[cfg(any(feature = "reqwest", feature = "tower"))]
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::acquire::Acquire;
use super::nesting::Scope;
use super::permit::{HeldPermit, Permit};
use crate::client::Client;
use crate::deadline;
use crate::error::as_error::AsError;
use crate::error::{CallError, GuardError, Rejected};
#[cfg(any(feature = "reqwest", feature = "tower"))]
use crate::fast_path::entry::PageDecision;
use crate::fast_path::entry::ServiceEntry;
#[cfg(any(feature = "reqwest", feature = "tower"))]
use crate::fast_path::page_call::PageCall;
use crate::instances::ChosenCall;
use crate::options::AcquireOptions;
#[cfg(any(feature = "reqwest", feature = "tower"))]
use crate::options::MeasuredBy;
use crate::request::RequestScope;
use crate::wire::CallReport;
#[cfg(any(feature = "reqwest", feature = "tower"))]
use crate::wire::Pick;

/// A handle for the calls to one service. It is cheap to clone; keep one per service.
#[derive(Clone, Debug)]
pub struct Service {
    client: Client,
    entry: Arc<ServiceEntry>,
}

impl Service {
    pub(crate) fn new(client: Client, entry: Arc<ServiceEntry>) -> Self {
        Self { client, entry }
    }

    /// Sets how long this handle's calls may wait for their permit. See [`Client::with_wait`].
    #[must_use]
    pub fn with_wait(self, wait: Duration) -> Self {
        Self { client: self.client.with_wait(wait), ..self }
    }

    /// States the size of the service's own pool, such as ten database connections, for this client and all its clones.
    /// All names with the same first segment, such as `db/read` and `db/report`, share that pool. A slow name cannot
    /// take the pool's last connections: its further calls wait. They are rejected with the code `pool_full` only while
    /// calls to another of these names are being answered.
    ///
    /// The size is clamped to 1 to 1,000,000. Each call then takes a lock. [`Client::with_workers`] still applies.
    #[must_use]
    pub fn with_pool(self, size: u32) -> Self {
        self.client.pool().ledger().set_service_pool(&self.entry, size.clamp(1, crate::wire::workers::WORKERS_MAX));
        self
    }

    /// Returns the service's path.
    #[must_use]
    pub fn path(&self) -> &str {
        self.entry.path()
    }

    /// Acquires a permit. By default, if no agent answers, the permit is [`crate::Standing::Unguarded`].
    ///
    /// If the task runs a guard for the same call before it reports, the guard shares this permit. The call then takes
    /// only one probe. It also counts only once, provided that the report follows the inner guard without an `await`.
    /// Prefer [`Self::call`], which has none of these limits:
    ///
    /// - A second `acquire` is a separate call.
    /// - A guard in a task that `EnclosingGuards` wraps shares the probe, but is counted in addition to the permit.
    /// - A failure that only the permit reports is counted in addition to the guard's success.
    /// - The permit and the guard each take a worker, and a slot of `max_concurrent`.
    /// - If the permit is for an endpoint and the guard is for its parent, the call counts twice for the parent.
    #[inline(always)]
    pub fn acquire(&self) -> Acquire<'_> {
        self.acquire_with(AcquireOptions::default())
    }

    /// Like [`Self::acquire`], with options for this call.
    #[inline(always)]
    pub fn acquire_with(&self, options: AcquireOptions) -> Acquire<'_> {
        Acquire::new(&self.client, &self.entry, options)
    }

    /// Acquires a permit, runs `future`, and reports the result of `classify` with the latency. After the policy's
    /// timeout, if any, the call is dropped and reported as a timeout. If this future is dropped, for example by an
    /// outer timeout, it reports how long the caller waited.
    ///
    /// A guard inside `future` for the same service, a parent or an endpoint shares this call's permit.
    ///
    /// # Errors
    /// [`CallError`] says whether the call was rejected, took too long, or failed.
    pub async fn call<T, E>(
        &self,
        future: impl Future<Output = Result<T, E>>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.call_with(AcquireOptions::default(), future, classify).await
    }

    /// Like [`Self::call`] with [`CallReport::of_result`], but returns the call's own result unchanged, as
    /// `tokio::time::timeout` does. So `run(query).await??` gives the same error as `query.await?`.
    ///
    /// # Errors
    /// The outer error says that the call was rejected, or took too long.
    pub async fn run<T, E: AsError<How>, How>(
        &self,
        future: impl Future<Output = Result<T, E>>,
    ) -> Result<Result<T, E>, GuardError> {
        self.call(future, CallReport::of_result)
            .await
            .map_or_else(|error| error.into_failed().map(Err), |value| Ok(Ok(value)))
    }

    /// Like [`Self::call`], with options. A timeout in them overrides the policy's.
    ///
    /// # Errors
    /// [`CallError`] says whether the call was rejected, took too long, or failed.
    pub async fn call_with<T, E>(
        &self,
        options: AcquireOptions,
        future: impl Future<Output = Result<T, E>>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        if deadline::is_over() {
            return Err(CallError::Timeout(Duration::ZERO));
        }
        let permit = self.acquire_with(options).for_guard().await.map_err(CallError::Rejected)?;
        Self::run_permitted(permit, options.timeout, future, classify).await
    }

    /// Runs and reports a permitted call. Its timeout is the caller's or else the policy's, capped by the task's
    /// deadline.
    pub(crate) async fn run_permitted<T, E>(
        permit: Permit<'_>,
        given: Option<Duration>,
        future: impl Future<Output = Result<T, E>>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        let own = given.map(|given| given.saturating_sub(permit.waited())).or(permit.call_timeout());
        let (permit, ended) = run_within(permit.into_held(), None, own, future).await.map_err(CallError::Timeout)?;
        permit.report(classify(&ended));
        ended.map_err(CallError::Failed)
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn entry(&self) -> &Arc<ServiceEntry> {
        &self.entry
    }
}

/// Runs a permitted call so that inner guards share its permit. Returns the permit to report with, and the result.
///
/// # Errors
/// The time limit, if the call exceeded its `own` timeout or the task's deadline. The call is then already reported.
pub(crate) async fn run_within<T>(
    permit: HeldPermit,
    chosen: Option<&ChosenCall>,
    own: Option<Duration>,
    future: impl Future<Output = T>,
) -> Result<(HeldPermit, T), Duration> {
    let (mut scope, mut future) = (Scope::of_choice(permit, chosen), pin!(future));
    let call = poll_fn(|context| scope.enclose(|| future.as_mut().poll(context)));
    let ended = match deadline::limit(own) {
        None => Ok(call.await),
        Some(limit) => timeout(limit, call).await.or(Err(limit)),
    };
    let permit = scope.into_permit();
    match ended {
        Ok(ended) => Ok((permit, ended)),
        Err(limit) => {
            let call = deadline::cut_off(limit, own, permit.slow_after());
            chosen.inspect(|chosen| chosen.end(&call));
            permit.report(call);
            Err(limit)
        }
    }
}

impl Client {
    /// Returns a handle for the calls to one service.
    #[must_use]
    pub fn service(&self, path: impl AsRef<str>) -> Service {
        let path = path.as_ref();
        // If the table is full, only this handle holds the entry.
        let entry = self.entry(path).cloned().unwrap_or_else(|| Arc::new(self.unlisted_entry(path)));
        Service::new(self.clone(), entry)
    }

    /// Acquires a permit for `service`. By default, if no agent answers, the permit is [`crate::Standing::Unguarded`].
    ///
    /// # Errors
    /// [`Rejected`] if the agent rejects the call.
    pub async fn acquire(&self, service: &str) -> Result<Permit<'_>, Rejected> {
        self.acquire_with(service, AcquireOptions::default()).await
    }

    /// Like [`Self::acquire`], with options for this call.
    ///
    /// # Errors
    /// [`Rejected`] if the agent rejects the call.
    pub async fn acquire_with(&self, service: &str, options: AcquireOptions) -> Result<Permit<'_>, Rejected> {
        match self.entry(service) {
            Some(entry) => Acquire::new(self, entry, options).await,
            None => self.service(service).acquire_with(options).await.map(Permit::into_owned),
        }
    }

    /// Runs a guarded call to `service`. See [`Service::call`].
    ///
    /// # Errors
    /// [`CallError`] says whether the call was rejected, took too long, or failed.
    pub async fn call<T, E>(
        &self,
        service: &str,
        future: impl Future<Output = Result<T, E>>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.service(service).call(future, classify).await
    }

    /// Runs a guarded call to `service`, and returns its own result. See [`Service::run`].
    ///
    /// # Errors
    /// The outer error says that the call was rejected, or took too long.
    pub async fn run<T, E: AsError<How>, How>(
        &self,
        service: &str,
        future: impl Future<Output = Result<T, E>>,
    ) -> Result<Result<T, E>, GuardError> {
        self.service(service).run(future).await
    }

    /// Adds a call that the simulator has allowed to the request scope, if any. The permit reports only to that.
    #[doc(hidden)]
    pub fn add_to_request(&self, service: &str) -> Option<Permit<'static>> {
        let (scope, Service { entry, .. }) = (RequestScope::current()?, self.service(service));
        scope.count_call(&entry);
        Some(Permit::unreported(self, &entry).in_request(scope))
    }

    /// Returns the page's decision without a borrow, or else a future that asks the agent.
    #[cfg(any(feature = "reqwest", feature = "tower"))]
    #[inline]
    pub(crate) fn hold(&self, path: &str) -> Result<Result<HeldPermit, Rejected>, BoxFuture<'static, Owned>> {
        if crate::request::is_inside()
            && let Some(decided) = self.hold_in_request(path)
        {
            return decided;
        }
        if super::nesting::is_inside()
            && let Some(outer) = super::nesting::enclosing(self, path)
        {
            let Service { client, entry } = self.service(path);
            let asking = super::acquire::inside(outer, self, &entry, AcquireOptions::default());
            return Err(Box::pin(async move {
                asking.await.inspect_err(|rejected| client.notify_rejected(&entry, rejected))
            }));
        }
        let entry = self.entry(path);
        if super::holder::is_any_registered()
            && let Some(permit) = entry.and_then(|entry| Permit::of_holder(self, entry))
        {
            return Ok(Ok(permit.into_held()));
        }
        let pick = match entry.map(|entry| (entry, self.decide_at_once(entry, MeasuredBy::Library))) {
            Some((entry, PageDecision::Go(pass))) => {
                return Ok(Ok(HeldPermit::Passed(PageCall::new(Arc::clone(entry), pass))));
            }
            Some((entry, PageDecision::Reject { word, until })) => {
                return Ok(Err(self.reject_by_page(entry, word, until)));
            }
            Some((_, PageDecision::Ask(pick))) => pick,
            None => Pick::Agent,
        };
        let service = self.service(path);
        Err(Box::pin(async move { service.acquire().for_guard().decided(pick).await.map(Permit::into_owned) }))
    }

    #[cfg(any(feature = "reqwest", feature = "tower"))]
    #[cold]
    fn hold_in_request(&self, path: &str) -> Option<Result<Result<HeldPermit, Rejected>, BoxFuture<'static, Owned>>> {
        let service = self.service(path);
        let decided = service.acquire().for_guard().in_request()?.map(|answer| answer.map(Permit::into_held));
        let notify = move |rejected: &Rejected| service.client.notify_rejected(&service.entry, rejected);
        Some(match decided {
            Ok(answer) => Ok(answer.inspect_err(notify)),
            Err(asking) => Err(Box::pin(async move { asking.await.inspect_err(notify) })),
        })
    }
}

/// The result of an acquire, with an owned permit.
#[cfg(any(feature = "reqwest", feature = "tower"))]
type Owned = Result<Permit<'static>, Rejected>;
