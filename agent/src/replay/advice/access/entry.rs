//! The call that the fields of a line describe.
//!
//! This module only translates each program's way of logging. [`Attempt`] classifies the result.
//!
//! No healthy instance is a failure, and 504 a timeout. 499, ALB's 460, 0 in Envoy and Caddy, and HAProxy's `CH` mean
//! that the caller left. A cancelled upload is neither good nor bad. 101, 0 in Traefik and an established TCP session
//! are successes. The proxy's own responses and rejections, and connections without a request, are skipped.
//!
//! After an internal redirect in nginx, only one upstream's attempts count: the last if `$proxy_host` names the
//! service, and otherwise the first. Without mutual TLS, Istio omits an inbound call's service, so services that share
//! an authority can merge. The output reports both cases.

use std::borrow::Cow;

use super::field::{Record, Role};
use crate::core::outcome::GRPC_NAMES;
use crate::proxies::attempt::Attempt;
use crate::proxies::log_batch::REJECTION_UPSTREAM;
use crate::proxies::uploads::may_be_blocked;
use crate::replay::advice::time;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    /// Empty if the line names none.
    pub(super) service: Cow<'a, str>,
    /// The field that named the service.
    pub(super) named_by: Option<Role>,
    /// For an inbound call of Istio, the field that supplied the host in that name.
    pub(super) inbound_by: Option<Role>,
    pub(super) router: Option<&'a str>,
    /// The time as the line has it, which may be the start or the end.
    pub(super) logged_ms: u64,
    pub(super) began_ms: u64,
    /// `None` if the line has no duration.
    pub(super) took_ms: Option<u32>,
    /// The attempts before the last, each with its instance.
    pub(super) retries: Vec<(Option<&'a str>, Attempt)>,
    pub(super) instance: Option<&'a str>,
    pub(super) attempt: Attempt,
    /// The size of the request, if nothing else in the line shows whether it was complete.
    pub(super) request_bytes: Option<u64>,
}

/// Why a line is not replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Skip {
    UnknownFormat,
    UnknownKeys,
    TooLong,
    Incomplete,
    InvalidTime,
    InvalidStatus,
    NoRequest,
    NotForwarded,
    RareService,
}

impl<'a> Entry<'a> {
    pub(super) fn of(record: &'a Record<'_>) -> Result<Self, Skip> {
        let (start, end) = (time_of(record, Role::Start), time_of(record, Role::End));
        let logged_ms = start.or(end).ok_or(Skip::InvalidTime)?;
        if record.value(Role::Upstream) == Some(REJECTION_UPSTREAM)
            || record.list(Role::Instance).any(|name| name.is_some_and(|name| name.ends_with(REJECTION_UPSTREAM)))
        {
            return Err(Skip::NotForwarded);
        }
        let mut retries = attempts(record)?;
        let (instance, attempt) = retries.pop().ok_or(Skip::InvalidStatus)?;
        if attempt == Attempt::NotForwarded {
            return Err(Skip::NotForwarded);
        }
        let last = |role| record.durations(role).last().flatten();
        let between = || record.has(Role::AlbStatus).then_some(end?.checked_sub(start?)? as f64);
        let total = last(Role::Total).or_else(between);
        let took = if attempt == Attempt::Connected {
            last(Role::ConnectTime)
        } else if is_stream(record, attempt) {
            last(Role::HeaderTime)
        } else {
            last(Role::HeaderTime).or(last(Role::UpstreamTime)).or(total)
        };
        // The call is replayed from the start of its last attempt.
        let retried: f64 = record.durations(Role::UpstreamTime).take(retries.len()).flatten().sum();
        let attempted = last(Role::UpstreamTime).or(took).map(|last| last + retried);
        let lasted = total.filter(|_| !record.has_earlier_upstreams()).or(attempted);
        let began_ms = start.unwrap_or_else(|| logged_ms.saturating_sub(whole(lasted).into()));
        let (inbound_by, inbound) = inbound_service(record).unzip();
        let (named_by, service) = inbound.map(|name| (Role::Upstream, name.into())).or_else(|| service(record)).unzip();
        Ok(Self {
            service: service.unwrap_or_default(),
            named_by,
            inbound_by,
            router: record.value(Role::Router),
            logged_ms,
            began_ms: began_ms + u64::from(whole(Some(retried))),
            took_ms: took.is_some().then(|| whole(took)),
            retries,
            instance,
            attempt,
            request_bytes: request_bytes(record).filter(|_| record.value(Role::RequestTime).is_none()),
        })
    }
}

/// Returns all attempts of a line, each with its instance.
fn attempts<'a>(record: &'a Record<'_>) -> Result<Vec<(Option<&'a str>, Attempt)>, Skip> {
    let status = status(record)?;
    let last_instance = || record.list(Role::Instance).last().flatten().and_then(instance_name);
    if let Some(termination) = record.value(Role::Termination) {
        return Ok(vec![(last_instance(), of_haproxy(record, status, termination))]);
    }
    if record.has(Role::Flags) {
        return Ok(vec![(last_instance(), of_envoy(record, status.unwrap_or(0))?)]);
    }
    let upstream_statuses: Vec<_> = record.list(Role::UpstreamStatus).map(|status| code(status?)).collect();
    let status = match (status, upstream_statuses.last()) {
        (Some(status), _) => status,
        (None, Some(Some(status))) => *status,
        (None, _) => 0,
    };
    if has_no_request(record) && matches!(status, 0 | 400 | 408 | 499) {
        return Err(Skip::NoRequest);
    }
    if is_local_reply(record, status) {
        return Err(Skip::NotForwarded);
    }
    let by_status = grpc(record).filter(|_| status == 200).map_or(Attempt::of_status(status), Attempt::Grpc);
    if upstream_statuses.is_empty() {
        return Ok(vec![(last_instance(), by_status)]);
    }
    let (mut instances, mut header_times) = (record.list(Role::Instance), record.durations(Role::HeaderTime));
    let attempt = |upstream: Option<u16>| {
        let has_header_time = header_times.next().flatten().is_some();
        let attempt = match upstream {
            None | Some(0) => by_status,
            Some(200) if status == 200 => by_status,
            Some(upstream) if record.has(Role::HeaderTime) => Attempt::of_nginx(Some(upstream), has_header_time),
            Some(upstream) => Attempt::of_status(upstream),
        };
        // nginx logs the name of the upstream in place of an address when it has ejected all instances.
        (instances.next().flatten().and_then(instance_name).filter(|name| name.contains(':')), attempt)
    };
    let skipped = upstream_statuses.len().saturating_sub(ATTEMPTS_MAX);
    Ok(upstream_statuses.into_iter().map(attempt).collect::<Vec<_>>().split_off(skipped))
}

fn of_haproxy(record: &Record<'_>, status: Option<u16>, termination: &str) -> Attempt {
    let has_no_body =
        || record.value(Role::Request).is_some_and(|line| line.starts_with("GET") || line.starts_with("HEAD"));
    // An HTTP call that ends in the data phase without a status was still being sent, or was reset over HTTP/2.
    match termination.get(..2).filter(|_| status.is_none() && record.has(Role::Status)) {
        Some("CD") if has_no_body() => Attempt::CallerLeft,
        Some("CD" | "cD") => Attempt::UploadCancelled,
        Some("sD") => Attempt::TimedOut,
        Some("SD") => Attempt::ConnectFailed,
        _ => Attempt::of_haproxy(status, termination),
    }
}

fn of_envoy(record: &Record<'_>, status: u16) -> Result<Attempt, Skip> {
    let flags = record.value(Role::Flags).unwrap_or_default();
    let has_flag = |flag| flags.split(',').any(|own| own == flag);
    let has_no_instance = record.has(Role::Instance) && record.value(Role::Instance).is_none();
    if has_no_request(record) && matches!(status, 0 | 400 | 408) {
        // A TCP session has neither a request nor a status, so it is classified like the response it would have had.
        return match (status, has_no_instance) {
            (0, _) if has_flag("UF") || has_flag("UH") => Ok(Attempt::of_envoy(503, None, flags)),
            (0, false) => Ok(Attempt::Connected),
            _ => Err(Skip::NoRequest),
        };
    }
    // Without a healthy instance, the service is down. Any other call without an instance never left Envoy.
    if has_no_instance && record.value(Role::HeaderTime).is_none() && matches!(flags, "" | "DC" | "DPE") {
        return Ok(Attempt::NotForwarded);
    }
    let is_unfinished = record.has(Role::RequestTime) && record.value(Role::RequestTime).is_none();
    Ok(match (Attempt::of_envoy(status, grpc(record), flags), request_bytes(record)) {
        (Attempt::CallerLeft, Some(1..)) if is_unfinished => Attempt::UploadCancelled,
        // After a complete request, the status would be 504.
        (Attempt::TimedOut, Some(bytes @ 1..)) if status == 408 && !may_be_blocked(bytes) => Attempt::UploadCancelled,
        (attempt, _) => attempt,
    })
}

fn request_bytes(record: &Record<'_>) -> Option<u64> {
    record.value(Role::RequestBytes)?.parse().ok()
}

/// Whether the proxy answered by itself, as it does for a redirect, a file, a cached response or a rate limit.
fn is_local_reply(record: &Record<'_>, status: u16) -> bool {
    let evidence = [Role::Instance, Role::UpstreamStatus, Role::UpstreamTime];
    let is_called =
        |role: &Role| record.value(*role).is_some_and(|value| value != "0" || *role != Role::UpstreamStatus);
    if !evidence.iter().any(|role| record.has(*role)) || evidence.iter().any(is_called) {
        return false;
    }
    match status {
        // The proxy could not resolve or reach the service.
        502 | 504 => false,
        // A service without healthy instances is down.
        503 => record.value(Role::Upstream).or(record.value(Role::Router)).is_none(),
        // An attempt that the caller cut short has no status, and in older releases of nginx no duration.
        499 => record.has(Role::Instance),
        // Traefik logs no status for an upgrade.
        101 => false,
        _ => true,
    }
}

/// Returns the status sent to the caller, in nginx's codes. `None` if the line has none.
fn status(record: &Record<'_>) -> Result<Option<u16>, Skip> {
    let mut roles = [Role::Status, Role::AlbStatus, Role::TraefikStatus].into_iter();
    let Some((role, text)) = roles.find_map(|role| Some((role, record.list(role).last()??))) else { return Ok(None) };
    Ok(Some(match (role, code(text).ok_or(Skip::InvalidStatus)?) {
        (Role::AlbStatus, 460) => 499,
        (Role::TraefikStatus, 0) => 101,
        (_, status) => status,
    }))
}

fn code(text: &str) -> Option<u16> {
    let code = text.strip_suffix(".0").unwrap_or(text).parse().ok();
    code.filter(|code| *code == 0 || (100..1_000).contains(code))
}

/// Reads a gRPC status, which Envoy may log by name.
fn grpc(record: &Record<'_>) -> Option<u16> {
    let text = record.value(Role::Grpc)?;
    text.parse().ok().or_else(|| {
        let name = text.to_lowercase().replace('_', "").replace("canceled", "cancelled");
        (0..).zip(GRPC_NAMES).find_map(|(code, known)| (known == name).then_some(code))
    })
}

fn has_no_request(record: &Record<'_>) -> bool {
    record.has(Role::Request) && record.value(Role::Request).is_none_or(|request| request.starts_with("- "))
}

/// Whether the call's duration is the lifetime of a connection rather than a latency.
fn is_stream(record: &Record<'_>, attempt: Attempt) -> bool {
    let is_events = || record.value(Role::ContentType).is_some_and(|kind| kind.starts_with("text/event-stream"));
    attempt == Attempt::Http(101) || attempt == Attempt::Http(200) && is_events()
}

fn service<'a>(record: &'a Record<'_>) -> Option<(Role, Cow<'a, str>)> {
    [Role::Upstream, Role::Router, Role::Host].into_iter().find_map(|role| {
        let name = match (role, record.value(role)?) {
            // Istio sends all calls to hosts outside the mesh through this cluster.
            (Role::Upstream, "PassthroughCluster" | "PassthroughCluster;") => return None,
            (Role::Upstream, arn) if arn.starts_with("arn:") => arn.split('/').nth(1)?,
            (Role::Host, host_and_path) => host_and_path.split('/').next()?,
            (_, name) => name,
        };
        Some((role, name.into()))
    })
}

/// Istio names an inbound cluster only by its port, as `inbound|8080||`. This appends the host that the caller asked for,
/// and returns the field that has it.
fn inbound_service(record: &Record<'_>) -> Option<(Role, String)> {
    let cluster = record.value(Role::Upstream)?.trim_end_matches(';');
    let separator = match cluster {
        _ if cluster.starts_with("inbound|") && cluster.ends_with('|') => "",
        _ if cluster.starts_with("InboundPassthroughCluster") => "|",
        _ => return None,
    };
    // Under mutual TLS, the server name is `outbound_.PORT_.SUBSET_.HOST`, however the caller spelled the host.
    let in_mesh =
        record.value(Role::ServerName).and_then(|name| name.strip_prefix("outbound_.")?.splitn(3, "_.").nth(2));
    let (role, host) = match (in_mesh, record.value(Role::Host).unwrap_or_default()) {
        (Some(host), _) => (Role::ServerName, host),
        (None, ipv6) if ipv6.starts_with('[') => (Role::Host, ipv6.split_inclusive(']').next()?),
        (None, authority) => (Role::Host, authority.split([':', '/']).next()?),
    };
    Some((role, [cluster, if host.is_empty() { "" } else { separator }, host].concat()))
}

/// Returns the instance as the agent names it. A path, credentials or a query can hold a secret, so such a URL is none.
/// Neither is the path of a Unix socket.
fn instance_name(logged: &str) -> Option<&str> {
    let address = logged.split_once("://").map_or(logged, |(_, address)| address).trim_end_matches('/');
    Some(address).filter(|address| !address.contains(['/', '@', '?', '#']))
}

fn time_of(record: &Record<'_>, role: Role) -> Option<u64> {
    time::parse(record.value(role)?)
}

/// Rounds to whole milliseconds, and saturates.
fn whole(ms: Option<f64>) -> u32 {
    ms.unwrap_or_default().round() as u32
}

/// Most attempts of one call that are kept. Proxies make two or three.
const ATTEMPTS_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::instance_name;

    #[test]
    fn an_upstream_that_can_hold_a_secret_is_no_instance() {
        assert_eq!(instance_name("http://10.0.0.5:80/"), Some("10.0.0.5:80"));
        for logged in ["http://app:secret@api:80", "http://api:80/v3/secret", "http://api:80?secret", "api:80#secret"] {
            assert_eq!(instance_name(logged), None, "{logged}");
        }
    }
}
