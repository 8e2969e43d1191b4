//! Background tasks: reloading the configuration, and feeding the watchdog.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Request, Response};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::config::{Config, Update};
use crate::mail::Mail;
use crate::runner::Runner;

/// A supervisor that kills the agent when its heartbeats stop.
pub struct Watchdog {
    /// The heartbeat interval.
    pub every: Duration,
    /// Sends a heartbeat.
    pub feed: Box<dyn Fn() + Send>,
}

/// How to reload the configuration.
#[derive(Clone)]
pub struct Reload {
    /// Reads and validates the configuration. May block.
    pub read: Arc<dyn Fn() -> Result<Config, String> + Send + Sync>,
    pub changed_files: ChangedFiles,
    /// Signals that a reload was requested.
    pub wanted: Arc<Notify>,
    pub runner: Runner,
}

/// Describes the changes to files that a configuration names, and that only a restart reads. May block.
type ChangedFiles = Arc<dyn Fn(&Config) -> Vec<String> + Send + Sync>;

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
        let (Reload { read, changed_files, .. }, current) = (reload.clone(), Arc::clone(&previous));
        let prepare = move || {
            let mut update = Update::new(read()?, &current);
            update.changed_files = changed_files(&update.config);
            Ok(update)
        };
        let read = reload.runner.run(prepare).await;
        let is_valid = read.is_ok();
        if mailbox.send(Mail::Configure(read)).await.is_err() {
            return;
        }
        if is_valid && config.changed().await.is_ok() {
            // Freeing a large configuration takes milliseconds.
            reload
                .runner
                .run(move || {
                    drop(previous);
                    Ok(())
                })
                .await
                .ok();
        }
    }
}
