//! Applications that call the service, each through the agent of its host.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use breaker_client::wire::CallReport;
use breaker_client::{CallError, Client};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{print, time};

/// How the calls of all hosts went.
#[derive(Debug, Default)]
pub(super) struct CallTally {
    good: AtomicU64,
    failed: AtomicU64,
    rejected: AtomicU64,
    cut_off: AtomicBool,
}

impl CallTally {
    /// Cuts the third host off from catalog, or reconnects it.
    pub(super) fn third_is_cut_off(&self, cut_off: bool) {
        self.cut_off.store(cut_off, Ordering::Relaxed);
    }
}

impl fmt::Display for CallTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [good, failed, rejected] =
            [&self.good, &self.failed, &self.rejected].map(|count| count.load(Ordering::Relaxed));
        writeln!(f, "{good} calls succeeded, {failed} failed, and {rejected} were rejected.")
    }
}

/// Makes ten calls a second from each host to each service, until the returned set is dropped.
pub(super) fn start(clients: &[Client], to: SocketAddr, tally: &Arc<CallTally>) -> JoinSet<()> {
    let mut callers = JoinSet::new();
    for (host, client) in clients.iter().enumerate() {
        for service in ["payments", "catalog", "search", "stock"] {
            callers.spawn(keep_calling(client.clone(), host, service, to, tally.clone()));
        }
    }
    callers
}

async fn keep_calling(client: Client, host: usize, service: &'static str, to: SocketAddr, tally: Arc<CallTally>) {
    let mut beat = interval(Duration::from_millis(100));
    beat.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (began, mut calls, mut is_limited) = (Instant::now(), FuturesUnordered::new(), false);
    let mut most_waiting = 0;
    loop {
        let ended = tokio::select! {
            _ = beat.tick() => {
                let is_cut_off = host == 2 && service == "catalog" && tally.cut_off.load(Ordering::Relaxed);
                // Nothing listens on port 1, so the connection is refused.
                let to = if is_cut_off { SocketAddr::new(to.ip(), 1) } else { to };
                calls.push(call(&client, service, to));
                continue;
            }
            Some(ended) = calls.next() => ended,
        };
        let (count, rejection) = match &ended {
            Ok(_) => (&tally.good, None),
            Err(CallError::Rejected(rejected)) => (&tally.rejected, rejected.rejection()),
            Err(_) => (&tally.failed, None),
        };
        count.fetch_add(1, Ordering::Relaxed);
        most_waiting = most_waiting.max(calls.len());
        // A limit is no transition, so the agent sends no event for it.
        let news = match rejection.filter(|rejection| rejection.reason.code == "calls_overdue") {
            Some(rejection) if !is_limited && !calls.is_empty() => {
                format!("limits calls to {service}: {}", rejection.reason.text)
            }
            None if is_limited && ended.is_ok() && calls.is_empty() => {
                format!("gets answers from {service} again; {most_waiting} calls had been waiting")
            }
            _ => continue,
        };
        is_limited = !is_limited;
        // Standard output is closed.
        if print(&format!("{}  host-{} {news}\n", time(began.elapsed()), host + 1)).is_err() {
            return;
        }
    }
}

async fn call(client: &Client, service: &str, to: SocketAddr) -> Result<(), CallError<String>> {
    if service == "stock" {
        let instances = ["stock-1", "stock-2", "stock-3"].map(str::to_owned);
        client.service(service).choose(&instances, |instance| get(to, instance), call_report).await
    } else {
        client.call(service, get(to, service), call_report).await
    }
}

fn call_report(ended: &Result<(), String>) -> CallReport {
    match ended {
        Ok(()) => CallReport::success(),
        Err(kind) => CallReport::failure(kind),
    }
}

/// Makes one request. The error is the failure kind.
async fn get(to: SocketAddr, service: &str) -> Result<(), String> {
    let connect = |_error| "connect".to_owned();
    let mut stream = TcpStream::connect(to).await.map_err(connect)?;
    let request = format!("GET /{service} HTTP/1.1\r\nHost: {to}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.map_err(connect)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.map_err(connect)?;
    match answer.split(' ').nth(1) {
        Some("200") => Ok(()),
        Some(status) => Err(format!("http_{status}")),
        None => Err("connect".to_owned()),
    }
}
