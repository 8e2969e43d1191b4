//! A blocking client for threads without tokio.
//!
//! The calling thread reads the agent's decisions from shared memory. A background thread, shared by all handles, does
//! the rest. It ends once the last handle is dropped and all reports are sent. The thread does not survive a `fork`, so
//! the child needs its own client: calls through the inherited one go unguarded whenever they would need the agent.
//!
//! ```no_run
//! use breaker_client::CallReport;
//! use breaker_client::blocking::Client;
//!
//! # fn charge() -> std::io::Result<u64> { Ok(7) }
//! # fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let payments = Client::connect_default()?.service("payments");
//! let receipt = payments.call(charge, |result| match result {
//!     Ok(_) => CallReport::success(),
//!     Err(error) => CallReport::of_error(error, "connect"),
//! })?;
//! # let _ = receipt; Ok(())
//! # }
//! ```

mod choose;
#[cfg(feature = "fallback")]
mod fallback;
mod repeat;

use std::convert::Infallible;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;
use std::time::Instant;

use tokio::runtime::{Builder, Handle};

#[cfg(feature = "fallback")]
pub use self::fallback::WithFallback;
pub use self::repeat::Repeatable;
use crate::call::acquire::Acquire;
use crate::call::attempt::Attempt;
use crate::call::nesting::Scope;
use crate::call::permit::Permit;
use crate::call::retry::{Retries, RetryPolicy};
use crate::client::FLUSH_TIMEOUT;
use crate::connection::transport::Connector;
use crate::error::as_error::AsError;
use crate::error::{AskError, CallError, Rejected};
use crate::instances::ChosenCall;
use crate::listener::BreakerEvent;
use crate::local_breaker::LocalBreaker;
use crate::options::{AcquireOptions, Options};
use crate::pool::Size;
use crate::wire::{CallReport, Outcome, State};

/// A handle to the agent of this host.
#[derive(Clone, Debug)]
pub struct Client {
    // Dropped before `thread`, which ends only when no client is left.
    client: crate::Client,
    thread: Arc<Thread>,
}

/// A handle for the calls to one service. It is cheap to clone; keep one per service.
#[derive(Clone, Debug)]
pub struct Service {
    service: crate::Service,
    thread: Arc<Thread>,
}

/// The background thread. Dropping the last handle waits for pending reports; otherwise a program that exits after a
/// failed call would never report it.
#[derive(Debug)]
struct Thread {
    runtime: Handle,
    /// Disconnects when the thread ends.
    ended: Mutex<Receiver<Infallible>>,
    process: u32,
}

impl Thread {
    fn is_of_another_process(&self) -> bool {
        std::process::id() != self.process
    }

    /// Waits for a permit, and does not tell the listener.
    #[inline]
    fn complete<'s>(&self, service: &'s crate::Service, acquire: Acquire<'s>) -> Result<Permit<'s>, Rejected> {
        match acquire.at_once() {
            Ok(Ok(permit)) => Ok(permit),
            // After a fork no thread would notice that the page is stale.
            Ok(Err(_)) if self.is_of_another_process() => Ok(service.acquire().unguarded(FORKED)),
            Ok(rejected) => rejected,
            // After a fork no thread would end the wait.
            Err(acquire) if self.is_of_another_process() => Ok(acquire.unguarded(FORKED)),
            Err(acquire) => self.runtime.block_on(acquire.without_event()),
        }
    }

    /// Runs a future. Returns `None` after a fork, when no thread would end a wait.
    fn wait_for<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        (!self.is_of_another_process()).then(|| self.runtime.block_on(future))
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        if !self.is_of_another_process()
            && let Ok(ended) = self.ended.get_mut()
        {
            // Times out if an owned permit is still alive or the agent does not respond.
            let _ = ended.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

impl Client {
    /// Creates a client that looks for the agent in the default locations (see [`crate::connection::socket_path`]).
    ///
    /// # Errors
    /// If the background thread cannot be started.
    pub fn connect_default() -> std::io::Result<Self> {
        let environment = crate::connection::socket_path::Environment::of_process();
        Self::connect_with(Connector::default_locations(&environment), &Options::default())
    }

    /// Creates a client with a custom connector and options.
    ///
    /// # Errors
    /// If the background thread cannot be started.
    pub fn connect_with(connector: Connector, options: &Options) -> std::io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (client, link) = crate::Client::unspawned(connector, options);
        client.pool().ledger().resize(client.connector().workers().unwrap_or(Size::UNKNOWN));
        let (ending, ended) = sync_channel(0);
        thread::Builder::new().name("breaker-client".into()).spawn(move || {
            runtime.block_on(link);
            drop(ending);
        })?;
        let thread = Thread { runtime: handle, ended: Mutex::new(ended), process: std::process::id() };
        Ok(Self { client, thread: Arc::new(thread) })
    }

    /// See [`crate::Client::with_local_breaker`].
    #[must_use]
    pub fn with_local_breaker(self, settings: LocalBreaker) -> Self {
        Self { client: self.client.with_local_breaker(settings), ..self }
    }

    /// See [`crate::Client::with_workers`]. Without it or `BREAKERD_WORKERS`, the agent assumes a number.
    #[must_use]
    pub fn with_workers(self, workers: u32) -> Self {
        Self { client: self.client.with_workers(workers), ..self }
    }

    /// Sets how long a call may wait for its permit. See [`crate::Client::with_wait`].
    #[must_use]
    pub fn with_wait(self, wait: Duration) -> Self {
        Self { client: self.client.with_wait(wait), ..self }
    }

    /// See [`crate::Client::set_listener`].
    ///
    /// # Errors
    /// If the thread that delivers the changes cannot be started.
    pub fn set_listener(&self, listener: impl Fn(BreakerEvent<'_>) + Send + Sync + 'static) -> std::io::Result<()> {
        self.client.set_listener(listener)
    }

    /// Removes the listener, and ends its thread.
    pub fn remove_listener(&self) {
        self.client.remove_listener();
    }

    /// Returns a handle for the calls to one service.
    #[must_use]
    pub fn service(&self, path: impl AsRef<str>) -> Service {
        Service { service: self.client.service(path), thread: Arc::clone(&self.thread) }
    }

    /// Waits up to 100 ms until the agent has received all reports so far. Dropping the last handle does the same, but
    /// a client in a `static` is never dropped, and `std::process::exit` drops nothing.
    ///
    /// # Errors
    /// [`AskError`] if some reports may not have reached the agent.
    pub fn flush(&self) -> Result<(), AskError> {
        self.flush_timeout(FLUSH_TIMEOUT)
    }

    /// Like [`Self::flush`], but waits up to `timeout`. Use it in tests and on busy hosts.
    ///
    /// # Errors
    /// [`AskError`] if some reports may not have reached the agent. The wait ends early if there is no agent, or if
    /// it answers nothing for a second (or for [`Options::deadline`], if that is longer).
    pub fn flush_timeout(&self, timeout: Duration) -> Result<(), AskError> {
        if self.thread.is_of_another_process() {
            return Err(AskError::NoAgent(FORKED.into()));
        }
        self.thread.runtime.block_on(self.client.flush_timeout(timeout))
    }

    /// See [`crate::Client::serves`].
    pub fn serves(&self, service: &str) {
        if !self.thread.is_of_another_process() {
            self.client.serves(service);
        }
    }

    /// Returns the async client, for requests other than guarded calls, such as status queries.
    #[must_use]
    pub fn client(&self) -> &crate::Client {
        &self.client
    }
}

impl Service {
    /// Acquires a permit, blocking if the agent has to be asked ([`Options::deadline`]). By default the call goes ahead
    /// if no agent answers.
    ///
    /// # Errors
    /// [`Rejected`] if the call is rejected.
    ///
    /// # Panics
    /// Inside a tokio task, which must not block. Use [`crate::Service`] there.
    #[inline]
    pub fn acquire(&self) -> Result<Permit<'_>, Rejected> {
        self.acquire_with(AcquireOptions::default())
    }

    /// Like [`Self::acquire`], with options for this call.
    ///
    /// # Errors
    /// [`Rejected`] if the call is rejected.
    #[inline]
    pub fn acquire_with(&self, options: AcquireOptions) -> Result<Permit<'_>, Rejected> {
        self.wait_for(self.service.acquire_with(options))
    }

    #[inline]
    fn wait_for<'s>(&'s self, acquire: Acquire<'s>) -> Result<Permit<'s>, Rejected> {
        // The listener runs outside the runtime, so that it can use this client.
        let notify = |rejected: &Rejected| self.service.client().notify_rejected(self.service.entry(), rejected);
        self.thread.complete(&self.service, acquire).inspect_err(notify)
    }

    /// Acquires a permit, runs `call`, and reports the result of `classify` with the latency. A blocking call cannot be
    /// interrupted; if it exceeds the policy's timeout, it is reported as a timeout afterwards.
    ///
    /// # Errors
    /// [`CallError`] says whether the call was rejected or failed.
    pub fn call<T, E>(
        &self,
        call: impl FnOnce() -> Result<T, E>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        let permit = self.wait_for(self.service.acquire().for_guard()).map_err(CallError::Rejected)?;
        Self::run_permitted(permit, None, call, classify).map_err(CallError::Failed)
    }

    /// Like [`Self::call`] with [`CallReport::of_result`], but returns the call's own result unchanged. See
    /// [`crate::Service::run`].
    ///
    /// # Errors
    /// The outer error is a rejection.
    pub fn run<T, E: AsError<How>, How>(&self, call: impl FnOnce() -> Result<T, E>) -> Result<Result<T, E>, Rejected> {
        let permit = self.wait_for(self.service.acquire().for_guard())?;
        Ok(Self::run_permitted(permit, None, call, CallReport::of_result))
    }

    /// See [`crate::Service::call_with_retry`]. A call that succeeds after the policy's timeout is not retried.
    ///
    /// # Errors
    /// [`CallError`] of the last attempt.
    pub fn call_with_retry<T, E>(
        &self,
        policy: RetryPolicy,
        mut call: impl FnMut() -> Result<T, E>,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.repeat(policy, || self.attempt(&mut call, &classify))
    }

    fn repeat<T, E>(
        &self,
        policy: RetryPolicy,
        mut make_attempt: impl FnMut() -> Attempt<T, E>,
    ) -> Result<T, CallError<E>> {
        let mut retries = Retries::begin(&self.service, policy);
        loop {
            let attempt = retries.enclose(&mut make_attempt);
            let Some(pause) = retries.pause_after(&attempt) else { return attempt.result };
            thread::sleep(pause);
            retries.resume();
        }
    }

    /// Sets how long a call may wait for its permit. See [`crate::Client::with_wait`].
    #[must_use]
    pub fn with_wait(self, wait: Duration) -> Self {
        Self { service: self.service.with_wait(wait), ..self }
    }

    /// States the size of the service's own pool. See [`crate::Service::with_pool`].
    #[must_use]
    pub fn with_pool(self, size: u32) -> Self {
        Self { service: self.service.with_pool(size), ..self }
    }

    /// See [`crate::Service::state`].
    #[must_use]
    pub fn state(&self) -> Option<State> {
        self.thread.wait_for(self.service.state())?
    }

    fn attempt<T, E>(
        &self,
        call: impl FnOnce() -> Result<T, E>,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Attempt<T, E> {
        match self.wait_for(self.service.acquire().for_guard()) {
            Ok(permit) => Self::attempt_permitted(permit, None, call, classify),
            Err(rejected) => Attempt::not_made(CallError::Rejected(rejected)),
        }
    }

    fn attempt_permitted<T, E>(
        permit: Permit<'_>,
        chosen: Option<&ChosenCall>,
        call: impl FnOnce() -> Result<T, E>,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Attempt<T, E> {
        let (may_retry, mut report) = (permit.may_retry(), None);
        let result = Self::run_permitted(permit, chosen, call, |result| report.insert(classify(result)).clone());
        let report = report.or_else(|| Some(classify(&result)));
        Attempt { result: result.map_err(CallError::Failed), report, may_retry }
    }

    #[inline]
    fn run_permitted<T>(
        permit: Permit<'_>,
        chosen: Option<&ChosenCall>,
        call: impl FnOnce() -> T,
        classify: impl FnOnce(&T) -> CallReport,
    ) -> T {
        let limit = permit.call_timeout();
        let began = limit.map(|_| Instant::now());
        let mut scope = Scope::of_choice(permit.into_held(), chosen);
        let ended = scope.enclose(call);
        let permit = scope.into_permit();
        let took = began.map(|began| began.elapsed());
        let report = match (limit, took) {
            (Some(limit), Some(took)) if took > limit => CallReport::of(Outcome::Timeout).took(took),
            _ => classify(&ended),
        };
        chosen.inspect(|chosen| chosen.end(&report));
        permit.report(report);
        ended
    }

    /// Returns the service's path.
    #[must_use]
    pub fn path(&self) -> &str {
        self.service.path()
    }
}

const FORKED: &str = "a forked process must create its own client";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::permit::Standing;

    /// The thread that would end the wait is in another process.
    #[test]
    fn in_a_forked_process_no_call_waits_for_the_agent() {
        let client = Client::connect_with(Connector::path("/nowhere".as_ref()), &Options::default()).unwrap();
        let Client { client, thread } = client;
        let mut thread = Arc::into_inner(thread).unwrap();
        thread.process += 1;
        let forked = Client { client, thread: Arc::new(thread) }.service("payments");
        let permit = forked.acquire().unwrap();
        let Standing::Unguarded(AskError::NoAgent(why)) = permit.standing() else { panic!("{permit:?}") };
        assert!(why.contains("forked"), "{why}");
    }
}
