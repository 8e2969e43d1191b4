//! What goes on beside the agent's work: it writes down what is to outlive it, reads its configuration again, and shows that it
//! is alive.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Request, Response};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::mail::{Mail, Published, SavedPage};
use crate::seal::keyring::Ring;
use crate::storage::saved::Saved;

/// Somebody who ends an agent that gives no sign of life.
pub struct Watchdog {
    /// How often it wants one.
    pub every: Duration,
    /// Gives it one.
    pub feed: Box<dyn Fn() + Send>,
}

/// What outlives an agent.
pub struct Memory {
    /// What the last life left, and how long ago.
    pub before: Option<(Saved, Duration)>,
    /// Writes down what this one leaves. It may take its time.
    pub save: Arc<dyn Fn(Saved) + Send + Sync>,
}

/// How a configuration is read again.
#[derive(Clone)]
pub struct Reload {
    /// Reads it; what is wrong with it. It may take its time.
    pub read: Arc<dyn Fn() -> Result<Config, String> + Send + Sync>,
    /// Says that it is to be read.
    pub wanted: Arc<Notify>,
}

/// Writes down a ring of keys; whether that worked.
pub type KeepKeys = Arc<dyn Fn(&Ring) -> bool + Send + Sync>;

/// Gives a sign of life whenever the driver has answered.
pub(super) async fn stay_alive(watchdog: Watchdog, mailbox: mpsc::Sender<Mail>, stop: CancellationToken) {
    while stop.run_until_cancelled(sleep(watchdog.every)).await.is_some() {
        if ask(&mailbox, Request::Members).await.is_none() {
            return;
        }
        (watchdog.feed)();
    }
}

/// What the driver answers to a question of the agent's own; nothing if it is gone.
pub(super) async fn ask(mailbox: &mpsc::Sender<Mail>, request: Request) -> Option<Response> {
    let (answer, answered) = oneshot::channel();
    mailbox.send(Mail::Question { uid: None, service: None, request, answer }).await.ok()?;
    answered.await.ok()
}

/// Writes down what is to outlive the agent: twice a minute, and at its end.
pub(super) async fn remember(
    save: Arc<dyn Fn(Saved) + Send + Sync>,
    mailbox: mpsc::Sender<Mail>,
    stop: CancellationToken,
) {
    loop {
        let goes_on = stop.run_until_cancelled(sleep(SAVE_EVERY)).await.is_some();
        let Some(saved) = gather(&mailbox).await else { return };
        let saved = Saved { ended: !goes_on, ..saved };
        let save = Arc::clone(&save);
        // What could not be written is said by who writes it.
        tokio::task::spawn_blocking(move || save(saved)).await.ok();
        if !goes_on {
            return;
        }
    }
}

/// Writes down the keys whenever they have changed, until the driver is gone. What could not be written is tried again.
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

/// All that is to outlive the agent, asked for page by page; nothing if the driver is gone.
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

/// Reads the configuration whenever that is wanted, and hands it to the driver.
pub(super) async fn read_again(reload: Reload, mailbox: mpsc::Sender<Mail>, stop: CancellationToken) {
    while stop.run_until_cancelled(reload.wanted.notified()).await.is_some() {
        if mailbox.send(Mail::Reading).await.is_err() {
            return;
        }
        let read = Arc::clone(&reload.read);
        let read = tokio::task::spawn_blocking(move || read().map(Box::new)).await;
        let read = read.unwrap_or_else(|death| Err(format!("reading the configuration failed: {death}")));
        if mailbox.send(Mail::Configure(read)).await.is_err() {
            return;
        }
    }
}

/// How often it is written down what is to outlive the agent: a crash costs no more than that.
const SAVE_EVERY: Duration = Duration::from_secs(30);
