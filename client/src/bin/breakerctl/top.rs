//! `top`: the services of all hosts, the most urgent first, redrawn every two seconds. The terminal is restored on any
//! exit.

use std::io::{Read, Write, stdout};
use std::os::fd::AsFd;
use std::time::Duration;

use breaker_client::views::{ServicesView, ViewRequest};
use breaker_client::{AskError, Client};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use super::cluster;
use super::exit::{CliError, Exit};
use super::screen::Screen;

/// Draws until `q` or a signal; only once if the output is not a terminal.
pub(crate) async fn top(client: &Client, screen: Screen) -> Result<Exit, CliError> {
    let failed = |error: std::io::Error| CliError::new(Exit::Other, format!("cannot draw on the terminal: {error}"));
    if screen.width.is_none() {
        stdout().write_all(cluster::all(&read(client, cluster::LIMIT).await?, screen, usize::MAX).as_bytes()).ok();
        return Ok(Exit::Ok);
    }
    let mut seen = read(client, ROWS_MAX).await?;
    let _terminal = TerminalGuard::take().map_err(failed)?;
    let mut keys = keys();
    let mut ends = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
    let [Ok(interrupt), Ok(terminate), Ok(hangup)] = &mut ends else {
        return Err(failed(std::io::ErrorKind::Other.into()));
    };
    let mut resized = signal(SignalKind::window_change()).map_err(failed)?;
    let mut beat = interval(EVERY);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = beat.tick() => seen = read(client, ROWS_MAX).await?,
            _ = resized.recv() => {}
            key = keys.recv() => if matches!(key, Some(b'q' | b'Q' | 27)) { return Ok(Exit::Ok) },
            _ = interrupt.recv() => return Ok(Exit::Ok),
            _ = terminate.recv() => return Ok(Exit::Ok),
            _ = hangup.recv() => return Ok(Exit::Ok),
        }
        let size = tcgetwinsize(stdout()).map_err(|error| failed(error.into()))?;
        let screen = Screen { width: Some(usize::from(size.ws_col).max(20)), ..screen };
        let rows = usize::from(size.ws_row).max(4);
        // Each line over the one before, so that nothing flickers.
        let text: String =
            cluster::all(&seen, screen, rows).lines().take(rows).map(|line| format!("{line}\x1b[K\r\n")).collect();
        let drawn = stdout().write_all(format!("\x1b[H{}\x1b[J", text.trim_end_matches("\r\n")).as_bytes());
        if drawn.and_then(|()| stdout().flush()).is_err() {
            return Ok(Exit::Ok);
        }
    }
}

async fn read(client: &Client, limit: u32) -> Result<ServicesView, AskError> {
    client.view(&ViewRequest::Services { limit }).await
}

/// Takes over the terminal and restores it on drop.
struct TerminalGuard(Option<Termios>);

impl TerminalGuard {
    fn take() -> std::io::Result<Self> {
        // The view also works without keyboard input.
        let before = tcgetattr(std::io::stdin()).ok();
        if let Some(mut modes) = before.clone() {
            modes.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
            tcsetattr(std::io::stdin().as_fd(), OptionalActions::Now, &modes)?;
        }
        stdout().write_all(b"\x1b[?1049h\x1b[?25l")?;
        Ok(Self(before))
    }
}

impl Drop for TerminalGuard {
    fn drop(&mut self) {
        // A failed write cannot be reported anywhere.
        let _ = stdout().write_all(b"\x1b[?25h\x1b[?1049l").and_then(|()| stdout().flush());
        if let Some(before) = &self.0 {
            let _ = tcsetattr(std::io::stdin().as_fd(), OptionalActions::Now, before);
        }
    }
}

/// The keys that are pressed. The thread ends with the process.
fn keys() -> mpsc::Receiver<u8> {
    let (to, from) = mpsc::channel(16);
    std::thread::spawn(move || {
        let mut key = [0];
        while std::io::stdin().read(&mut key).is_ok_and(|read| read == 1) && to.blocking_send(key[0]).is_ok() {}
    });
    from
}

/// How often it is drawn: often enough to see a service come back, seldom enough to read.
const EVERY: Duration = Duration::from_secs(2);

/// More services than a terminal has rows.
const ROWS_MAX: u32 = 300;
