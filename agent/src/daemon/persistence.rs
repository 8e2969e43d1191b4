//! The task that saves the state: at once what operators have changed, and everything twice a minute.
//!
//! The driver hands over a small page at a time, and another thread encodes and writes it. So a save neither delays an
//! answer nor holds a copy of the state.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::mail::{Mail, SavePart, SavedPage};
use crate::runner::Runner;
use crate::storage::{Loaded, MemoryDisk, Scope, Store};

/// State that is kept across restarts.
pub struct Persistence {
    pub(super) loaded: Loaded,
    /// The time since the loaded state was saved. Zero if the wall clock is behind that moment.
    pub(super) away: Duration,
    pub(super) saver: Saver,
}

pub(super) struct Saver {
    store: Arc<Mutex<Store>>,
    runner: Runner,
    /// Signals that an operator has changed something.
    pub(super) wanted: Arc<Notify>,
}

impl Persistence {
    /// Loads the state file. `now_ms` is the wall clock in milliseconds since 1970.
    pub fn in_files(state: PathBuf, keys: PathBuf, node: &str, now_ms: u64) -> Self {
        Self::new(Store::open(state, keys, node), Runner::Blocking, now_ms)
    }

    /// Loads a simulated disk.
    pub fn in_memory(disk: &MemoryDisk, node: &str, now_ms: u64) -> Self {
        Self::new(Store::in_memory(disk, node), Runner::Inline, now_ms)
    }

    fn new((store, loaded): (Store, Loaded), runner: Runner, now_ms: u64) -> Self {
        let away = Duration::from_millis(loaded.saved.as_ref().map_or(0, |saved| now_ms.saturating_sub(saved.at_ms)));
        Self { loaded, away, saver: Saver { store: Arc::new(Mutex::new(store)), runner, wanted: Arc::default() } }
    }
}

impl Saver {
    /// Saves until `drained` is cancelled. The last complete save is made at `stop`; commands that are still in flight
    /// then are saved after it.
    pub(super) async fn run(self, mailbox: mpsc::Sender<Mail>, stop: CancellationToken, drained: CancellationToken) {
        // The first save marks the agent as running, and shows at once whether the directory is writable.
        let mut next = Instant::now();
        let mut has_ended = false;
        loop {
            let scope = tokio::select! {
                biased;
                () = stop.cancelled(), if !has_ended => {
                    has_ended = true;
                    Scope::Complete
                }
                () = sleep_until(next), if !has_ended => {
                    next = Instant::now() + SAVE_INTERVAL;
                    Scope::Complete
                }
                () = self.wanted.notified() => Scope::Partial,
                () = drained.cancelled() => break,
            };
            let Some(report) = self.save(&mailbox, scope, has_ended).await else { break };
            if mailbox.send(report).await.is_err() {
                break;
            }
        }
        // A database that was closed needs no repair when it is opened.
        self.with_store(|store| {
            store.abandon();
            Ok(())
        })
        .await
        .ok();
    }

    /// Returns the report for the driver, or `None` if the driver has stopped.
    async fn save(&self, mailbox: &mpsc::Sender<Mail>, wanted: Scope, has_ended: bool) -> Option<Mail> {
        let scope = self.with_store(move |store| store.begin(wanted)).await;
        let part = if scope == Ok(Scope::Complete) { SavePart::Agent } else { SavePart::Commands };
        let mut first = fetch(mailbox, part).await?;
        first.saved.ended = has_ended;
        let revision = first.revision;
        // The keys have their own file, so they are saved even if the state cannot be.
        let keys = match first.keys.take() {
            Some(ring) => self.with_store(move |store| store.save_keys(&ring)).await,
            None => Ok(()),
        };
        let state = match scope {
            Ok(scope) => self.write(mailbox, scope, first).await,
            Err(why) => Err(why),
        };
        Some(Mail::Saved { revision, result: keys.and(state) })
    }

    async fn write(&self, mailbox: &mpsc::Sender<Mail>, scope: Scope, first: SavedPage) -> Result<(), String> {
        let mut at_ms = first.saved.at_ms;
        self.with_store(move |store| store.stage(first.saved, scope == Scope::Complete)).await?;
        let mut part = (scope == Scope::Complete).then_some(SavePart::Services { after: None });
        while let Some(wanted) = part {
            let page = fetch(mailbox, wanted).await.ok_or("the agent has stopped")?;
            at_ms = page.saved.at_ms;
            part = page.next.map(|last| SavePart::Services { after: Some(last) });
            self.with_store(move |store| store.stage(page.saved, false)).await?;
        }
        self.with_store(move |store| store.commit(scope, at_ms)).await
    }

    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let store = Arc::clone(&self.store);
        self.runner.run(move || work(&mut store.lock().unwrap_or_else(PoisonError::into_inner))).await
    }
}

async fn fetch(mailbox: &mpsc::Sender<Mail>, part: SavePart) -> Option<SavedPage> {
    let (answer, answered) = oneshot::channel();
    mailbox.send(Mail::Save { part, answer }).await.ok()?;
    answered.await.ok()
}

/// The time between two periodic saves.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
