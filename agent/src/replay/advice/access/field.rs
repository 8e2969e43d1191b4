//! The fields of a log line that matter to a breaker, whatever the format calls them.

use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};

/// What a field says about a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// When the call began.
    Start,
    /// When it ended.
    End,
    /// The status sent to the caller.
    Status,
    /// The same from an AWS load balancer, which logs 460 for a caller that left.
    AlbStatus,
    /// The same from Traefik, which logs 0 for an upgraded connection.
    TraefikStatus,
    /// The status of each attempt.
    UpstreamStatus,
    Grpc,
    /// Envoy's response flags.
    Flags,
    /// HAProxy's termination state.
    Termination,
    /// The request line, or its method.
    Request,
    /// The bytes received from the caller.
    RequestBytes,
    /// Envoy's time to the end of the request, which an unfinished upload lacks.
    RequestTime,
    /// The name that the caller sent in its TLS handshake.
    ServerName,
    /// The type of the response's body.
    ContentType,
    /// The service that the proxy chose.
    Upstream,
    /// The route that matched.
    Router,
    /// The host that the caller asked for.
    Host,
    /// The instance of each attempt.
    Instance,
    /// The time to the response header of each attempt.
    HeaderTime,
    /// The time to establish a TCP connection.
    ConnectTime,
    /// The duration of each attempt.
    UpstreamTime,
    /// The duration of the whole call.
    Total,
}

/// What the summary calls a role, and what `--log-format` can assign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    Time,
    Status,
    Service,
    Instance,
    Duration,
}

/// The unit of a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Seconds,
    Millis,
    Micros,
    Nanos,
    /// The field is no duration, or its name does not say. A value without a unit is then read as milliseconds.
    Unknown,
}

/// A field of a format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Field {
    /// As the format writes it.
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) unit: Unit,
    /// Of several fields with one role, the lowest rank that has a value is used.
    pub(super) rank: usize,
    /// Whether an internal redirect overwrites the value, as it does `$proxy_host`.
    pub(super) follows_redirects: bool,
}

/// The values of one line, by role.
#[derive(Debug, Default)]
pub(super) struct Record<'a> {
    values: [Option<(&'a Field, Cow<'a, str>)>; Role::Total as usize + 1],
}

impl<'a> Record<'a> {
    pub(super) fn add(&mut self, field: &'a Field, value: Cow<'a, str>) {
        let slot = &mut self.values[field.role as usize];
        let order = |field: &Field, value: &str| (is_unset(value), field.role.is_unlikely(value), field.rank);
        if slot.as_ref().is_none_or(|(known, known_value)| order(field, &value) < order(known, known_value)) {
            *slot = Some((field, value));
        }
    }

    /// Returns the field with this role, even if it has no value in this line.
    pub(super) fn field(&self, role: Role) -> Option<&'a Field> {
        self.values[role as usize].as_ref().map(|(field, _)| *field)
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.values[role as usize].is_some()
    }

    /// Returns the value, unless it is a placeholder such as `-`.
    pub(super) fn value(&self, role: Role) -> Option<&str> {
        self.values[role as usize].as_ref().map(|(_, value)| &**value).filter(|value| !is_unset(value))
    }

    /// Returns the entries of a list as nginx writes it, one for each attempt. An internal redirect, as to an error
    /// page, starts a new group after ` : `. Only the group of the upstream that the line names is returned.
    pub(super) fn list(&self, role: Role) -> impl Iterator<Item = Option<&str>> {
        let group = self.value(role).and_then(|list| {
            if self.names_last_upstream() { list.rsplit(" : ").next() } else { list.split(" : ").next() }
        });
        let entries = group.into_iter().flat_map(|list| list.split(',')).map(str::trim);
        entries.map(|entry| Some(entry).filter(|entry| !is_unset(entry)))
    }

    /// Whether the line lists attempts on other upstreams before the one that it names.
    pub(super) fn has_earlier_upstreams(&self) -> bool {
        let has_groups = |role| self.value(role).is_some_and(|list| list.contains(" : "));
        self.names_last_upstream()
            && [Role::UpstreamStatus, Role::Instance, Role::UpstreamTime].into_iter().any(has_groups)
    }

    fn names_last_upstream(&self) -> bool {
        self.field(Role::Upstream).is_some_and(|field| field.follows_redirects) && self.value(Role::Upstream).is_some()
    }

    /// Returns the duration of each attempt in milliseconds.
    pub(super) fn durations(&self, role: Role) -> impl Iterator<Item = Option<f64>> {
        let unit = self.field(role).map_or(Unit::Unknown, |field| field.unit);
        self.list(role).map(move |entry| unit.millis(entry?))
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = &'a Field> {
        self.values.iter().flatten().map(|(field, _)| *field)
    }
}

impl Role {
    /// Whether the value suggests that its key means something else: a log level as `status`, or the client as `host`.
    fn is_unlikely(self, value: &str) -> bool {
        match self {
            Self::Status => !value.starts_with(|first: char| first.is_ascii_digit()),
            Self::Host => value.parse::<IpAddr>().is_ok() || value.parse::<SocketAddr>().is_ok(),
            _ => false,
        }
    }

    pub(super) fn topic(self) -> Option<Topic> {
        Some(match self {
            Self::Start | Self::End => Topic::Time,
            Self::Status | Self::AlbStatus | Self::TraefikStatus | Self::UpstreamStatus => Topic::Status,
            Self::Grpc | Self::Flags | Self::Termination => Topic::Status,
            Self::Upstream | Self::Router | Self::Host => Topic::Service,
            Self::Instance => Topic::Instance,
            Self::HeaderTime | Self::ConnectTime | Self::UpstreamTime | Self::Total => Topic::Duration,
            Self::Request | Self::RequestBytes | Self::RequestTime | Self::ServerName | Self::ContentType => {
                return None;
            }
        })
    }
}

impl Unit {
    pub(super) fn parse(symbol: &str) -> Option<Self> {
        Some(match symbol {
            "s" | "sec" | "seconds" => Self::Seconds,
            "ms" | "millis" => Self::Millis,
            "us" | "µs" | "micros" => Self::Micros,
            "ns" | "nanos" => Self::Nanos,
            _ => return None,
        })
    }

    /// Converts a value to milliseconds. A value may bring its own units, as Go writes them: `20ms`, `1m2.5s`.
    pub(super) fn millis(self, value: &str) -> Option<f64> {
        let ms = match value.parse::<f64>() {
            Ok(number) => number * self.factor(),
            Err(_has_units) => with_units(value)?,
        };
        (ms.is_finite() && ms >= 0.0).then_some(ms)
    }

    fn factor(self) -> f64 {
        match self {
            Self::Seconds => 1e3,
            Self::Millis | Self::Unknown => 1.0,
            Self::Micros => 1e-3,
            Self::Nanos => 1e-6,
        }
    }
}

fn with_units(mut value: &str) -> Option<f64> {
    let mut ms = None;
    while !value.is_empty() {
        let (number, rest) = value.split_at(value.find(char::is_alphabetic)?);
        let (symbol, rest) = rest.split_at(rest.find(|c: char| !c.is_alphabetic()).unwrap_or(rest.len()));
        let factor = match symbol {
            "h" => 3_600_000.0,
            "m" => 60_000.0,
            _ => Unit::parse(symbol)?.factor(),
        };
        *ms.get_or_insert(0.0) += number.trim().parse::<f64>().ok()? * factor;
        value = rest;
    }
    ms
}

/// Whether this is what programs log in place of a value.
fn is_unset(value: &str) -> bool {
    matches!(value, "" | "-" | "-1" | "<NOSRV>" | "<BADREQ>")
}
