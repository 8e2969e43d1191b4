//! Integration with a service manager such as systemd: socket activation, and the ready, watchdog and stopping
//! notifications. Without a service manager these do nothing.

use std::io;
use std::os::unix::net::UnixListener;

use breaker_agent::daemon::Watchdog;
use listenfd::ListenFd;
use sd_notify::NotifyState;

/// The agent's socket, if the manager has made it.
pub(super) fn socket() -> io::Result<Option<UnixListener>> {
    ListenFd::from_env().take_unix_listener(0)
}

/// Reports that the agent is ready.
pub(super) fn ready() {
    notify(NotifyState::Ready);
}

/// Returns the manager's watchdog, if it is enabled.
pub(super) fn watchdog() -> Option<Watchdog> {
    // Feed it twice as often as required, so that one delay is harmless.
    let every = sd_notify::watchdog_enabled()? / 2;
    Some(Watchdog { every, feed: Box::new(|| notify(NotifyState::Watchdog)) })
}

/// Waits for `end`, then reports that the agent is stopping.
pub(super) async fn notify_stopping(end: impl Future<Output = ()>) {
    end.await;
    notify(NotifyState::Stopping);
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}
