//! The edge towards browsers, Prometheus and programs without a library: HTTP and JSON.
//!
//! It listens on a Unix socket next to the agent's own, and optionally on a TCP address. `connections` accepts on both,
//! `rights` authorizes, and `context` sends the driver the same requests that clients of the agent's socket do. Nothing
//! here decides anything about a call.
//!
//! It runs as a separate task: if it fails, the breakers keep working.

mod connections;
mod context;
mod dashboard;
mod documents;
mod events;
mod metrics;
mod openapi;
mod overview;
mod payload;
mod problem;
mod proxies;
mod rights;
mod routes;

// The parsers, for the fuzz targets.
pub use proxies::{envoy_line, otlp_bodies};

use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::mail::Mail;
use crate::socket::listener::UnixSocket;

pub use rights::Token;

use connections::serve;
use context::ApiContext;
use rights::{Authenticator, ListenerKind};

/// The HTTP listeners.
#[derive(Debug, Default)]
pub struct Doors {
    /// The socket beside the agent's own.
    pub socket: Option<UnixSocket>,
    pub address: Option<TcpListener>,
    /// The token that grants write access over TCP.
    pub token: Option<Token>,
}

/// What it needs from the agent.
pub struct Links {
    pub mailbox: mpsc::Sender<Mail>,
    /// Changes when something has happened to a service.
    pub happened: watch::Receiver<u64>,
    pub config: watch::Receiver<Arc<Config>>,
    /// The user that the agent runs as. The token grants this user's rights.
    pub uid: Option<u32>,
}

/// Serves both listeners until `stop` is cancelled.
pub async fn run(doors: Doors, links: Links, stop: CancellationToken) {
    let Links { mailbox, happened, config, uid } = links;
    let (envoy_log, logged) = mpsc::channel(proxies::LOGS_MAX);
    let learning = stop.run_until_cancelled(proxies::listen(logged, mailbox.clone()));
    let context = ApiContext { mailbox, happened, config, stop: stop.clone(), uid, envoy_log };
    let app = routes::router(context);
    let Doors { socket, address, token } = doors;
    let authenticator = |door| Arc::new(Authenticator { door, token: token.clone(), uid });
    let by_socket = async {
        if let Some(listener) = socket {
            serve(listener, authenticator(ListenerKind::Socket), app.clone(), &stop).await;
        }
    };
    let by_address = async {
        if let Some(listener) = address {
            let is_local = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
            let door = if is_local { ListenerKind::Loopback } else { ListenerKind::Network };
            serve(listener, authenticator(door), app.clone(), &stop).await;
        }
    };
    tokio::join!(by_socket, by_address, learning);
}

#[cfg(test)]
mod tests;
