//! The same for threads without tokio.
//!
//! What the page decides is decided in the calling thread; the rest is done by a thread of the client's own, which all its
//! handles share and which ends with the last of them, when all reports are told. After a `fork` that thread is the parent's:
//! the child needs a client of its own, and calls through the old one go unguarded where the agent would have to be asked.

use std::convert::Infallible;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use tokio::runtime::{Builder, Handle};

use crate::acquire::Acquire;
use crate::client::FLUSH_TIMEOUT;
use crate::error::{AskError, CallError, Rejected};
use crate::options::{AcquireOptions, Options};
use crate::permit::Permit;
use crate::transport::Connector;
use crate::wire::{CallReport, Outcome};

/// A handle to the agent of this host.
#[derive(Clone, Debug)]
pub struct Client {
    // Gone before the thread is waited for, which ends when nobody can ask it.
    client: crate::Client,
    thread: Arc<Thread>,
}

/// The calls to one service. Cheap to clone; keep one per service.
#[derive(Clone, Debug)]
pub struct Service {
    service: crate::Service,
    thread: Arc<Thread>,
}

/// The thread that does what the page does not decide. The last handle waits for what it has to tell: a program that ends
/// with a failed call would else never tell it.
#[derive(Debug)]
struct Thread {
    runtime: Handle,
    /// Nothing is said there but that it has ended.
    ended: Mutex<Receiver<Infallible>>,
    process: u32,
}

impl Thread {
    fn is_of_another_process(&self) -> bool {
        std::process::id() != self.process
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        if !self.is_of_another_process()
            && let Ok(ended) = self.ended.get_mut()
        {
            // It disconnects; or an owned permit is still about, or the agent does not listen.
            let _ = ended.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

impl Client {
    /// A client of the agent in one of the default places (see [`crate::socket_path`]).
    ///
    /// # Errors
    /// If the system has no thread for it.
    pub fn connect_default() -> std::io::Result<Self> {
        let environment = crate::socket_path::Environment::of_process();
        Self::connect_with(Connector::default_places(&environment), &Options::default())
    }

    /// A client with its own way to connect and its own options.
    ///
    /// # Errors
    /// If the system has no thread for it.
    pub fn connect_with(connector: Connector, options: &Options) -> std::io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (client, link) = crate::Client::unspawned(connector, options);
        let (ending, ended) = sync_channel(0);
        thread::Builder::new().name("breaker-client".into()).spawn(move || {
            runtime.block_on(link);
            drop(ending);
        })?;
        let thread = Thread { runtime: handle, ended: Mutex::new(ended), process: std::process::id() };
        Ok(Self { client, thread: Arc::new(thread) })
    }

    /// A handle for the calls to one service.
    #[must_use]
    pub fn service(&self, path: impl AsRef<str>) -> Service {
        Service { service: self.client.service(path), thread: Arc::clone(&self.thread) }
    }

    /// Waits until the agent has taken all calls reported so far, 100 ms at most. Dropping the last handle does the same; a client
    /// in a `static` is never dropped, and a program that ends by `std::process::exit` drops nothing.
    ///
    /// # Errors
    /// Why the agent may not have heard of all.
    pub fn flush(&self) -> Result<(), AskError> {
        if self.thread.is_of_another_process() {
            return Err(AskError::NoAgent(FORKED.into()));
        }
        self.thread.runtime.block_on(self.client.flush())
    }

    /// The client itself, for everything that is not on a call's path.
    #[must_use]
    pub fn client(&self) -> &crate::Client {
        &self.client
    }
}

impl Service {
    /// May a call go ahead? Without an agent's word it may. Waits for the agent at most as long as the client's deadline.
    ///
    /// # Errors
    /// [`Rejected`] if the call is refused.
    ///
    /// # Panics
    /// Within a task of tokio, which must not wait like this: use [`crate::Service`] there.
    #[inline]
    pub fn acquire(&self) -> Result<Permit<'_>, Rejected> {
        self.acquire_with(AcquireOptions::default())
    }

    /// The same, with options for this call.
    ///
    /// # Errors
    /// [`Rejected`] if the call is refused.
    #[inline]
    pub fn acquire_with(&self, options: AcquireOptions) -> Result<Permit<'_>, Rejected> {
        let acquire: Acquire<'_> = self.service.acquire_with(options);
        match acquire.at_once() {
            Ok(Ok(permit)) => Ok(permit),
            // Nobody here would notice that the page is no longer kept.
            Ok(Err(_)) if self.thread.is_of_another_process() => {
                Ok(self.service.acquire_with(options).unguarded(FORKED))
            }
            Ok(refused) => refused,
            // Nobody would end the wait.
            Err(acquire) if self.thread.is_of_another_process() => Ok(acquire.unguarded(FORKED)),
            Err(acquire) => self.thread.runtime.block_on(acquire),
        }
    }

    /// Asks, runs `call`, and reports as `classify` says, with the time it took. Nothing can stop a call that runs in this
    /// thread; one that took longer than the policy gives it is reported as a timeout.
    ///
    /// # Errors
    /// [`CallError`] says whether the call was refused or failed.
    pub fn call<T, E>(
        &self,
        call: impl FnOnce() -> Result<T, E>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        let permit = self.acquire().map_err(CallError::Rejected)?;
        let limit = permit.call_timeout();
        let began = limit.map(|_| Instant::now());
        let ended = call();
        let took = began.map(|began| began.elapsed());
        match (limit, took) {
            (Some(limit), Some(took)) if took > limit => permit.report(CallReport::of(Outcome::Timeout).took(took)),
            _ => permit.report(classify(&ended)),
        }
        ended.map_err(CallError::Failed)
    }

    /// Its path.
    #[must_use]
    pub fn path(&self) -> &str {
        self.service.path()
    }
}

const FORKED: &str = "a forked process needs a client of its own";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permit::Standing;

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
