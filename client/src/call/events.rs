//! Finds the events for the listener.
//!
//! The page signals no changes, so the listener's thread polls it. A call that asks the agent looks too, because a probe
//! may be over before the next poll. `Client::watch` would miss no transition, but it reports each level of a path
//! apart, for the whole host.

use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Runtime};

use crate::client::Client;
use crate::error::Rejected;
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::owner::WeakClient;
use crate::listener::{BreakerEvent, Listener, SeenState, StateChange};
use crate::wire::{State, Word};

impl Client {
    /// Sets the listener of this client and its clones, and replaces any earlier one. It receives each rejection, and
    /// the state changes of the services that the client has used, including changes that other processes cause. States
    /// are read ten times a second, so a state that lasts less long may be missed. A panic in the listener affects no
    /// call.
    ///
    /// # Errors
    /// If the thread that delivers the changes cannot be started.
    pub fn set_listener(&self, listener: impl Fn(BreakerEvent<'_>) + Send + Sync + 'static) -> std::io::Result<()> {
        let (changes, queued) = sync_channel(QUEUED_MAX);
        let listener = Arc::new(Listener { callback: Box::new(listener), changes });
        let poller = Poller { client: self.downgrade(), listener: Arc::downgrade(&listener), next: 0 };
        std::thread::Builder::new().name("breaker-events".into()).spawn(move || poller.run(&queued))?;
        for entry in self.entries() {
            *entry.seen() = self.page_state(entry).map_or(SeenState::Unknown, SeenState::Known);
        }
        self.listener().replace(Some(listener));
        Ok(())
    }

    /// Removes the listener, and ends its thread.
    pub fn remove_listener(&self) {
        self.listener().replace(None);
    }

    /// Builds the page's rejection of a call, and tells the listener.
    #[inline(always)]
    pub(crate) fn reject_by_page(&self, entry: &ServiceEntry, word: Word, until: u64) -> Rejected {
        #[cfg(feature = "fallback")]
        super::inner_outcome::record_rejection();
        // A copy for the listener lets the result stay in registers.
        if self.listener().is_set() {
            self.notify_rejected(entry, &Rejected::by_page(word, until));
        }
        Rejected::by_page(word, until)
    }

    #[cold]
    pub(crate) fn notify_rejected(&self, entry: &ServiceEntry, rejected: &Rejected) {
        #[cfg(feature = "fallback")]
        super::inner_outcome::record_rejection();
        if let Some(listener) = self.listener().current() {
            self.observe(entry, || None);
            listener.deliver(BreakerEvent::Rejected { service: entry.path(), rejected });
        }
    }

    /// Tells the listener if the state has changed: that on the page, or else the one from `otherwise`.
    pub(crate) fn observe(&self, entry: &ServiceEntry, otherwise: impl FnOnce() -> Option<State>) {
        let Some(listener) = self.listener().current() else { return };
        // Reading under the lock keeps concurrent observations in order.
        let mut seen = entry.seen();
        if let Some(state) = self.page_state(entry).or_else(otherwise) {
            listener.observe(entry.path(), &mut seen, state);
        }
    }

    /// Records that the agent has allowed a call without restrictions.
    pub(crate) fn observe_unrestricted(&self, entry: &ServiceEntry) {
        if self.listener().is_set()
            && let seen @ SeenState::Unknown = &mut *entry.seen()
        {
            *seen = SeenState::Unrestricted;
        }
    }
}

/// The listener's thread. It keeps neither the client nor the listener alive.
struct Poller {
    client: WeakClient,
    listener: Weak<Listener>,
    /// Where the next poll continues among the services that are not on the page.
    next: usize,
}

impl Poller {
    fn run(mut self, queued: &Receiver<StateChange>) -> Option<()> {
        let timers = Builder::new_current_thread().enable_time().build().expect("invariant: timers need no resources");
        let mut due = Instant::now();
        loop {
            let change = queued.recv_timeout(due.saturating_duration_since(Instant::now()));
            let listener = self.listener.upgrade()?;
            if let Ok(StateChange { service, from, to }) = change {
                listener.deliver(BreakerEvent::StateChanged { service: &service, from, to });
            }
            if Instant::now() >= due {
                self.poll(&Client::of(&self.client)?, &timers);
                due = Instant::now() + POLL_INTERVAL;
            }
        }
    }

    /// Reads the page, and asks for some of the services that are not on it. That also reconnects.
    fn poll(&mut self, client: &Client, timers: &Runtime) {
        let mut missing = Vec::new();
        for entry in client.entries() {
            client.observe(entry, || {
                missing.push(entry);
                None
            });
        }
        // Asking would bring back a service that the agent has evicted.
        if client.liveness().is_live() {
            missing.retain(|entry| !entry.was_located_on(client.tally().connections.read()));
        }
        for _ in 0..missing.len().min(ASKED_MAX) {
            self.next = (self.next + 1) % missing.len();
            if timers.block_on(client.read_state(missing[self.next])).is_err() {
                for entry in missing {
                    client.observe(entry, || client.local_state(entry));
                }
                return;
            }
        }
    }
}

/// Soon enough for a log or a health page, and too rare to cost anything.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The most services that one poll asks the agent about.
const ASKED_MAX: usize = 8;

/// The most changes that wait for a slow listener.
const QUEUED_MAX: usize = 1_024;
