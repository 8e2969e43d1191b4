//! Runs health checks: pings services at the driver's request and reports each result.
//!
//! A target can cost no more than its timeout and a few kilobytes: only the status of a response is read, a redirect
//! counts as a failure, and a command is killed at its timeout. The [`Pinger`] is passed in, because the simulator has
//! its own.

mod command;
mod grpc;
mod http;

use std::pin::Pin;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::config::Ping;
use crate::mail::{Mail, PingOrder};

/// Pings a service. The error says why the ping failed.
pub type Pinger = Arc<dyn Fn(PingOrder) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>> + Send + Sync>;

/// Returns the pinger for real services.
pub fn over_the_network() -> Pinger {
    Arc::new(|order| Box::pin(ping(order.check.ping)))
}

/// Runs the requested pings with bounded concurrency until `stop` is cancelled.
pub async fn run(
    pinger: Pinger,
    mut orders: mpsc::Receiver<PingOrder>,
    mailbox: mpsc::Sender<Mail>,
    stop: CancellationToken,
) {
    let mut out = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Some(_) = out.join_next() => {}
            order = orders.recv(), if out.len() < AT_ONCE_MAX => {
                let Some(order) = order else { return };
                out.spawn(make(Arc::clone(&pinger), order, mailbox.clone()));
            }
        }
    }
}

async fn make(pinger: Pinger, order: PingOrder, mailbox: mpsc::Sender<Mail>) {
    let (service, limit) = (order.service.clone(), order.check.timeout);
    let ended = timeout(limit, pinger(order)).await;
    let ended = ended.unwrap_or_else(|_late| Err(format!("no answer within {limit:?}")));
    mailbox.send(Mail::Pinged { service, ended }).await.ok();
}

async fn ping(ping: Ping) -> Result<(), String> {
    match ping {
        Ping::Http { address, path } => http::ping(&address, &path).await,
        Ping::Tcp { address } => connect(&address).await.map(drop),
        Ping::Grpc { address, service } => grpc::ping(&address, &service).await,
        Ping::Command { words } => command::ping(&words).await,
    }
}

async fn connect(address: &str) -> Result<TcpStream, String> {
    TcpStream::connect(address).await.map_err(|error| error.to_string())
}

/// The `User-Agent` header of pings.
const AGENT: &str = concat!("breakerd/", env!("CARGO_PKG_VERSION"));

/// Most concurrent pings. With the default timeout, 2,000 dead services are pinged in half the default interval.
const AT_ONCE_MAX: usize = 256;

#[cfg(test)]
mod tests;
