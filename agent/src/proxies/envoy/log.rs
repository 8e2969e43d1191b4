//! Reads call outcomes from Envoy's access log.
//!
//! Envoy exports the log by OTLP to the same socket that it queries. Its statistics would show how many calls failed
//! but not which, so a call that began before the trip and failed during probing would pass for a probe. Without an
//! agent to read it, a log file would grow and a pipe would block Envoy; this log is just dropped.
//!
//! The router's upstream log has a line for each attempt, and another every second while it lasts, which shows that a
//! stream is established, or that a call still waits. It does not say why Envoy gave up on an attempt. The access log
//! does, and it reports calls with a permit at once, in one line for all attempts.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use tokio::sync::mpsc;
use tokio::task::yield_now;

use super::otlp;
use crate::core::name::ServiceName;
use crate::core::proxy::{ProxyKind, Target, WaitingCalls};
use crate::counters::Counters;
use crate::mail::{Mail, PermittedCall, ProxiedCalls};
use crate::proxies::attempt::Attempt;
use crate::proxies::log_batch::{LogEntry, ProxyLog, report};

/// The fields of a line, with `-` for those without a value.
struct Record<'a> {
    cluster: &'a str,
    permit: &'a str,
    host: &'a str,
    status: &'a str,
    grpc: &'a str,
    flags: &'a str,
    header_ms: &'a str,
    total_ms: &'a str,
    retry_after: &'a str,
}

/// Forwards Envoy's log records to the driver, as calls of the user that sent them.
pub(crate) async fn listen(
    mut records: mpsc::Receiver<(Option<u32>, Bytes)>,
    mailbox: mpsc::Sender<Mail>,
    counters: Arc<Counters>,
) {
    let mut log = ProxyLog::new(ProxyKind::Envoy, mailbox, counters);
    loop {
        tokio::select! {
            biased;
            () = log.due() => log.flush().await,
            some = records.recv() => {
                let Some((uid, some)) = some else { return };
                for text in otlp::bodies(&some) {
                    log.take(uid, text, read(text)).await;
                }
                // Decisions go first.
                yield_now().await;
            }
        }
    }
}

/// Parses a line in the format of `docs/envoy.md`, which has a field on each line.
pub fn read(line: &str) -> Option<Vec<LogEntry>> {
    let fields: Vec<&str> = line.split('\n').collect();
    let [kind, cluster, permit, host, status, grpc, flags, details, header_ms, total_ms, retry_after, wanted] =
        *fields.as_slice()
    else {
        return read_with_bars(line);
    };
    let record = Record { cluster, permit, host, status, grpc, flags, header_ms, total_ms, retry_after };
    let (header_ms, total_ms): (Option<u64>, u64) = (number(header_ms)?, number(total_ms)?.unwrap_or_default());
    let header_ms = header_ms.filter(|ms| *ms < PERIODIC_UNTIL_MS);
    // Whether a periodic line has been written since the response header.
    let was_reported = header_ms.is_some_and(|ms| total_ms / PERIOD_MS > ms / PERIOD_MS);
    let has_permit = permit != "-";
    let counts = match kind {
        // Only the first line after the response header counts. Its time is off by a few milliseconds.
        "UpstreamPeriodic" => {
            header_ms.is_some_and(|ms| total_ms.saturating_add(PERIOD_MS / 2) / PERIOD_MS == ms / PERIOD_MS + 1)
        }
        "UpstreamEnd" => !has_permit && !was_reported && (status, flags) != ("0", "-"),
        "DownstreamEnd" => has_permit || record.header_ms == "-" && is_unlogged_upstream(details),
        _ => false,
    };
    let is_periodic = kind == "UpstreamPeriodic";
    let has_waited = is_periodic || kind == "UpstreamEnd" && total_ms >= PERIOD_MS;
    let mut entries = Vec::new();
    if has_waited && !has_permit && record.header_ms == "-" {
        let is_first = is_periodic && total_ms < PERIOD_MS * 3 / 2;
        let calls = WaitingCalls { began: is_first.into(), ended: (!is_periodic).into(), ..WaitingCalls::default() };
        entries.push(LogEntry::Waiting(ServiceName::fitted(cluster)?, calls));
    }
    if counts {
        let wants_stream = ["websocket", "text/event-stream"].iter().any(|name| wanted.contains(name));
        entries.extend(record.entries(is_periodic || was_reported || wants_stream, !is_periodic && was_reported)?);
    }
    Some(entries)
}

/// Whether these response code details mean that an attempt was cut short, which the upstream log does not explain.
fn is_unlogged_upstream(details: &str) -> bool {
    ["response_timeout", "stream_idle_timeout", "max_duration_timeout"].contains(&details)
        || details.starts_with("downstream_")
        || details.ends_with(".remote_reset")
}

/// Parses the format without periodic lines: `cluster|permit|host|status|gRPC status|flags|header ms|total ms`. The
/// cluster may contain `|`, as Istio's do.
fn read_with_bars(line: &str) -> Option<Vec<LogEntry>> {
    let fields: Vec<&str> = line.rsplitn(8, '|').collect();
    let [total_ms, header_ms, flags, grpc, status, host, permit, cluster] = *fields.as_slice() else { return None };
    Record { cluster, permit, host, status, grpc, flags, header_ms, total_ms, retry_after: "-" }.entries(false, false)
}

impl Record<'_> {
    fn entries(&self, is_stream: bool, is_repeat: bool) -> Option<Vec<LogEntry>> {
        let service = ServiceName::fitted(self.cluster)?;
        let host = Some(self.host).filter(|host| *host != "-");
        let (status, grpc) = (number(self.status)?.unwrap_or_default(), self.grpc.trim_matches('-').parse().ok());
        let attempt = host.map_or(Attempt::NotForwarded, |_| Attempt::of_envoy(status, grpc, self.flags));
        let took = number(self.header_ms)?.or(number(self.total_ms)?).map(Duration::from_millis);
        let call = report(attempt, took, Some(self.retry_after).filter(|value| *value != "-"));
        let call = ProxiedCalls { is_stream, ..ProxiedCalls::one(Target::new(&service, host), call) };
        // While Envoy does not ask, a caller can send the permit's header with any value.
        Some(match self.permit.parse() {
            Ok(permit) => vec![LogEntry::Permitted(PermittedCall { permit, call, is_repeat })],
            Err(_) if host.is_none() || is_repeat => Vec::new(),
            Err(_) => vec![LogEntry::Passed(call)],
        })
    }
}

/// Parses a number, or `-` for none.
fn number<T: FromStr>(text: &str) -> Option<Option<T>> {
    if text == "-" { Some(None) } else { text.parse().ok().map(Some) }
}

/// The `upstream_log_flush_interval` of the printed configuration.
const PERIOD_MS: u64 = 1_000;

/// The printed configuration drops periodic lines soon after this time. A later response counts when it ends.
const PERIODIC_UNTIL_MS: u64 = 10_000;

#[cfg(test)]
mod tests;
