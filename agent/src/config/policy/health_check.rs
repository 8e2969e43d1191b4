//! The health check settings of a policy.
//!
//! A policy holds a [`CheckTemplate`], in which `{instance}` stands for the last part of a service's name, so one check
//! under `payments/*` covers all instances. A check without it is not inherited, or ten instances would all ping the
//! same address. Each named service gets a [`HealthCheck`] that is parsed completely when the file is loaded, so an
//! invalid request is a configuration error and never a failed ping.

mod headers;
mod statuses;
mod target;
mod tls;

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use http::header::HOST;
use http::uri::{Authority, PathAndQuery};
use serde_json::json;

use crate::core::checks::{CheckPlan, NEEDED_MAX};
use crate::core::name::ServiceName;

use self::headers::Headers;
pub use self::statuses::Statuses;
use self::target::{Address, GrpcTarget, HostPort, Url};
pub use self::tls::Tls;
use self::tls::TlsTemplate;
use crate::config::yaml::error::Findings;
use crate::config::yaml::section::{Found, Section};
use crate::config::yaml::setting::{Count, Setting, Shown, texts};
use crate::config::yaml::spelling::duration_text;
use crate::config::yaml::tree::{ScalarKind, Value};
use crate::config::yaml::unit::{Between, millis};

/// How a service is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// What is asked.
    pub ping: Ping,
    /// How often, by each host whose turn it is.
    pub interval: Duration,
    /// How long it may take to answer.
    pub timeout: Duration,
    /// Consecutive failed pings, across all hosts, that make the service unhealthy.
    pub unhealthy_after: u32,
}

/// What is asked of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ping {
    /// An expected status in response to a GET request.
    Http { server: Server, head: RequestHead, path: PathAndQuery, expected: Statuses },
    /// A connection, with a completed handshake if it uses TLS.
    Tcp { server: Server },
    /// `SERVING` from the standard gRPC health service. An empty `service` asks about the whole server.
    Grpc { server: Server, head: RequestHead, service: String },
    /// A program with its arguments, which must exit with 0.
    Command { words: Vec<String> },
}

/// Where a ping connects, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
    pub tls: Option<Tls>,
}

/// The headers of a ping's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHead {
    /// The `Host` of HTTP/1.1, or the `:authority` of gRPC.
    pub authority: Authority,
    /// All other configured headers.
    pub headers: HeaderMap,
}

/// A health check as it is written, before `{instance}` is substituted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CheckTemplate {
    target: Target,
    headers: Headers,
    expected: Option<Statuses>,
    tls: Option<TlsTemplate>,
    interval: Duration,
    timeout: Duration,
    unhealthy_after: u32,
}

#[derive(Debug, PartialEq, Eq)]
enum Target {
    Http(Url),
    Tcp(HostPort),
    Grpc(GrpcTarget),
    Command(Vec<String>),
}

impl HealthCheck {
    /// How often it is made, and what it takes to fail.
    pub fn plan(&self) -> CheckPlan {
        CheckPlan { interval: self.interval, unhealthy_after: self.unhealthy_after }
    }
}

impl CheckTemplate {
    /// Returns the check of a service, or why it is invalid for that service. Returns `None` if the template does not
    /// apply to it. `own` is false for an inherited template.
    pub(crate) fn of(&self, service: &ServiceName, own: bool) -> Option<Result<HealthCheck, String>> {
        let instance = service.as_str().rsplit('/').next().unwrap_or_default();
        let applies = if self.names_instance() { service.parent().is_some() } else { own };
        let Self { interval, timeout, unhealthy_after, .. } = *self;
        applies.then(|| {
            let ping = self.ping(instance).map_err(|fault| format!("for {service} {fault}"))?;
            Ok(HealthCheck { ping, interval, timeout, unhealthy_after })
        })
    }

    fn names_instance(&self) -> bool {
        let target = match &self.target {
            Target::Http(url) => url.text().contains(INSTANCE),
            Target::Tcp(HostPort(text)) | Target::Grpc(GrpcTarget(text)) => text.contains(INSTANCE),
            Target::Command(words) => words.iter().any(|word| word.contains(INSTANCE)),
        };
        target || self.headers.name_instance() || self.tls.as_ref().is_some_and(TlsTemplate::names_instance)
    }

    fn ping(&self, instance: &str) -> Result<Ping, String> {
        Ok(match &self.target {
            Target::Http(url) => {
                let (server, head) = self.endpoint(url.address(instance)?, instance)?;
                Ping::Http {
                    server,
                    head,
                    path: url.path(instance)?,
                    expected: self.expected.clone().unwrap_or_default(),
                }
            }
            Target::Tcp(target) => Ping::Tcp { server: self.endpoint(target.address(instance)?, instance)?.0 },
            Target::Grpc(target) => {
                let (server, head) = self.endpoint(target.address(instance)?, instance)?;
                Ping::Grpc { server, head, service: target.service(instance) }
            }
            Target::Command(words) => {
                Ping::Command { words: words.iter().map(|word| word.replace(INSTANCE, instance)).collect() }
            }
        })
    }

    /// The `Host` header defaults to the address, and the TLS server name to the `Host` header.
    fn endpoint(&self, address: Address, instance: &str) -> Result<(Server, RequestHead), String> {
        let mut headers = self.headers.of(instance)?;
        let authority = match headers.remove(HOST) {
            Some(host) => target::authority(&String::from_utf8_lossy(host.as_bytes()))
                .ok_or("the Host header is not a host with an optional port")?,
            None => address.authority,
        };
        let tls = self.tls.as_ref().map(|tls| tls.of(instance, target::host(&authority))).transpose()?;
        Ok((Server { host: address.host, port: address.port, tls }, RequestHead { authority, headers }))
    }

    fn json(&self) -> serde_json::Value {
        let mut shown = match &self.target {
            Target::Http(url) => json!({"http": url.text()}),
            Target::Tcp(HostPort(text)) => json!({"tcp": text}),
            Target::Grpc(GrpcTarget(text)) => json!({"grpc": text}),
            Target::Command(words) => json!({"command": words}),
        };
        if self.headers != Headers::default() {
            shown["headers"] = self.headers.json();
        }
        if let Some(expected) = &self.expected {
            shown["expected_statuses"] = expected.json();
        }
        if let Some(tls) = &self.tls {
            shown["tls"] = tls.json();
        }
        shown["interval"] = json!(duration_text(self.interval));
        shown["timeout"] = json!(duration_text(self.timeout));
        shown["unhealthy_after"] = json!(self.unhealthy_after);
        shown
    }
}

/// `off` overrides an inherited check.
impl Setting for Option<Arc<CheckTemplate>> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(scalar) if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" => Some(None),
            Value::Map(_) => template(found, findings).map(|template| Some(Arc::new(template))),
            Value::Nothing | Value::Scalar(_) | Value::List(_) => {
                found.refuse(findings, "a map with http, tcp, grpc or command, or off");
                None
            }
        }
    }

    fn shown(&self) -> Shown {
        self.as_ref().map_or(Shown::Plain("off".to_owned()), |check| Shown::Json(check.json()))
    }
}

fn template(found: &Found<'_>, findings: &mut Findings) -> Option<CheckTemplate> {
    let section = found.section(KEYS, findings);
    let faults = findings.count();
    let targets: Vec<Target> = [
        section.read("http", findings).map(|(url, _)| Target::Http(url)),
        section.read("tcp", findings).map(|(address, _)| Target::Tcp(address)),
        section.read("grpc", findings).map(|(target, _)| Target::Grpc(target)),
        command(&section, findings),
    ]
    .into_iter()
    .flatten()
    .collect();
    let headers = section.found("headers").map(|found| Headers::read(&found, findings)).unwrap_or_default();
    let expected = section.found("expected_statuses").map(|found| Statuses::read(&found, findings));
    let tls = section.found("tls").map(|found| TlsTemplate::read(&found, findings));
    let time = |key, default, findings: &mut Findings| {
        section.read::<Time>(key, findings).map_or(default, |(Between(time), _)| time)
    };
    let interval = time("interval", INTERVAL, findings);
    let timeout = time("timeout", TIMEOUT.min(interval / 2), findings);
    let unhealthy_after = section.read::<Count<{ NEEDED_MAX as u64 }>>("unhealthy_after", findings);
    let unhealthy_after = unhealthy_after.and_then(|(count, _)| u32::try_from(count.0).ok()).unwrap_or(UNHEALTHY_AFTER);
    if findings.count() > faults {
        return None;
    }
    if timeout >= interval {
        found.complain(findings, "the timeout must be shorter than the interval");
        return None;
    }
    let target = match <[Target; 1]>::try_from(targets) {
        Ok([target]) => target,
        Err(targets) => {
            let many = if targets.is_empty() { "none" } else { "several" };
            found.complain(findings, format!("expected one of http, tcp, grpc and command, got {many}"));
            return None;
        }
    };
    let is_https = matches!(&target, Target::Http(url) if url.is_https());
    let tls = tls.unwrap_or_else(|| is_https.then(TlsTemplate::default));
    let template = CheckTemplate { target, headers, expected, tls, interval, timeout, unhealthy_after };
    for (key, why) in misplaced(&template) {
        section.found(key).inspect(|found| found.complain(findings, why));
    }
    (findings.count() == faults).then_some(template)
}

/// Returns the keys that this kind of check must not have, each with the reason.
fn misplaced(template: &CheckTemplate) -> Vec<(&'static str, &'static str)> {
    let headers = ("headers", "only http and grpc checks send headers");
    let statuses = ("expected_statuses", "only http checks have expected statuses");
    match &template.target {
        Target::Http(url) if url.is_https() == template.tls.is_some() => Vec::new(),
        Target::Http(url) if url.is_https() => vec![("tls", "an https:// URL always uses TLS")],
        Target::Http(_) => vec![("tls", "to use TLS, begin the URL with https://")],
        Target::Grpc(_) => vec![statuses],
        Target::Tcp(_) => vec![headers, statuses],
        Target::Command(_) => vec![headers, statuses, ("tls", "only http, grpc and tcp checks use TLS")],
    }
}

fn command(section: &Section<'_>, findings: &mut Findings) -> Option<Target> {
    let found = section.found("command")?;
    let words = texts(&found, WORDS_MAX, "a list of a program and its arguments such as [pg_isready, -q]", findings)?;
    if words.first().is_none_or(|(_, program)| program.is_empty()) {
        found.complain(findings, "expected a program");
        return None;
    }
    Some(Target::Command(words.into_iter().map(|(_, word)| word.to_owned()).collect()))
}

type Time = Between<{ millis(TIME_MIN) }, { millis(TIME_MAX) }>;

/// Stands for the last part of a service's name.
const INSTANCE: &str = "{instance}";

/// Replaces `{instance}` to validate a template before any service is known.
const SAMPLE_INSTANCE: &str = "instance";

const KEYS: &[&str] = &[
    "http",
    "tcp",
    "grpc",
    "command",
    "headers",
    "expected_statuses",
    "tls",
    "interval",
    "timeout",
    "unhealthy_after",
];

/// As often as Consul, Kubernetes and load balancers look at most, with two hosts that do.
const INTERVAL: Duration = Duration::from_secs(30);

/// Longer than a healthy service needs to say that it is.
const TIMEOUT: Duration = Duration::from_secs(2);

const UNHEALTHY_AFTER: u32 = 3;

/// Shorter ones are calls, and should be counted as such.
const TIME_MIN: Duration = Duration::from_millis(100);

/// A check that is made less often finds nothing out in time.
const TIME_MAX: Duration = Duration::from_secs(3_600);

/// Most words of a command: a longer one is a script of its own.
const WORDS_MAX: usize = 64;

#[cfg(test)]
mod tests;
