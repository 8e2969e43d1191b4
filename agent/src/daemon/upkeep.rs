//! Background tasks: saving state and keys, reloading the configuration, and feeding the watchdog.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Request, Response};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::{Config, Update};
use crate::mail::{Mail, Published, SavedPage};
use crate::seal::keyring::Ring;
use crate::storage::saved::Saved;

/// A supervisor that kills the agent when its heartbeats stop.
pub struct Watchdog {
    /// The heartbeat interval.
    pub every: Duration,
    /// Sends a heartbeat.
    pub feed: Box<dyn Fn() + Send>,
}

/// State that is kept across restarts.
pub struct Persistence {
    /// The state that the previous run saved, and its age.
    pub before: Option<(Saved, Duration)>,
    /// Saves the state. May block.
    pub save: Arc<dyn Fn(Saved) + Send + Sync>,
}

/// How to reload the configuration.
#[derive(Clone)]
pub struct Reload {
    /// Reads and validates the configuration. May block.
    pub read: Arc<dyn Fn() -> Result<Config, String> + Send + Sync>,
    /// Signals that a reload was requested.
    pub wanted: Arc<Notify>,
}

/// Saves the operators' changes to the keyring and returns whether that succeeded. May block.
pub type KeepKeys = Arc<dyn Fn(&Ring) -> bool + Send + Sync>;

/// Feeds the watchdog for as long as the driver answers.
pub(super) async fn feed_watchdog(watchdog: Watchdog, mailbox: mpsc::Sender<Mail>, stop: CancellationToken) {
    while stop.run_until_cancelled(sleep(watchdog.every)).await.is_some() {
        if ask(&mailbox, Request::Members).await.is_none() {
            return;
        }
        (watchdog.feed)();
    }
}

/// Sends an internal request to the driver. Returns `None` if the driver has stopped.
pub(super) async fn ask(mailbox: &mpsc::Sender<Mail>, request: Request) -> Option<Response> {
    let (answer, answered) = oneshot::channel();
    mailbox.send(Mail::Question { uid: None, service: None, request, answer }).await.ok()?;
    answered.await.ok()
}

/// Saves the state twice a minute and at shutdown.
pub(super) async fn save_state(
    save: Arc<dyn Fn(Saved) + Send + Sync>,
    mailbox: mpsc::Sender<Mail>,
    stop: CancellationToken,
) {
    loop {
        let goes_on = stop.run_until_cancelled(sleep(SAVE_EVERY)).await.is_some();
        let Some(saved) = gather(&mailbox).await else { return };
        let saved = Saved { ended: !goes_on, ..saved };
        let save = Arc::clone(&save);
        // `save` logs its own errors.
        tokio::task::spawn_blocking(move || save(saved)).await.ok();
        if !goes_on {
            return;
        }
    }
}

/// Saves the keys whenever they change, until the driver stops. A failed write is retried.
pub(super) async fn keep_keys(keep: KeepKeys, mut kept: Option<Ring>, mut published: watch::Receiver<Published>) {
    while !matches!(timeout(SAVE_EVERY, published.changed()).await, Ok(Err(_gone))) {
        let now = published.borrow_and_update().keys.as_ref().map(|keys| Arc::clone(&keys.ring));
        if let Some(ring) = now.filter(|ring| kept.as_ref() != Some(&**ring)) {
            let (keep, written) = (Arc::clone(&keep), Arc::clone(&ring));
            if tokio::task::spawn_blocking(move || keep(&written)).await.unwrap_or_default() {
                kept = Some(Ring::clone(&ring));
            }
        }
    }
}

/// Collects the state to save, page by page. Returns `None` if the driver has stopped.
async fn gather(mailbox: &mpsc::Sender<Mail>) -> Option<Saved> {
    let ask = async |after| {
        let (answer, answered) = oneshot::channel();
        mailbox.send(Mail::Save { after, answer }).await.ok()?;
        answered.await.ok()
    };
    let SavedPage { saved: mut all, mut next } = ask(None).await?;
    while next.is_some() {
        let page = ask(next).await?;
        all.services.extend(page.saved.services);
        next = page.next;
    }
    Some(all)
}

/// Reads the configuration on each reload request and hands it to the driver.
pub(super) async fn reload_config(
    reload: Reload,
    mut config: watch::Receiver<Arc<Config>>,
    mailbox: mpsc::Sender<Mail>,
    stop: CancellationToken,
) {
    while stop.run_until_cancelled(reload.wanted.notified()).await.is_some() {
        if mailbox.send(Mail::Reading).await.is_err() {
            return;
        }
        let previous = Arc::clone(&config.borrow_and_update());
        let (read, current) = (Arc::clone(&reload.read), Arc::clone(&previous));
        let read = tokio::task::spawn_blocking(move || read().map(|new| Update::new(new, &current))).await;
        let read = read.unwrap_or_else(|death| Err(format!("reading the configuration failed: {death}")));
        let is_valid = read.is_ok();
        if mailbox.send(Mail::Configure(read)).await.is_err() {
            return;
        }
        if is_valid && config.changed().await.is_ok() {
            // Freeing a large configuration takes milliseconds.
            tokio::task::spawn_blocking(move || drop(previous));
        }
    }
}

/// How often the state is saved, and so the most that a crash can lose.
const SAVE_EVERY: Duration = Duration::from_secs(30);
