//! Runs health checks: pings services at the driver's request and reports each result.
//!
//! A target can cost no more than its timeout and a bounded buffer: only the status of a response is read, redirects are
//! not followed, and a command is killed at its timeout. The [`Pinger`] is passed in, because the simulator has its own.
//!
//! A ping first collects what it needs from this host: trusted certificates, addresses, a socket or a process. If that
//! fails, the result is [`PingError::CannotStart`], which says nothing about the service.

mod algorithms;
pub(crate) mod children;
mod command;
mod connection;
mod grpc;
mod http;
mod roots;
mod tls;

use std::fmt::Display;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::connection::Route;
use self::tls::{Protocol, TlsClients};
use crate::config::{HealthCheck, Ping};
use crate::mail::{Mail, PingError, PingRequest};

/// Pings a service, and returns within a bounded time.
pub type Pinger = Arc<dyn Fn(PingRequest) -> Pin<Box<dyn Future<Output = Result<(), PingError>> + Send>> + Send + Sync>;

/// Returns the pinger for real services. From now on, a task of the current runtime reaps all children of this process.
///
/// # Errors
/// If the process cannot handle `SIGCHLD`.
pub fn over_the_network() -> io::Result<Pinger> {
    children::start_reaper()?;
    let clients = Arc::new(TlsClients::default());
    Ok(Arc::new(move |request| Box::pin(ping(request.check, Arc::clone(&clients)))))
}

/// Runs the requested pings, up to `at_once_max` at a time, until `stop` is cancelled.
pub async fn run(
    pinger: Pinger,
    at_once_max: usize,
    mut orders: mpsc::Receiver<PingRequest>,
    mailbox: mpsc::Sender<Mail>,
    stop: CancellationToken,
) {
    let mut out = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Some(_) = out.join_next() => {}
            request = orders.recv(), if out.len() < at_once_max => {
                let Some(request) = request else { return };
                out.spawn(make(Arc::clone(&pinger), request, mailbox.clone()));
            }
        }
    }
}

async fn make(pinger: Pinger, request: PingRequest, mailbox: mpsc::Sender<Mail>) {
    let service = request.service.clone();
    let ended = pinger(request).await;
    mailbox.send(Mail::Pinged { service, ended }).await.ok();
}

async fn ping(check: HealthCheck, clients: Arc<TlsClients>) -> Result<(), PingError> {
    let limit = check.timeout;
    match &check.ping {
        Ping::Http { server, head, path, expected } => {
            let route = Route::to(server, Some(Protocol::Http1), &clients).await?;
            within(limit, async { http::ping(route.connect().await?, head, path, expected).await }).await
        }
        Ping::Tcp { server } => {
            let route = Route::to(server, None, &clients).await?;
            within(limit, async { route.connect().await.map(drop) }).await
        }
        Ping::Grpc { server, head, service } => {
            let route = Route::to(server, Some(Protocol::Http2), &clients).await?;
            within(limit, async { grpc::ping(route.connect().await?, grpc::request(server, head, service)).await })
                .await
        }
        Ping::Command { words } => within(limit, command::ping(words)).await,
    }
}

async fn within(limit: Duration, ping: impl Future<Output = Result<(), PingError>>) -> Result<(), PingError> {
    timeout(limit, ping).await.unwrap_or_else(|_late| Err(failed(format!("no response within {limit:?}"))))
}

fn failed(why: impl Display) -> PingError {
    PingError::Failed(why.to_string())
}

/// Includes the innermost cause, because hyper's own messages are as general as "connection error".
fn exchange_failed(error: &hyper::Error) -> PingError {
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    causes.last().map_or_else(|| failed(error), |cause| failed(format!("{error}: {cause}")))
}

/// The default `User-Agent` header of pings.
const AGENT: &str = concat!("breakerd/", env!("CARGO_PKG_VERSION"));

#[cfg(test)]
mod tests;
