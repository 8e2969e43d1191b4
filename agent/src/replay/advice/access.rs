//! The calls in the access logs of proxies and web servers, by service.
//!
//! A line passes through these modules: `wrapper` removes what Docker or syslog put around it, `format` matches it
//! against the named formats or the user's own, `entry` derives the call from the matched fields, and `services` stores
//! it. `summary` records what was read, assumed and skipped. Outcomes are classified by [`Attempt`], as they are live.
//!
//! The formats were checked against logs of nginx 1.22, Apache 2.4, HAProxy 2.6, Envoy 1.40, Traefik 3.7 and Caddy
//! 2.11. For ingress-nginx and Istio, nginx and Envoy ran with their format strings. ALB follows published examples.
//!
//! Instances beyond 5,000 of a service count as the service itself. A line longer than 1 MiB is skipped.
//!
//! A replay gives each service a whole worker pool, whereas real services share one. It therefore understates the
//! losses of a small pool, and of services that are slow at the same time. Calls that a live proxy would have sent to
//! another instance do not count as avoided failures.

mod entry;
mod extra;
mod field;
mod format;
mod hangs;
mod json;
mod names;
mod pasted;
mod reader;
mod services;
mod shape;
mod summary;
mod template;
mod wrapper;

use std::io::{self, Read};
use std::num::NonZeroU32;
use std::time::Duration;

use crate::config::yaml::tree::quoted;
use crate::core::outcome::{Call, Outcome};
use crate::core::services::permits::PermitId;
use crate::core::time::MonoTime;
use crate::driver::convert::answers;
use crate::proxies::attempt::Attempt;
use crate::replay::Replay;

pub use format::{AccessFormat, FormatError};
pub use reader::AccessReader;
pub use summary::Summary;

/// The calls of one or more logs, by service.
#[derive(Debug)]
pub struct Access {
    /// The services, those with the most failures first.
    pub services: Vec<ServiceCalls>,
    /// How the lines were read.
    pub summary: Summary,
}

/// The calls to a service.
#[derive(Debug, Default)]
pub struct ServiceCalls {
    /// A valid service name, or empty if the log has none.
    pub service: String,
    /// In the order in which they began.
    pub calls: Vec<Logged>,
    pub failed: usize,
    /// Whether the log has durations.
    pub(super) is_timed: bool,
    /// The names of its instances, without the service's.
    instances: Vec<String>,
    /// For each retried call, the attempts before the last.
    retries: Vec<Box<[InstanceAttempt]>>,
}

/// A call; small, because there are millions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logged {
    pub(super) began_ms: u64,
    /// The time to the response header, if the log has it.
    pub(super) took_ms: u32,
    last: InstanceAttempt,
    /// One more than its index in `ServiceCalls::retries`.
    retries: Option<NonZeroU32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct InstanceAttempt {
    attempt: Attempt,
    /// An index in `ServiceCalls::instances`.
    instance: Option<u16>,
}

/// Why a log cannot be read; the caller adds its name.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The file cannot be read.
    #[error("{0}")]
    Unread(#[from] io::Error),
    /// There is no call in it, for this reason.
    #[error("the log contains no calls; {0}")]
    NoCalls(String),
    /// A key of `--log-format` is in no line.
    #[error("--log-format: no line has a value for the key {}", quoted(.0))]
    UnusedKey(String),
    /// The logs exceed a limit.
    #[error("more than {CALLS_MAX} calls; replay fewer files, or a part of the file")]
    TooMany,
}

impl Access {
    /// Reads one log in any named format, also gzipped.
    pub fn read(source: impl Read) -> Result<Self, AccessError> {
        let format = AccessFormat::default();
        let mut reader = AccessReader::new(&format);
        reader.read("log", source)?;
        reader.finish()
    }
}

impl ServiceCalls {
    /// Builds calls without a log, from each one's start in milliseconds, its duration, and whether it failed.
    pub(crate) fn made(service: &str, calls: impl Iterator<Item = (u64, Duration, bool)>) -> Self {
        let call = |(began_ms, took, failed): (u64, Duration, bool)| Logged {
            began_ms,
            took_ms: u32::try_from(took.as_millis()).unwrap_or(u32::MAX),
            last: InstanceAttempt { attempt: Attempt::Http(if failed { 503 } else { 200 }), instance: None },
            retries: None,
        };
        let calls: Vec<Logged> = calls.map(call).collect();
        let failed = calls.iter().filter(|call| call.has_failed()).count();
        Self { service: service.to_owned(), calls, failed, is_timed: true, ..Self::default() }
    }

    /// From the first call to the last.
    pub fn span(&self) -> Duration {
        let ends = self.calls.first().zip(self.calls.last());
        Duration::from_millis(ends.map_or(0, |(first, last)| last.began_ms - first.began_ms))
    }

    /// Reports the end of one of its calls to a breaker, with the instances and retries that the log names.
    pub(super) fn end(&self, logged: &Logged, breaker: &mut Replay<'_>, now: MonoTime, permit: PermitId) {
        let retries = logged.retries.map_or(&[][..], |number| &self.retries[number.get() as usize - 1]);
        if retries.is_empty() && logged.last.instance.is_none() {
            return breaker.end(now, permit, &logged.call());
        }
        let instance = |of: &InstanceAttempt| of.instance.map(|index| self.instances[usize::from(index)].as_str());
        let mut attempts: Vec<_> = retries.iter().map(|retry| (instance(retry), call_of(retry.attempt))).collect();
        attempts.push((instance(&logged.last), logged.call()));
        breaker.end_attempts(now, permit, &attempts);
    }
}

impl Logged {
    /// What a client would have reported.
    pub(super) fn call(self) -> Call {
        Call { duration: Some(Duration::from_millis(self.took_ms.into())), ..call_of(self.last.attempt) }
    }

    pub(super) fn has_failed(self) -> bool {
        matches!(self.call().outcome, Outcome::Failure | Outcome::Timeout)
    }
}

fn call_of(attempt: Attempt) -> Call {
    answers::call(&attempt.report()).expect("an attempt's report has a valid kind and no duration")
}

/// Most calls of all logs together: three hours of a thousand a second, and 240 MB.
const CALLS_MAX: usize = 10_000_000;

#[cfg(test)]
mod tests;
