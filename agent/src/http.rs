//! The HTTP and JSON interface, for browsers, Prometheus and programs without a library.
//!
//! It listens on a Unix socket next to the agent's own, and optionally on a TCP address. `connections` accepts on both
//! and `exchange` serves each request, within the limits of `capacity` and `admission`. `rights` authorizes, and
//! `context` sends the driver the same requests that clients of the agent's socket do. Nothing here decides anything
//! about a call.
//!
//! It runs as a separate task: if it fails, the breakers keep working.

mod admission;
mod capacity;
mod cluster;
mod connections;
mod context;
mod dashboard;
mod documents;
mod events;
mod exchange;
mod metrics;
mod millis;
mod openapi;
mod overview;
mod payload;
mod problem;
mod proxies;
mod rights;
mod routes;

use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::{Mutex, mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::counters::Counters;
use crate::driver::Identity;
use crate::mail::Mail;
use crate::socket::listener::UnixSocket;
use crate::views::Views;

pub use capacity::CONNECTIONS_MAX;

use admission::{Admission, Allowance};
use capacity::{ConnectionTable, Transport};
use connections::serve;
use context::ApiContext;
use exchange::Server;
use rights::{Authenticator, ListenerKind};

/// The HTTP listeners.
#[derive(Debug, Default)]
pub struct Doors {
    /// The socket beside the agent's own.
    pub socket: Option<UnixSocket>,
    pub address: Option<TcpListener>,
}

/// What it needs from the agent.
pub struct Links {
    pub mailbox: mpsc::Sender<Mail>,
    /// Changes when something has happened to a service.
    pub happened: watch::Receiver<u64>,
    pub config: watch::Receiver<Arc<Config>>,
    /// Names the operators, and the agent's own user, whose rights the token grants.
    pub identity: Identity,
    pub counters: Arc<Counters>,
    pub views: Views,
}

/// Serves both listeners until `stop` is cancelled. They share `connections_max`.
pub async fn run(doors: Doors, connections_max: usize, links: Links, stop: CancellationToken) {
    let Links { mailbox, happened, config, identity, counters, views } = links;
    let (envoy_log, logged) = mpsc::channel(1);
    let is_envoy_log_unreadable = Arc::default();
    let learning = stop.run_until_cancelled(crate::proxies::envoy::log::listen(
        logged,
        Arc::clone(&is_envoy_log_unreadable),
        mailbox.clone(),
        Arc::clone(&counters),
    ));
    let app = routes::router(ApiContext {
        mailbox,
        happened,
        config: config.clone(),
        stop: stop.clone(),
        counters: Arc::clone(&counters),
        background: Arc::new(Mutex::new(())),
        envoy_log,
        is_envoy_log_unreadable,
        views,
    });
    let Doors { socket, address } = doors;
    let table = ConnectionTable::new(connections_max, Arc::clone(&counters));
    let allowance = Allowance::of(connections_max);
    let server = |door| {
        let authenticator = Authenticator { door, config: config.clone(), identity: identity.clone() };
        let admission = Admission::new(&allowance, Arc::clone(&counters));
        Server::new(authenticator, admission, app.clone(), Arc::clone(&counters), stop.clone())
    };
    let by_socket = async {
        if let Some(listener) = socket {
            serve(listener, Transport::Unix, &table, server(ListenerKind::Socket)).await;
        }
    };
    let by_address = async {
        if let Some(listener) = address {
            let is_local = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
            let door = if is_local { ListenerKind::Loopback } else { ListenerKind::Network };
            serve(listener, Transport::Tcp, &table, server(door)).await;
        }
    };
    tokio::join!(by_socket, by_address, learning);
}

#[cfg(test)]
mod tests;
