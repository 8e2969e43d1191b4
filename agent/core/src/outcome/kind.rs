//! Kinds of failure, and how the names in a policy match them.
//!
//! Every language and library has its own name for a refused connection, and people write lists from memory. So a kind
//! keeps its spelling for display, but is matched by meaning: only letters and digits count, without a package prefix
//! or an `Error` or `Exception` suffix, and names are grouped into families. A general name such as `connect` matches
//! its whole family. A specific one such as `connection_refused` matches itself, and also the general name if that
//! nearly always means the same. The names come from Python, requests, httpx, aiohttp, Java, Node, errno, HTTP and
//! gRPC.
//!
//! A reported kind may also name the classes of its exception. Those match by name alone: many libraries derive all
//! their errors from `OSError`, which must not make them connection errors.
//!
//! The meaning is computed once, when a name is parsed, so a comparison takes a few instructions.

use std::sync::Arc;

use crate::fnv::Fnv;

/// A kind of failure: a free word such as `connect`, `TimeoutException` or `http_503`.
///
/// Two are equal if they are written alike; `TimeoutException` is written `timeout`, and `ConnectionException`
/// `connect`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    word: Arc<str>,
    cause: Cause,
    /// The hash of its normalized name.
    name: u64,
    /// The name hashes of the reported exception's classes. This is a thin pointer, because every `Refusal` has room
    /// for a kind.
    classes: Option<Arc<Vec<u64>>>,
}

/// What a kind means, however it is spelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cause(Meaning);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a failure kind must be 1 to {KIND_MAX} bytes long ({QUALIFIED_MAX} with its package), without control characters"
)]
pub struct KindError;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Meaning {
    /// An unspecified connection error; nearly always a failure to connect.
    Connection,
    /// The connection was refused.
    Refused,
    /// A connection was lost, in the way that the text names.
    BrokeOff(&'static str),
    /// Belongs to both the connection and the timeout family.
    ConnectTimeout,
    /// An unspecified timeout.
    Timeout,
    /// A specific timeout, identified by the hash of its name.
    TimeoutOf(u64),
    /// An inclusive range of HTTP statuses.
    Http(u16, u16),
    Grpc(usize),
    /// The class of a SQLSTATE, and its subclass unless the whole class is meant.
    Sql([u8; 2], Option<[u8; 3]>),
    /// An application-defined name, by its hash.
    Other(u64),
}

impl Kind {
    /// Checks a kind.
    pub fn parse(text: &str) -> Result<Self, KindError> {
        let is_too_long =
            text.len() > KIND_MAX && (text.len() > QUALIFIED_MAX || without_package(text).len() > KIND_MAX);
        if text.is_empty() || is_too_long || text.chars().any(char::is_control) {
            return Err(KindError);
        }
        let word = match text {
            "TimeoutException" => "timeout",
            "ConnectionException" => "connect",
            other => other,
        };
        Ok(Self { word: word.into(), cause: Cause::read(word), name: name_hash(word), classes: None })
    }

    /// Checks a kind from a client. It is stored and displayed, so a long class name loses its package.
    pub fn parse_reported(text: &str) -> Result<Self, KindError> {
        let kind = Self::parse(text)?;
        if text.len() > KIND_MAX { Self::parse(without_package(text)) } else { Ok(kind) }
    }

    /// Adds the names of the exception's class, its base classes, and those of its causes.
    #[must_use]
    pub fn with_classes<'n>(self, names: impl Iterator<Item = &'n str>) -> Self {
        Self { classes: Some(Arc::new(names.map(name_hash).collect())), ..self }
    }

    /// The kind of a call that got no answer in time, where no more is known.
    pub fn timeout() -> Self {
        Self { word: "timeout".into(), cause: Cause::TIMEOUT, name: name_hash("timeout"), classes: None }
    }

    pub fn as_str(&self) -> &str {
        &self.word
    }

    pub fn cause(&self) -> Cause {
        self.cause
    }

    /// The name without its package, punctuation, case and suffix, as libraries compare it with an error's types.
    pub fn stem(&self) -> String {
        without_ending(&normalized(&self.word)).to_owned()
    }

    /// Whether this kind, listed in a policy, matches a call's cause.
    pub fn covers(&self, met: Cause) -> bool {
        use Meaning::{BrokeOff, ConnectTimeout, Connection, Http, Refused, Sql, Timeout, TimeoutOf};
        match (self.cause.0, met.0) {
            (listed, met) if listed == met => true,
            (Connection, Refused | BrokeOff(_) | ConnectTimeout) | (Refused, Connection) => true,
            (Timeout, TimeoutOf(_) | ConnectTimeout) | (TimeoutOf(_) | ConnectTimeout, Timeout) => true,
            (Http(first, last), Http(from, to)) => first <= from && to <= last,
            // PostgreSQL closes or refuses connections with these codes.
            (Connection, Sql(class, Some(subclass))) => {
                matches!((&class, &subclass), (b"57", b"p01" | b"p02" | b"p03") | (b"53", b"300"))
            }
            (Sql(listed, None), Sql(class, _)) => listed == class,
            _ => false,
        }
    }

    /// Whether this kind, listed in a policy, names one of the classes of a reported kind.
    pub fn is_class_of(&self, reported: &Self) -> bool {
        reported.classes.as_ref().is_some_and(|classes| classes.contains(&self.name))
    }

    /// Whether this kind, listed in a policy, is the number of a reported HTTP or gRPC status.
    pub fn is_number_of(&self, reported: &Self) -> bool {
        matches!(self.cause.0, Meaning::Http(..) | Meaning::Grpc(_))
            && self.cause == reported.cause
            && self.word.ends_with(|last: char| last.is_ascii_digit())
    }

    /// Whether it names an error that a service has answered with, other than a status. A report with classes but
    /// without a kind is named after its outcome.
    pub fn is_error_reply(&self) -> bool {
        matches!(self.cause.0, Meaning::Sql(..) | Meaning::Other(_)) && self.as_str() != "ignored"
    }

    /// Whether an open connection may have failed. Libraries report lost and refused ones alike as `connect`, so only
    /// the error's classes rule that out.
    pub fn may_be_lost_connection(&self) -> bool {
        let has_class = |name| self.classes.as_ref().is_some_and(|classes| classes.contains(&name_hash(name)));
        match self.cause.0 {
            Meaning::Connection => !REFUSAL_CLASSES.into_iter().any(has_class),
            // PostgreSQL ends its sessions with these codes when it shuts down.
            Meaning::BrokeOff(_) | Meaning::Sql([b'5', b'7'], Some([b'p', b'0', b'1' | b'2'])) => true,
            _ => false,
        }
    }

    /// Whether a database has refused a write, as after a failover.
    pub fn is_read_only(&self) -> bool {
        READ_ONLY.contains(&self.as_str())
    }

    /// Whether the caller got no connection from its own pool.
    pub fn is_pool_timeout(&self) -> bool {
        self.as_str() == "pool_timeout"
    }

    /// Whether it is strictly more specific than `other`.
    pub fn is_within(&self, other: &Self) -> bool {
        other.covers(self.cause) && !self.covers(other.cause)
    }
}

impl Cause {
    /// No answer in time.
    pub const TIMEOUT: Self = Self(Meaning::Timeout);

    pub fn is_timeout(self) -> bool {
        matches!(self.0, Meaning::Timeout | Meaning::TimeoutOf(_) | Meaning::ConnectTimeout)
    }

    /// Whether no connection to the service could be made.
    pub fn is_unreachable(self) -> bool {
        matches!(self.0, Meaning::Connection | Meaning::Refused)
    }

    /// Whether it is an error with which services shed load: HTTP 503, or its equivalent in gRPC or SQL.
    pub fn may_be_overload(self) -> bool {
        matches!(self.0, Meaning::Http(503, 503) | Meaning::Grpc(14) | Meaning::Sql([b'5', b'3'], _))
    }

    /// Whether it is a status, a connection error or a timeout, and not a name of the application's own.
    pub fn is_known(self) -> bool {
        !matches!(self.0, Meaning::Other(_))
    }

    /// Whether the service answered: the cause is neither a connection error nor a timeout.
    pub fn is_answer(self) -> bool {
        !self.is_timeout() && !matches!(self.0, Meaning::Connection | Meaning::Refused | Meaning::BrokeOff(_))
    }

    fn read(word: &str) -> Self {
        let whole = normalized(word);
        let plain = without_ending(&whole);
        // Released libraries had two names for this kind.
        let plain = if plain == "dbmisuse" { "misuse" } else { plain };
        let hash = || Fnv::of(if plain.is_empty() { word } else { plain }.as_bytes()).value();
        let known =
            named(plain).or_else(|| http_status(plain)).or_else(|| grpc_status(plain)).or_else(|| sql_state(plain));
        Self(known.unwrap_or_else(|| {
            let in_time = ["timeout", "timedout"].iter().any(|ending| plain.ends_with(ending));
            if in_time { Meaning::TimeoutOf(hash()) } else { Meaning::Other(hash()) }
        }))
    }
}

/// A name without its package, punctuation and case.
fn normalized(word: &str) -> String {
    let is_meant = |letter: &char| letter.is_ascii_alphanumeric() || !letter.is_ascii();
    without_package(word).chars().filter(is_meant).map(|letter| letter.to_ascii_lowercase()).collect()
}

fn without_ending(name: &str) -> &str {
    ENDINGS.iter().find_map(|ending| name.strip_suffix(ending)).filter(|short| !short.is_empty()).unwrap_or(name)
}

fn name_hash(word: &str) -> u64 {
    Fnv::of(normalized(word).as_bytes()).value()
}

/// The last part of a name such as `java.net.ConnectException`, `Outer$Inner` or `StatusCode.UNAVAILABLE`.
fn without_package(word: &str) -> &str {
    let is_name = |part: &str| part.starts_with(|first: char| first.is_alphabetic() || first == '_');
    let is_package =
        !word.contains(char::is_whitespace) && word.split(['.', ':', '$']).all(|part| part.is_empty() || is_name(part));
    match word.rsplit(['.', ':', '$']).next() {
        Some(last) if is_package && !last.is_empty() => last,
        Some(_) | None => word,
    }
}

/// Returns the meaning of a well-known name.
fn named(plain: &str) -> Option<Meaning> {
    Some(match plain {
        "connect" | "connection" | "conn" | "connector" | "clientconnector" | "clientconnection" | "newconnection" => {
            Meaning::Connection
        }
        "connectfailed" | "connectfailure" | "connectionfailed" | "connectionfailure" | "httphostconnect" => {
            Meaning::Connection
        }
        // Python reports a refused connection under these general names.
        "url" | "os" | "maxretry" => Meaning::Connection,
        "connectionrefused" | "connectrefused" | "connrefused" | "econnrefused" | "refused" => Meaning::Refused,
        "connectionreset" | "connectionresetbypeer" | "connreset" | "econnreset" => Meaning::BrokeOff("reset"),
        "connectionaborted" | "connaborted" | "econnaborted" => Meaning::BrokeOff("aborted"),
        "brokenpipe" | "epipe" => Meaning::BrokeOff("pipe"),
        "connectionclosed" | "serverdisconnected" | "remotedisconnected" => Meaning::BrokeOff("closed"),
        "connecttimeout" | "connectiontimeout" | "connecttimedout" | "connectiontimedout" => Meaning::ConnectTimeout,
        // The exit codes that `breakerctl run` reports for curl, and for any command under `timeout`.
        "exit7" => Meaning::Connection,
        "exit28" | "exit124" => Meaning::Timeout,
        "timeout" | "timedout" | "etimedout" | "timeoutexpired" => Meaning::Timeout,
        "http" | "httpstatus" => Meaning::Http(400, 599),
        // Spring's `HttpServerErrorException` and `HttpClientErrorException`.
        "httpservererror" => Meaning::Http(500, 599),
        "httpclienterror" => Meaning::Http(400, 499),
        "internalserver" => Meaning::Http(500, 500),
        "badgateway" => Meaning::Http(502, 502),
        "serviceunavailable" => Meaning::Http(503, 503),
        "gatewaytimeout" => Meaning::Http(504, 504),
        "toomanyrequests" => Meaning::Http(429, 429),
        _ => return None,
    })
}

/// `http_503`, `HTTP 503`, `503` and `5xx`.
fn http_status(plain: &str) -> Option<Meaning> {
    let rest = ["http", "status", "code"].iter().fold(plain, |rest, before| rest.strip_prefix(before).unwrap_or(rest));
    let (digits, many) = rest.strip_suffix("xx").map_or((rest, 1), |class| (class, 100));
    let first = digits.parse::<u16>().ok()?.checked_mul(many)?;
    (100..=599).contains(&first).then_some(Meaning::Http(first, first + many - 1))
}

/// `grpc_14`, `UNAVAILABLE` and `grpc_unavailable`.
fn grpc_status(plain: &str) -> Option<Meaning> {
    let numbered = plain.strip_prefix("grpc").map(|rest| rest.strip_prefix("status").unwrap_or(rest));
    let name = numbered.unwrap_or(plain);
    let code = GRPC_NAMES.iter().position(|known| *known == name).or_else(|| numbered?.parse().ok())?;
    Some(if GRPC_NAMES.get(code) == Some(&"deadlineexceeded") { Meaning::Timeout } else { Meaning::Grpc(code) })
}

/// `sql_23505`, and `sql_23` for its class.
fn sql_state(plain: &str) -> Option<Meaning> {
    let (class, subclass) = plain.strip_prefix("sql")?.as_bytes().split_first_chunk()?;
    let subclass = if subclass.is_empty() { None } else { Some(subclass.try_into().ok()?) };
    Some(Meaning::Sql(*class, subclass))
}

/// Longest kind in bytes: exception names are rarely longer, and a report must stay small.
pub const KIND_MAX: usize = 64;

/// Longest class name with its package.
const QUALIFIED_MAX: usize = 255;

/// The errors of Python, Java and POSIX for a refused connection.
const REFUSAL_CLASSES: [&str; 3] = ["ConnectionRefusedError", "ConnectException", "ECONNREFUSED"];

const READ_ONLY: [&str; 7] =
    ["sql_25006", "mysql_1290", "mysql_1792", "mysql_1836", "mysql_1874", "redis_readonly", "mongo_10107"];

/// The suffixes of error type names.
const ENDINGS: [&str; 2] = ["exception", "error"];

/// The names of gRPC statuses, indexed by code.
pub const GRPC_NAMES: [&str; 17] = [
    "ok",
    "cancelled",
    "unknown",
    "invalidargument",
    "deadlineexceeded",
    "notfound",
    "alreadyexists",
    "permissiondenied",
    "resourceexhausted",
    "failedprecondition",
    "aborted",
    "outofrange",
    "unimplemented",
    "internal",
    "unavailable",
    "dataloss",
    "unauthenticated",
];

#[cfg(test)]
mod tests;
