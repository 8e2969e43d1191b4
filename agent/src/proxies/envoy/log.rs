//! Reads call outcomes from Envoy's access log.
//!
//! Envoy exports the log by OTLP to the same socket that it queries. Its statistics would show how many calls failed
//! but not which, so a call that began before the trip and failed during probing would pass for a probe. Without an
//! agent to read it, a log file would grow and a pipe would block Envoy; this log is just dropped.
//!
//! The router's upstream log has a line for each attempt, and another every second while it lasts, which shows that a
//! stream is established, or that a call still waits. It does not say why Envoy gave up on an attempt. The access log
//! does, and it reports calls with a permit at once, in one line for all attempts.
//!
//! A stream counts at the first periodic line after its response header, or when it ends if that header took over ten
//! seconds. An upload does not count if its caller cancels or stops it. It waits for the service only after 256 KiB and
//! a second without progress. A gRPC stream is an upload after 4 KiB without a response.

use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Bytes;
use tokio::sync::mpsc;
use tokio::task::yield_now;

use super::otlp;
use super::progress::UploadProgress;
use crate::core::name::ServiceName;
use crate::core::proxy::{ProxyKind, Target, Timing, WaitingCalls};
use crate::counters::Counters;
use crate::mail::{Mail, PermittedCall, ProxiedCalls};
use crate::proxies::attempt::Attempt;
use crate::proxies::log_batch::{LogEntry, ProxyLog, report};
use crate::proxies::uploads::{is_grpc_upload, may_be_blocked};

/// Parses the lines of Envoy's logs in order.
#[derive(Debug, Default)]
pub struct LineReader {
    progress: UploadProgress,
}

/// How much of a request Envoy has sent to the service.
#[derive(Clone, Copy, Default)]
struct Sending<'a> {
    request: &'a str,
    bytes: u64,
    /// When the last byte was sent.
    sent_ms: Option<u64>,
    /// The time from the first byte to the last, if Envoy knows it.
    upload_ms: Option<u64>,
    /// Whether the service needs more of the body before it can respond.
    is_uploading: bool,
}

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
    sending: Sending<'a>,
    is_upload_cancelled: bool,
    timing: Timing,
}

/// Forwards Envoy's log records to the driver, as calls of the user that sent them. `is_unreadable` is set while
/// lines have arrived, but none in the documented format.
pub(crate) async fn listen(
    mut records: mpsc::Receiver<(Option<u32>, Bytes)>,
    is_unreadable: Arc<AtomicBool>,
    mailbox: mpsc::Sender<Mail>,
    counters: Arc<Counters>,
) {
    let mut log = ProxyLog::new(ProxyKind::Envoy, mailbox, counters);
    let (mut lines, mut has_read) = (LineReader::default(), false);
    loop {
        tokio::select! {
            biased;
            () = log.due() => log.flush().await,
            some = records.recv() => {
                let Some((uid, some)) = some else { return };
                for text in otlp::bodies(&some) {
                    let entries = lines.read(text);
                    has_read |= entries.is_some();
                    is_unreadable.store(!has_read, Ordering::Relaxed);
                    log.take(uid, text, entries).await;
                }
                // Decisions go first.
                yield_now().await;
            }
        }
    }
}

impl LineReader {
    /// Parses a line in the format of `docs/envoy.md`, which has a field on each line.
    pub fn read(&mut self, line: &str) -> Option<Vec<LogEntry>> {
        let fields: Vec<&str> = line.split('\n').collect();
        let [kind, cluster, permit, host, status, grpc, flags, details, header_ms, total_ms, retry_after, wanted] =
            *fields.as_slice()
        else {
            return None;
        };
        let sending = Sending::parse(wanted).unwrap_or_default();
        let sent_ms = sending.sent_ms.unwrap_or(0);
        let is_upload_cancelled = sending.is_uploading && header_ms == "-" && self.is_cancelled(&sending, flags);
        // Only a request that was sent at once has waited a second at its first periodic line.
        let shows_delay = permit == "-" && host != "-" && !sending.is_uploading && sent_ms < PERIOD_MS / 10;
        let was_delayed = shows_delay && number::<u64>(header_ms)?.or(number(total_ms)?) >= Some(PERIOD_MS);
        let record = Record {
            cluster,
            permit,
            host,
            status,
            grpc,
            flags,
            header_ms,
            total_ms,
            retry_after,
            sending,
            is_upload_cancelled,
            timing: Timing { was_delayed, ..Timing::default() },
        };
        let (header_ms, total_ms): (Option<u64>, u64) = (number(header_ms)?, number(total_ms)?.unwrap_or_default());
        let header_ms = header_ms.filter(|ms| *ms < PERIODIC_UNTIL_MS);
        // Whether a periodic line has been written since the response header.
        let was_reported = header_ms.is_some_and(|ms| total_ms / PERIOD_MS > ms / PERIOD_MS);
        let has_permit = permit != "-";
        // The time of a periodic line is off by a few milliseconds.
        let is_first_after = |ms: u64| total_ms.saturating_add(PERIOD_MS / 2) / PERIOD_MS == ms / PERIOD_MS + 1;
        let counts = match kind {
            "UpstreamPeriodic" => header_ms.is_some_and(is_first_after),
            "UpstreamEnd" => !has_permit && !was_reported && (status, flags) != ("0", "-"),
            "DownstreamEnd" => has_permit || record.header_ms == "-" && is_unlogged_upstream(details),
            _ => false,
        };
        let is_periodic = kind == "UpstreamPeriodic";
        let ended = WaitingCalls { ended: 1, ..WaitingCalls::default() };
        let waiting = match (kind, sending.is_uploading) {
            _ if record.header_ms != "-" => None,
            ("UpstreamPeriodic", true) => self.progress.record(sending.request, sending.bytes),
            ("UpstreamPeriodic", false) => {
                Some(WaitingCalls { began: is_first_after(sent_ms).into(), ..WaitingCalls::default() })
            }
            ("UpstreamEnd", true) => self.progress.blocked_at(sending.request).and(Some(ended)),
            ("UpstreamEnd", false) => (total_ms / PERIOD_MS > sent_ms / PERIOD_MS).then_some(ended),
            _ => None,
        };
        let mut entries = Vec::new();
        if let Some(calls) = waiting.filter(|_| !has_permit) {
            let service = ServiceName::fitted(cluster)?;
            if shows_delay && calls.began > 0 {
                entries.extend(Target::new(&service, Some(host)).instance.map(LogEntry::Delayed));
            }
            entries.push(LogEntry::Waiting(service, calls));
        }
        if counts {
            let wants_stream = ["websocket", "text/event-stream"].iter().any(|name| wanted.contains(name));
            entries.extend(record.entries(is_periodic || was_reported || wants_stream, !is_periodic && was_reported)?);
        }
        Some(entries)
    }

    /// Whether an unfinished upload ended by the caller's act, rather than because the service did not read it.
    fn is_cancelled(&self, upload: &Sending<'_>, flags: &str) -> bool {
        flags.split(',').any(|flag| match flag {
            // Envoy does not read from a blocked HTTP/1 connection, so it would not have noticed these.
            "DC" | "DPE" => true,
            "DR" | "DT" => self.progress.blocked_at(upload.request) != Some(upload.bytes),
            "SI" => !may_be_blocked(upload.bytes),
            _ => false,
        })
    }
}

impl<'a> Sending<'a> {
    /// Parses the last field of a line. Returns `None` if a tab in one of the caller's headers has shifted its values.
    fn parse(field: &'a str) -> Option<Self> {
        let mut parts = field.split('\t');
        let is_upgrade = !parts.next()?.starts_with('-');
        let (sent_ms, bytes) = (number(parts.next()?)?, parts.next()?.parse().ok()?);
        let (request, is_grpc) = (parts.next()?, parts.next()? == "application/grpc");
        let upload_ms = parts.next().and_then(|ms| ms.parse().ok());
        // A request without any bytes waits for a connection.
        let is_uploading = sent_ms.is_none() && bytes > 0 && !is_upgrade && (!is_grpc || is_grpc_upload(bytes));
        Some(Self { request, bytes, sent_ms, upload_ms, is_uploading })
    }

    /// The time to the response header without the upload, whose pace the caller sets. A response that interrupts the
    /// request has none. Without `upload_ms`, the wait for a connection cannot be told from the upload.
    fn latency_ms(&self, header_ms: u64) -> Option<u64> {
        match self.sent_ms {
            Some(sent_ms) => {
                (sent_ms <= header_ms).then(|| header_ms.saturating_sub(self.upload_ms.unwrap_or(sent_ms)))
            }
            None => (!self.is_uploading).then_some(header_ms),
        }
    }
}

/// Whether these response code details mean that an attempt was cut short, which the upstream log does not explain.
fn is_unlogged_upstream(details: &str) -> bool {
    ["response_timeout", "stream_idle_timeout", "max_duration_timeout"].contains(&details)
        || details.starts_with("downstream_")
        || details.ends_with(".remote_reset")
}

impl Record<'_> {
    fn entries(&self, is_stream: bool, is_repeat: bool) -> Option<Vec<LogEntry>> {
        let service = ServiceName::fitted(self.cluster)?;
        let host = Some(self.host).filter(|host| *host != "-");
        let (status, grpc) = (number(self.status)?.unwrap_or_default(), self.grpc.trim_matches('-').parse().ok());
        let attempt = match host {
            None => Attempt::NotForwarded,
            Some(_) if self.is_upload_cancelled => Attempt::UploadCancelled,
            Some(_) => Attempt::of_envoy(status, grpc, self.flags),
        };
        let upload_ms = self.sending.sent_ms.filter(|_| attempt == Attempt::CallerLeft).unwrap_or(0);
        let took = match number(self.header_ms)? {
            Some(header_ms) => self.sending.latency_ms(header_ms),
            None => number(self.total_ms)?.map(|ms: u64| ms.saturating_sub(upload_ms)),
        };
        let took = took.map(Duration::from_millis);
        let call = report(attempt, took, Some(self.retry_after).filter(|value| *value != "-"));
        let call =
            ProxiedCalls { is_stream, timing: self.timing, ..ProxiedCalls::one(Target::new(&service, host), call) };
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
