//! Parses the lines that nginx logs to the agent.
//!
//! The formats are those of `docs/nginx.md`, with tabs between fields. A request may pass several locations. Each
//! guarded one appends its service to `$breaker_calls`, and each that proxies appends a group of attempts to the
//! `$upstream_…` variables.
//!
//! Uploads that their callers cancel or stop do not count, including gRPC streams that sent 4 KiB without a response. A
//! stream that sent less may have been waiting for a response, so it counts as abandoned. If the service stops reading,
//! `proxy_send_timeout` makes that a timeout.

use std::net::SocketAddr;
use std::time::Duration;

use crate::core::name::ServiceName;
use crate::core::proxy::{Target, WatchedCall};
use crate::mail::ProxiedCalls;
use crate::proxies::attempt::Attempt;
use crate::proxies::log_batch::{LogEntry, REJECTION_UPSTREAM, report, unescaped};
use crate::proxies::uploads::is_grpc_upload;

/// The `$upstream_…` variables of a request, or one group of them.
#[derive(Clone, Copy)]
struct Upstreams<'a> {
    addresses: &'a str,
    statuses: &'a str,
    header_times: &'a str,
    response_times: &'a str,
    /// These two belong to the last response.
    grpc_status: &'a str,
    retry_after: &'a str,
    /// Whether the request ended while the caller was sending its body.
    is_uploading: bool,
}

/// Parses a datagram. `on_alias` receives each name that had to be fitted, and its service.
pub fn read(datagram: &str, mut on_alias: impl FnMut(&str, &ServiceName)) -> Option<Vec<LogEntry>> {
    let (_time_and_tag, line) = datagram.split_once(": ")?;
    let line = line.trim_end_matches('\n');
    let mut service_of = |logged: &str| {
        let written = unescaped(logged);
        ServiceName::fitted(&written).inspect(|service| {
            if service.as_str() != written {
                on_alias(&written, service);
            }
        })
    };
    if let Some([request, service, watch]) = line.strip_prefix("start\t").and_then(fields) {
        let start = |service| WatchedCall { request: request.into(), service, is_stream: watch.ends_with(STREAM) };
        let is_valid = request.len() <= REQUEST_MAX;
        return is_valid.then(|| service_of(service).map(start).map(LogEntry::Started).into_iter().collect());
    }
    let line = line.strip_prefix("end\t")?;
    let [request, calls, addresses, statuses, header_times, response_times, grpc_status, retry_after] = fields(line)?;
    let mut parts = calls.split(ESCAPED_TAB);
    let is_uploading = parts.next().is_some_and(is_uploading);
    let upstreams =
        Upstreams { addresses, statuses, header_times, response_times, grpc_status, retry_after, is_uploading };
    let mut entries = vec![LogEntry::Gated(None)];
    // Each call is a tab, its service, a tab, and `WATCH/STATUSES OF EARLIER GROUPS` or `/refused`.
    let mut calls = std::iter::from_fn(|| parts.next().zip(parts.next())).peekable();
    while let Some((service, detail)) = calls.next() {
        let (Some(service), Some((watch, earlier))) = (service_of(service), detail.split_once('/')) else { continue };
        if earlier == REJECTED && addresses.split(GROUPS).any(is_rejection) {
            entries.push(LogEntry::Gated(Some(service)));
            continue;
        }
        // The cache has served a rejected call, or a later `if` has undone the rejection.
        let earlier = if earlier == REJECTED { "" } else { earlier };
        // If the next location began with the same groups, this one did not proxy.
        let has_proxied =
            calls.peek().and_then(|(_, next)| next.split_once('/')).is_none_or(|(_, next)| next != earlier);
        let index = if earlier.is_empty() { 0 } else { earlier.split(GROUPS).count() };
        let attempts =
            upstreams.group(index).filter(|_| has_proxied).into_iter().flat_map(|group| group.attempts(&service));
        if watch.is_empty() {
            entries.extend(attempts.map(LogEntry::Passed));
        } else {
            let call =
                WatchedCall { request: request.into(), service: service.clone(), is_stream: watch.ends_with(STREAM) };
            entries.push(LogEntry::Ended(call, attempts.collect()));
        }
    }
    Some(entries)
}

/// With a `proxy_bind` of the site's own, a rejected call fails in `bind()`, before nginx has recorded the address.
fn is_rejection(addresses: &str) -> bool {
    addresses.is_empty() || addresses.contains(REJECTION_UPSTREAM)
}

/// Reads `STATUS/BYTES OF A GRPC REQUEST`. nginx logs 499 only for a complete request,
/// and one of these statuses for a body that breaks off, stalls or grows too large.
fn is_uploading(request: &str) -> bool {
    matches!(request.split_once('/'), Some(("400" | "408" | "413", bytes)) if bytes.parse().ok().is_none_or(is_grpc_upload))
}

impl<'a> Upstreams<'a> {
    fn group(self, index: usize) -> Option<Self> {
        let part = |list: &'a str| list.split(GROUPS).nth(index);
        let is_last = self.statuses.split(GROUPS).count() == index + 1;
        Some(Self {
            addresses: part(self.addresses).filter(|addresses| !matches!(*addresses, "" | "-"))?,
            statuses: part(self.statuses)?,
            header_times: part(self.header_times)?,
            response_times: part(self.response_times)?,
            grpc_status: if is_last { self.grpc_status } else { "-" },
            retry_after: if is_last { self.retry_after } else { "-" },
            is_uploading: self.is_uploading,
        })
    }

    /// Returns the attempts of one group. If nginx has ejected all instances, the address is the name of the upstream,
    /// and the caller finds the service as dead as if nginx had tried one.
    fn attempts(self, service: &ServiceName) -> impl Iterator<Item = ProxiedCalls> {
        let each = |list: &'a str| list.split(", ");
        let times = each(self.header_times).map(seconds).zip(each(self.response_times).map(seconds));
        let last = each(self.statuses).count() - 1;
        let attempts = each(self.addresses).zip(each(self.statuses)).zip(times).enumerate();
        attempts.filter(|(_, ((address, _), _))| !address.contains(REJECTION_UPSTREAM)).map(move |attempt| {
            let (index, ((address, status), (header, whole))) = attempt;
            let grpc = self.grpc_status.trim_matches('-').parse().ok().filter(|_| index == last);
            let attempt = match (grpc, status.parse().ok()) {
                (Some(code), _) => Attempt::Grpc(code),
                (None, None) if self.is_uploading => Attempt::UploadCancelled,
                (None, status) => Attempt::of_nginx(status, header.is_some()),
            };
            let retry_after = Some(self.retry_after).filter(|value| index == last && *value != "-");
            let instance = Some(address).filter(|address| address.parse::<SocketAddr>().is_ok());
            let call = report(attempt, header.or(whole), retry_after);
            let is_stream = header.zip(whole).is_some_and(|(header, whole)| whole.saturating_sub(header) >= STREAM_MIN);
            let is_unsent = attempt == Attempt::ConnectFailed && instance.is_none() && !address.starts_with("unix:");
            ProxiedCalls { is_stream, is_unsent, ..ProxiedCalls::one(Target::new(service, instance), call) }
        })
    }
}

/// Splits a line into exactly `N` fields.
fn fields<const N: usize>(line: &str) -> Option<[&str; N]> {
    let mut parts = line.split('\t');
    let fields = [(); N].map(|()| parts.next());
    (fields[N - 1].is_some() && parts.next().is_none()).then(|| fields.map(Option::unwrap_or_default))
}

/// Parses a time such as `0.012`; `None` for `-`.
fn seconds(text: &str) -> Option<Duration> {
    Duration::try_from_secs_f64(text.parse().ok()?).ok().filter(|time| *time <= TIME_MAX)
}

/// Separates the attempts of one location from those of the next.
const GROUPS: &str = " : ";

/// A tab inside a variable.
const ESCAPED_TAB: &str = "\\x09";

/// The end of `$breaker_watch` for a request that asks for a stream.
const STREAM: &str = "stream";

/// The value of `$breaker_before` for a request whose gate was closed.
const REJECTED: &str = "refused";

/// A response that lasts this long after its header is a stream.
const STREAM_MIN: Duration = Duration::from_secs(1);

/// A longer time is not plausible, and sums of shorter ones cannot overflow.
const TIME_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Longest request id in bytes: three numbers.
const REQUEST_MAX: usize = 64;

#[cfg(test)]
mod tests;
