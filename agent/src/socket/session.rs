//! One connection of a client, from its hello to its end.
//!
//! A client says hello, the driver is told of the connection, client and driver converse (see `conversation`), and the
//! driver is told that the connection is gone. The line protocol is spoken by `lines`. A connection for a view or a
//! command is served by `view` instead, and the driver is not told of it.
//!
//! A name means one service for as long as a connection lasts, because the client keeps decisions and counts calls
//! under it. If a reload changes how its names resolve, the connection ends as in a shutdown, and the client reconnects.
//!
//! **Invariant:** after a mail `Connected` exactly one `Gone` follows, after everything else of the connection, however
//! the conversation ends: it is sent outside of what can panic or be cut short.

mod conversation;
mod lines;
mod names;
mod old_clients;
mod view;

use std::os::fd::OwnedFd;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::namespace::NAMESPACE_HELLO;
use breaker_client::views::VIEWS_VERSION;
use breaker_client::wire::{Greeting, HELLO_LEN, VERSIONS, VersionRange};
use futures_util::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::listener::Stream;
use crate::config::{Config, Namespace, Naming};
use crate::counters::Counters;
use crate::mail::{ConnectionId, Mail, OUTBOX_MAX};
use crate::views::Views;

pub use conversation::{IDLE_MAX, WRITE_STALL_MAX};
pub use old_clients::OldClients;

use conversation::Conversation;
use lines::LINES_VERSION;

/// What ties the socket edge to the rest of the agent.
#[derive(Clone, Debug)]
pub struct Links {
    pub mailbox: mpsc::Sender<Mail>,
    pub counters: Arc<Counters>,
    pub old_clients: Arc<OldClients>,
    /// Signals shutdown: sessions stop reading, and answer what they have read.
    pub shutdown: CancellationToken,
    /// The shared page, passed to every client whose stream can carry a file descriptor.
    pub page: Option<Arc<OwnedFd>>,
    pub views: Views,
    pub config: watch::Receiver<Arc<Config>>,
}

/// Whose connection it is.
#[derive(Clone, Copy, Debug)]
pub struct ClientIdentity {
    pub connection: ConnectionId,
    /// The client's user, if known.
    pub uid: Option<u32>,
}

/// What a client has said about its namespace.
enum StatedNamespace {
    /// Nothing, so it is in the agent's.
    Default,
    None,
    Named(Namespace),
}

impl StatedNamespace {
    fn naming(&self, config: &Config) -> Naming {
        match self {
            Self::Default => config.naming(None),
            Self::None => Naming::default(),
            Self::Named(namespace) => config.naming(Some(namespace)),
        }
    }
}

/// Serves one connection until it ends or `cut` is cancelled.
///
/// # Panics
/// Only by a bug of ours, and not before the driver was told that the connection is gone.
pub async fn serve<S: Stream>(mut stream: S, caller: ClientIdentity, links: Links, cut: CancellationToken) {
    let hello = greet(&mut stream, caller.uid, &links);
    let Some(Some((version, namespace))) = links.shutdown.run_until_cancelled(hello).await else { return };
    let naming = namespace.naming(&links.config.borrow());
    if version == VIEWS_VERSION {
        cut.run_until_cancelled(view::serve(stream, caller.uid, &naming, &links)).await;
        return;
    }

    let ClientIdentity { connection, uid } = caller;
    let (answers, outbox) = mpsc::channel(OUTBOX_MAX);
    let links = Links { shutdown: links.shutdown.child_token(), ..links };
    let (mailbox, shutdown) = (links.mailbox.clone(), links.shutdown.clone());
    let connected = Mail::Connected { connection, uid, outbox: answers };
    if mailbox.send(connected).await.is_err() {
        return;
    }
    let renaming = end_when_renamed(links.config.clone(), namespace, naming.clone(), &shutdown);
    let conversation = async {
        if version == LINES_VERSION {
            lines::serve(stream, connection, &naming, links).await;
        } else {
            Conversation::new(stream, connection, naming, links, outbox, Greeting::Welcome { version }).run().await;
        }
    };
    let conversation = async {
        tokio::select! {
            biased;
            () = renaming => {}
            () = conversation => {}
        }
    };
    let ended = AssertUnwindSafe(cut.run_until_cancelled(conversation)).catch_unwind().await;
    // This fails only if the driver has stopped.
    mailbox.send(Mail::Gone { connection, by_shutdown: shutdown.is_cancelled() }).await.ok();
    if let Err(panic) = ended {
        std::panic::resume_unwind(panic);
    }
}

/// Cancels `shutdown` once the configuration resolves names differently. It never returns.
async fn end_when_renamed(
    mut config: watch::Receiver<Arc<Config>>,
    stated: StatedNamespace,
    naming: Naming,
    shutdown: &CancellationToken,
) {
    if config.wait_for(|config| !stated.naming(config).agrees_with(&naming)).await.is_ok() {
        shutdown.cancel();
    }
    std::future::pending::<()>().await;
}

/// Reads the client's hello. Returns the negotiated version and the stated namespace, or `None` if the connection
/// should be closed.
async fn greet<S: Stream>(stream: &mut S, uid: Option<u32>, links: &Links) -> Option<(u16, StatedNamespace)> {
    let counters = &links.counters;
    let hello = match timeout(HELLO_MAX, read_hello(stream)).await {
        Ok(Ok(hello)) => hello,
        // A client that closes without a hello was only checking whether an agent is live.
        Ok(Err(_)) => return None,
        Err(_) => {
            counters.connections_hello_timeout.one();
            return None;
        }
    };
    let Some((theirs, namespace)) = hello else {
        counters.connections_bad_hello.one();
        return None;
    };
    if let Some(version) = VERSIONS.common(theirs) {
        return Some((version, namespace));
    }
    if theirs == (VersionRange { min: VIEWS_VERSION, max: VIEWS_VERSION }) {
        return Some((VIEWS_VERSION, namespace));
    }
    if theirs.min == LINES_VERSION {
        return Some((LINES_VERSION, namespace));
    }
    counters.connections_no_common_version.one();
    if theirs.max < VERSIONS.min {
        links.old_clients.log(uid, theirs.max);
    }
    let regret = Greeting::NoCommonVersion { agent_max: VERSIONS.max }.to_hello();
    // The connection is closed whether or not this write succeeds.
    timeout(HELLO_MAX, stream.write_all(&regret)).await.ok();
    None
}

/// Reads a hello, and the namespace that may precede it. Returns `None` if either is malformed.
async fn read_hello<S: Stream>(stream: &mut S) -> std::io::Result<Option<(VersionRange, StatedNamespace)>> {
    let (mut hello, mut namespace) = ([0; HELLO_LEN], Some(StatedNamespace::Default));
    stream.read_exact(&mut hello).await?;
    if hello == NAMESPACE_HELLO {
        let mut text = vec![0; stream.read_u8().await?.into()];
        stream.read_exact(&mut text).await?;
        namespace = if text.is_empty() {
            Some(StatedNamespace::None)
        } else {
            Namespace::parse(&String::from_utf8_lossy(&text)).ok().map(StatedNamespace::Named)
        };
        stream.read_exact(&mut hello).await?;
    }
    Ok(VersionRange::from_hello(hello).ok().zip(namespace))
}

/// The hello timeout. Clients send it right after connecting; the extra second allows for a paused process.
pub const HELLO_MAX: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;
