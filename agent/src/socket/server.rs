//! Takes connections from the listener, numbers them, and keeps a task for each until it ends.
//!
//! The accept loop decides only whether another connection fits and when to stop. It never waits for a client: one over
//! the limit gets an eight-byte refusal, which fits in any fresh socket, or is just closed. After a failed accept
//! (usually for lack of file descriptors) the loop pauses, because the connection is still pending and an immediate
//! retry would spin.
//!
//! **Invariant:** no session outlives `run`, and none dies unnoticed.

use std::io;
use std::time::Duration;

use breaker_client::wire::Greeting;
use futures_util::FutureExt;
use tokio::io::AsyncWriteExt;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::listener::{Listener, Stream};
use super::session::{self, ClientIdentity, Links};
use crate::counters::Counters;
use crate::mail::{ConnectionId, MAILBOX_MAX};

/// Serves every connection that the listener hands out, until `links.shutdown` says stop. Those beyond
/// `connections_max` are refused.
///
/// Then it closes the listener, lets the sessions answer what they have read for at most [`DRAIN_MAX`], and cuts off
/// the rest.
pub async fn run<L: Listener>(listener: L, connections_max: usize, links: Links) {
    let mut server =
        Server { links, connections_max, cut: CancellationToken::new(), sessions: JoinSet::new(), arrivals: 0 };
    server.accept_until_shutdown(listener).await;
    server.drain().await;
}

struct Server {
    links: Links,
    connections_max: usize,
    /// Ends the sessions that did not end by themselves.
    cut: CancellationToken,
    sessions: JoinSet<()>,
    /// Connections served so far; the next one's number.
    arrivals: u64,
}

impl Server {
    async fn accept_until_shutdown<L: Listener>(&mut self, mut listener: L) {
        let mut pause_until = None;
        loop {
            // Shutdown comes first. Ended sessions are reaped before a new connection is checked against the limit.
            tokio::select! {
                biased;
                () = self.links.shutdown.cancelled() => return,
                Some(ended) = self.sessions.join_next() => notice(ended, &self.links.counters),
                accepted = accept(&mut listener, pause_until) => match accepted {
                    Ok((stream, uid)) => {
                        pause_until = None;
                        let reserve = uid.filter(|uid| listener.has_reserve_for(*uid)).map_or(0, |_| KEPT_FOR_ROOT);
                        self.admit(stream, uid, self.connections_max + reserve);
                    }
                    Err(error) => {
                        self.links.counters.server_accept_errors.one();
                        if pause_until.is_none() {
                            tracing::warn!(%error, "cannot accept connections; retrying");
                        }
                        pause_until = Some(Instant::now() + ACCEPT_PAUSE);
                    }
                },
            }
        }
    }

    fn admit<S: Stream>(&mut self, stream: S, uid: Option<u32>, slots: usize) {
        self.links.counters.connections_accepted.one();
        if self.sessions.len() >= slots {
            self.links.counters.connections_refused_full.one();
            return refuse(stream);
        }
        let caller = ClientIdentity { connection: ConnectionId(self.arrivals), uid };
        self.arrivals += 1;
        self.sessions.spawn(session::serve(stream, caller, self.links.clone(), self.cut.clone()));
    }

    async fn drain(mut self) {
        if timeout(DRAIN_MAX, self.join_all()).await.is_ok() {
            return;
        }
        self.cut.cancel();
        if timeout(CUT_MAX, self.join_all()).await.is_err() {
            // The driver is not accepting their `Gone` mail, and no longer needs it.
            self.sessions.shutdown().await;
        }
    }

    async fn join_all(&mut self) {
        while let Some(ended) = self.sessions.join_next().await {
            notice(ended, &self.links.counters);
        }
    }
}

async fn accept<L: Listener>(listener: &mut L, not_before: Option<Instant>) -> io::Result<(L::Stream, Option<u32>)> {
    if let Some(moment) = not_before {
        sleep_until(moment).await;
    }
    listener.accept().await
}

fn refuse<S: Stream>(mut stream: S) {
    // One attempt, no waiting: a fresh socket has room for eight bytes.
    stream.write_all(&Greeting::Full.to_hello()).now_or_never();
}

fn notice(ended: Result<(), JoinError>, counters: &Counters) {
    if let Err(error) = ended
        && error.is_panic()
    {
        counters.server_sessions_panicked.one();
        tracing::error!(%error, "a session panicked and its connection was closed; the agent keeps running");
    }
}

/// Most concurrent connections, if the limit of open files allows them. A host runs a few hundred calling processes
/// with one each, and the memory per connection (a frame, a batch, a page of answers) stays tolerable at this number.
pub const CONNECTIONS_MAX: usize = 1_024;

/// Extra connections reserved for root, so that an operator can still connect when an application leaks them.
pub const KEPT_FOR_ROOT: usize = 16;

const _: () =
    assert!(MAILBOX_MAX >= CONNECTIONS_MAX + KEPT_FOR_ROOT, "every connection may have a batch with the driver");

/// Longest time sessions may take to answer what they have read when the agent stops: the agent must be gone within
/// 5 s, and its farewell to the peers comes out of the same time.
pub const DRAIN_MAX: Duration = Duration::from_secs(2);

/// Longest time that cut-off sessions may take to tell the driver.
const CUT_MAX: Duration = Duration::from_millis(500);

/// The pause after a failed accept. Ten attempts a second cost nothing, and clients get in soon after descriptors are
/// free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[cfg(test)]
pub(crate) mod tests;
