//! The health check settings of a policy.
//!
//! `{instance}` stands for the last part of a service's name, so one check under `payments/*` covers all instances. A
//! check without it is not inherited, or ten instances would all ping the same address.
//!
//! TLS is not supported: use a command for HTTPS.

use std::time::Duration;

use serde_json::json;

use crate::core::checks::{CheckPlan, NEEDED_MAX};
use crate::core::name::ServiceName;

use super::error::Findings;
use super::section::{Found, Section};
use super::setting::{Count, ScalarSetting, Setting, Shown, Wrong, texts};
use super::spelling::duration_text;
use super::tree::{Scalar, ScalarKind, Value, quoted};
use super::unit::{Between, millis};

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
    /// A status from 200 to 299 by HTTP.
    Http {
        /// Host and port.
        address: String,
        /// The path, with its query.
        path: String,
    },
    /// A connection.
    Tcp {
        /// Host and port.
        address: String,
    },
    /// The answer `SERVING` of the standard gRPC health service.
    Grpc {
        /// Host and port.
        address: String,
        /// The gRPC service asked about; the whole server where empty.
        service: String,
    },
    /// A command that exits with 0.
    Command {
        /// The program and its arguments.
        words: Vec<String>,
    },
}

impl HealthCheck {
    /// Returns the check as it applies to a service, if it does. `own` is false for an inherited check.
    pub(super) fn of(&self, service: &ServiceName, own: bool) -> Option<Self> {
        let instance = service.as_str().rsplit('/').next().filter(|_| service.parent().is_some());
        let is_for_instances = self.ping.words().iter().any(|word| word.contains(INSTANCE));
        match instance {
            Some(instance) if is_for_instances => {
                let ping = match self.ping.map(|word| word.replace(INSTANCE, instance)) {
                    Ping::Http { address, path } => Ping::Http { address: with_port(&address), path },
                    other => other,
                };
                Some(Self { ping, ..self.clone() })
            }
            _ => (own && !is_for_instances).then(|| self.clone()),
        }
    }

    /// How often it is made, and what it takes to fail.
    pub fn plan(&self) -> CheckPlan {
        CheckPlan { interval: self.interval, unhealthy_after: self.unhealthy_after }
    }

    /// Validates the check after `{instance}` has been substituted.
    pub(super) fn fault(&self, service: &ServiceName) -> Option<String> {
        let (Ping::Http { address, .. } | Ping::Tcp { address } | Ping::Grpc { address, .. }) = &self.ping else {
            return None;
        };
        (!is_address(address)).then(|| format!("for {service} the address is {}, which has no port", quoted(address)))
    }

    fn json(&self) -> serde_json::Value {
        let mut shown = match &self.ping {
            Ping::Http { address, path } => json!({"http": format!("http://{address}{path}")}),
            Ping::Tcp { address } => json!({"tcp": address}),
            Ping::Grpc { address, service } if service.is_empty() => json!({"grpc": address}),
            Ping::Grpc { address, service } => json!({"grpc": format!("{address}/{service}")}),
            Ping::Command { words } => json!({"command": words}),
        };
        shown["interval"] = json!(duration_text(self.interval));
        shown["timeout"] = json!(duration_text(self.timeout));
        shown["unhealthy_after"] = json!(self.unhealthy_after);
        shown
    }
}

impl Ping {
    fn words(&self) -> Vec<&String> {
        match self {
            Self::Http { address, path } => vec![address, path],
            Self::Tcp { address } => vec![address],
            Self::Grpc { address, service } => vec![address, service],
            Self::Command { words } => words.iter().collect(),
        }
    }

    fn map(&self, change: impl Fn(&String) -> String) -> Self {
        match self {
            Self::Http { address, path } => Self::Http { address: change(address), path: change(path) },
            Self::Tcp { address } => Self::Tcp { address: change(address) },
            Self::Grpc { address, service } => Self::Grpc { address: change(address), service: change(service) },
            Self::Command { words } => Self::Command { words: words.iter().map(change).collect() },
        }
    }
}

/// `off` overrides an inherited check.
impl Setting for Option<HealthCheck> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(scalar) if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" => Some(None),
            Value::Map(_) => check(found, findings).map(Some),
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

fn check(found: &Found<'_>, findings: &mut Findings) -> Option<HealthCheck> {
    let section = found.section(KEYS, findings);
    let faults = findings.count();
    let pings: Vec<Ping> = [
        section.read("http", findings).map(|(Url { address, path }, _)| Ping::Http { address, path }),
        section.read("tcp", findings).map(|(HostPort(address), _)| Ping::Tcp { address }),
        section.read("grpc", findings).map(|(GrpcAddress { address, service }, _)| Ping::Grpc { address, service }),
        command(&section, findings),
    ]
    .into_iter()
    .flatten()
    .collect();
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
        found
            .complain(findings, "a ping must end before the next one: the timeout has to be shorter than the interval");
        return None;
    }
    match <[Ping; 1]>::try_from(pings) {
        Ok([ping]) => Some(HealthCheck { ping, interval, timeout, unhealthy_after }),
        Err(pings) => {
            let many = if pings.is_empty() { "none" } else { "several" };
            found.complain(findings, format!("expected one of http, tcp, grpc and command, got {many}"));
            None
        }
    }
}

fn command(section: &Section<'_>, findings: &mut Findings) -> Option<Ping> {
    let found = section.found("command")?;
    let words = texts(&found, WORDS_MAX, "a list of a program and its arguments such as [curl, -fsS, URL]", findings)?;
    if words.first().is_none_or(|(_, program)| program.is_empty()) {
        found.complain(findings, "expected a program");
        return None;
    }
    Some(Ping::Command { words: words.into_iter().map(|(_, word)| word.to_owned()).collect() })
}

/// Host and port.
struct HostPort(String);

/// Host, port and perhaps the name of a gRPC service.
struct GrpcAddress {
    address: String,
    service: String,
}

struct Url {
    address: String,
    path: String,
}

type Time = Between<{ millis(TIME_MIN) }, { millis(TIME_MAX) }>;

impl ScalarSetting for HostPort {
    fn expected() -> String {
        "a host and a port such as 10.0.0.5:8080, or {instance}".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        if is_address(&scalar.text) { Ok(Self(scalar.text.clone())) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.clone())
    }
}

impl ScalarSetting for GrpcAddress {
    fn expected() -> String {
        "a host and a port such as 10.0.0.5:8080, or {instance}, and perhaps /SERVICE".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let (address, service) = scalar.text.split_once('/').unwrap_or((&scalar.text, ""));
        if !is_address(address) {
            return Err(Wrong::Else);
        }
        Ok(Self { address: address.to_owned(), service: service.to_owned() })
    }

    fn shown(&self) -> Shown {
        Shown::Text(format!("{}/{}", self.address, self.service))
    }
}

impl ScalarSetting for Url {
    fn expected() -> String {
        "an address such as http://10.0.0.5:8080/health".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let text = scalar.text.as_str();
        let Some((scheme, rest)) = text.split_once("://") else { return Err(Wrong::Else) };
        match scheme.to_ascii_lowercase().as_str() {
            "http" => {}
            "https" => {
                return Err(Wrong::Because(format!("the agent has no TLS; write command: [curl, -fsS, \"{text}\"]")));
            }
            _ => return Err(Wrong::Else),
        }
        let (address, path) = rest.find(['/', '?']).map_or((rest, ""), |end| rest.split_at(end));
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        let address = if address == INSTANCE { address.to_owned() } else { with_port(address) };
        let is_plain = path.bytes().all(|b| b.is_ascii_graphic());
        if is_address(&address) && is_plain { Ok(Self { address, path }) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(format!("http://{}{}", self.address, self.path))
    }
}

/// The address of an HTTP server, whose port is 80 if none is written.
fn with_port(address: &str) -> String {
    let has_port = address.rsplit(']').next().is_some_and(|end| end.contains(':'));
    if has_port { address.to_owned() } else { format!("{address}:80") }
}

/// Whether the text can be an address once `{instance}` is substituted.
fn is_address(text: &str) -> bool {
    let is_plain =
        |host: &str| !host.is_empty() && host.bytes().all(|b| b.is_ascii_graphic() && !b"/?#@\"{}$".contains(&b));
    match text.replace(INSTANCE, "i").rsplit_once(':') {
        _ if text == INSTANCE => true,
        Some((host, port)) => is_plain(host) && port.parse::<u16>().is_ok_and(|port| port > 0),
        None => false,
    }
}

/// Stands for the last part of a service's name.
const INSTANCE: &str = "{instance}";

const KEYS: &[&str] = &["http", "tcp", "grpc", "command", "interval", "timeout", "unhealthy_after"];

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
