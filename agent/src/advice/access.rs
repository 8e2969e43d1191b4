//! Access logs as proxies and web servers write them: nginx and Apache (common and combined), Envoy, HAProxy, and JSON.
//!
//! The format is detected per line. The service is the proxy's backend; if the log has none, all calls count as one
//! service.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;

use serde_json::{Map, Value};

use super::time::{of_web_server, rfc3339};
use crate::core::outcome::{Call, Outcome};
use crate::replay::{Lines, unzipped};

/// The calls of a log, by service.
#[derive(Debug, Default)]
pub struct Access {
    /// The services, those with the most failures first.
    pub services: Vec<ServiceCalls>,
    /// Lines that are no calls.
    pub unread: u64,
}

/// The calls to a service.
#[derive(Debug)]
pub struct ServiceCalls {
    /// Its name; empty where the log has none.
    pub service: String,
    /// In the order in which they began.
    pub calls: Vec<Logged>,
    pub failed: usize,
}

/// A call; small, because there are millions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logged {
    pub(super) began_ms: u64,
    pub(super) took_ms: u32,
    status: u16,
}

/// Why a log cannot be read; the caller adds its name.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The file cannot be read.
    #[error("{0}")]
    Unread(#[from] io::Error),
    /// There is no call in it.
    #[error(
        "no line is a call; expected the access log of nginx, Apache, Envoy or HAProxy, or JSON with a time and a status{}",
        .0.as_ref().map(|first| format!("; the first line is {first:?}")).unwrap_or_default()
    )]
    NoCalls(Option<String>),
    /// The file exceeds a limit.
    #[error("more than {CALLS_MAX} calls; split the file")]
    TooMany,
}

impl Access {
    /// Reads a log, also gzipped.
    pub fn read(source: impl Read) -> Result<Self, AccessError> {
        let mut lines = Lines::new(unzipped(source)?)?;
        let mut services: BTreeMap<String, Vec<Logged>> = BTreeMap::new();
        let (mut unread, mut first, mut known) = (0, None, 0_usize);
        loop {
            let line = match lines.next_line() {
                Ok(None) => break,
                Ok(Some(line)) => line,
                // A name in another encoding spoils its own line alone.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    unread += 1;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let Some((service, call)) = read(line.trim()) else {
                unread += 1;
                first.get_or_insert_with(|| line.chars().take(80).collect());
                continue;
            };
            known += 1;
            if known > CALLS_MAX {
                return Err(AccessError::TooMany);
            }
            let room = services.len() < SERVICES_MAX || services.contains_key(&service);
            services.entry(if room { service } else { String::new() }).or_default().push(call);
        }
        if known == 0 {
            return Err(AccessError::NoCalls(first));
        }
        let mut services: Vec<ServiceCalls> =
            services.into_iter().map(|(service, calls)| ServiceCalls::of(service, calls)).collect();
        services.sort_by_key(|service| std::cmp::Reverse(service.failed));
        Ok(Self { services, unread })
    }
}

impl ServiceCalls {
    fn of(service: String, mut calls: Vec<Logged>) -> Self {
        spread(&mut calls);
        calls.sort_by_key(|call| call.began_ms);
        let failed = calls.iter().filter(|call| call.has_failed()).count();
        Self { service, calls, failed }
    }

    /// Builds calls without a log, from each one's start in milliseconds, its duration, and whether it failed.
    pub(crate) fn made(service: &str, calls: impl Iterator<Item = (u64, Duration, bool)>) -> Self {
        let call = |(began_ms, took, failed): (u64, Duration, bool)| Logged {
            began_ms,
            took_ms: u32::try_from(took.as_millis()).unwrap_or(u32::MAX),
            status: if failed { 503 } else { 200 },
        };
        let calls: Vec<Logged> = calls.map(call).collect();
        let failed = calls.iter().filter(|call| call.has_failed()).count();
        Self { service: service.to_owned(), calls, failed }
    }

    /// From the first call to the last.
    pub fn span(&self) -> Duration {
        let ends = self.calls.first().zip(self.calls.last());
        Duration::from_millis(ends.map_or(0, |(first, last)| last.began_ms - first.began_ms))
    }
}

impl Logged {
    /// What a client would have reported.
    pub(super) fn call(self) -> Call {
        let outcome = match self.status {
            0 | 499 => Outcome::Cancelled,
            408 | 504 => Outcome::Timeout,
            429 => Outcome::Throttled,
            500.. => Outcome::Failure,
            _ => Outcome::Success,
        };
        Call { duration: Some(Duration::from_millis(self.took_ms.into())), ..Call::of(outcome) }
    }

    pub(super) fn has_failed(self) -> bool {
        matches!(self.call().outcome, Outcome::Failure | Outcome::Timeout)
    }
}

/// Spreads the calls of each second across it in order, because web servers log only whole seconds.
fn spread(calls: &mut [Logged]) {
    let ended = |call: &Logged| call.began_ms + u64::from(call.took_ms);
    if calls.iter().any(|call| ended(call) % 1_000 != 0) {
        return;
    }
    for second in calls.chunk_by_mut(|one, next| ended(one) == ended(next)) {
        let all = second.len() as u64;
        (0..).zip(second).for_each(|(place, call)| call.began_ms += place * 1_000 / all);
    }
}

/// The service and the call of a line, if it is one.
fn read(line: &str) -> Option<(String, Logged)> {
    if line.starts_with('{') {
        return of_json(&serde_json::from_str(line).ok()?);
    }
    let (before, rest) = line.split_once('[')?;
    let (time, rest) = rest.split_once(']')?;
    if let Some(began_ms) = rfc3339(time) {
        return of_envoy(began_ms, rest);
    }
    // HAProxy logs through syslog, which also puts the process id in brackets.
    let is_process = !time.is_empty() && time.bytes().all(|byte| byte.is_ascii_digit());
    if is_process {
        let (_, rest) = rest.split_once('[')?;
        let (time, rest) = rest.split_once(']')?;
        return of_haproxy(of_web_server(time)?, rest);
    }
    let at_ms = of_web_server(time)?;
    if before.contains('"') { None } else { of_web(at_ms, rest).or_else(|| of_haproxy(at_ms, rest)) }
}

/// `"GET / HTTP/1.1" 200 2326 "referrer" "agent" 0.005`: the timestamp is that of the response, and the optional last
/// field is the duration in seconds.
fn of_web(ended_ms: u64, rest: &str) -> Option<(String, Logged)> {
    let (_, rest) = unquoted(rest.trim_start())?;
    let status = rest.split_whitespace().next()?.parse().ok()?;
    let seconds = |word: &str| {
        let word = word.rsplit('=').next().unwrap_or(word).trim_matches('"');
        word.parse::<f64>().ok().filter(|_| word.contains('.'))
    };
    let after = rest.rsplit('"').next().unwrap_or_default();
    let took = after.split_whitespace().find_map(seconds).unwrap_or_default();
    Some((String::new(), Logged::ended(ended_ms, took * 1_000.0, status)))
}

/// `"GET / HTTP/2" 204 - 154 0 226 100 "forwarded for" "agent" "id" "authority" "upstream"`: the fifth number is how long it took.
fn of_envoy(began_ms: u64, rest: &str) -> Option<(String, Logged)> {
    let (_, rest) = unquoted(rest.trim_start())?;
    let mut words = rest.split_whitespace();
    let status = words.next()?.parse().ok()?;
    let took_ms = words.nth(3)?.parse().unwrap_or_default();
    let authority = rest.split('"').nth(7).filter(|name| *name != "-").unwrap_or_default();
    Some((authority.to_owned(), Logged { began_ms, took_ms, status }))
}

/// `http-in static/srv1 10/0/30/69/109 200 2750 …`: the last of the times is the whole, or -1 if it was given up.
fn of_haproxy(began_ms: u64, rest: &str) -> Option<(String, Logged)> {
    let mut words = rest.split_whitespace().skip(1);
    let (backend, _) = words.next()?.split_once('/')?;
    let took = words.next()?.rsplit('/').next()?.trim_start_matches('+').parse().unwrap_or_default();
    let status = words.next()?.parse::<i32>().ok()?;
    Some((backend.to_owned(), Logged { began_ms, took_ms: took, status: u16::try_from(status).unwrap_or_default() }))
}

fn of_json(line: &Value) -> Option<(String, Logged)> {
    let line = line.as_object()?;
    let status = number(line, &["status", "response_code", "status_code", "http_status"])? as u16;
    let (key, at) = TIMES.iter().find_map(|key| Some((*key, line.get(*key)?)))?;
    let at_ms = match at {
        Value::String(text) => rfc3339(text).or_else(|| of_web_server(text)).or_else(|| since_1970(text.parse().ok()?)),
        other => since_1970(other.as_f64()?),
    }?;
    let seconds = number(line, &["request_time", "upstream_response_time", "duration_s"]);
    let took_ms =
        seconds.map(|seconds| seconds * 1_000.0).or_else(|| number(line, &["duration", "duration_ms", "took_ms"]));
    let service =
        SERVICES.iter().find_map(|key| line.get(*key)?.as_str()).filter(|name| *name != "-").unwrap_or_default();
    let took_ms = took_ms.unwrap_or_default();
    let call = if key == "start_time" {
        Logged { began_ms: at_ms, took_ms: took_ms as u32, status }
    } else {
        Logged::ended(at_ms, took_ms, status)
    };
    Some((service.to_owned(), call))
}

impl Logged {
    fn ended(ended_ms: u64, took_ms: f64, status: u16) -> Self {
        // Casting saturates.
        let took_ms = took_ms as u32;
        Self { began_ms: ended_ms.saturating_sub(took_ms.into()), took_ms, status }
    }
}

/// Reads a number, which may be a string. nginx lists one per server tried, and the last counts.
fn number(line: &Map<String, Value>, keys: &[&str]) -> Option<f64> {
    keys.iter().find_map(|key| match line.get(*key)? {
        Value::String(text) => text.rsplit([',', ' ']).next()?.parse().ok(),
        other => other.as_f64(),
    })
}

/// Seconds or milliseconds, as it is written.
fn since_1970(number: f64) -> Option<u64> {
    let ms = if number < 1e11 { number * 1_000.0 } else { number };
    (ms.is_finite() && ms > 0.0).then_some(ms as u64)
}

/// What stands in quotes at the beginning, and what follows.
fn unquoted(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix('"')?.split_once("\" ")
}

/// JSON keys for the time, with the start time preferred.
const TIMES: [&str; 8] = ["start_time", "time_iso8601", "time_local", "@timestamp", "timestamp", "time", "msec", "ts"];

/// JSON keys for the service, in order of preference.
const SERVICES: [&str; 9] = [
    "service",
    "upstream_cluster",
    "upstream_name",
    "proxy_host",
    "backend_name",
    "backend",
    "authority",
    "host",
    "server_name",
];

/// Most calls of one log: three hours of a thousand a second, and 160 MB.
const CALLS_MAX: usize = 10_000_000;

/// Most services; calls to others are taken together.
const SERVICES_MAX: usize = 1_000;

#[cfg(test)]
mod tests;
