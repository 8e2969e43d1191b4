//! Classifies what a proxy's log says about one attempt to call a service.
//!
//! The live logs of proxies and the replay of access logs both use it. Statuses are classified by the client library,
//! so an application, a proxy and a replay count the same call alike. `tests/data/outcomes.json` holds the cases.
//!
//! A proxy cannot tell a truncated body from a stream that ends, so the status decides. What it answers by itself, such
//! as a login, a cache hit or a route without an upstream, is not counted.

use breaker_client::classify::{grpc_answer, http_answer};
use breaker_client::wire::{CallReport, Outcome};
use hyper::{HeaderMap, StatusCode};

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// The service responded with this HTTP status. A proxy cannot tell a stream that ends from a body that breaks
    /// off, so the status decides.
    Http(u16),
    /// The service responded with this gRPC status.
    Grpc(u16),
    /// A TCP connection was established.
    Connected,
    /// The connection was refused, or broke before the response.
    ConnectFailed,
    /// The proxy's timeout expired before the response.
    TimedOut,
    /// The caller disconnected before the response. The agent counts a timeout if it had waited unusually long.
    CallerLeft,
    /// The caller disconnected or stopped while it was sending the request.
    UploadCancelled,
    /// The proxy answered without calling the service.
    NotForwarded,
}

impl Attempt {
    /// Classifies a line that has only the status sent to the caller. 499 is nginx's mark for a caller that left, and 0
    /// is that of Envoy and Caddy.
    pub fn of_status(status: u16) -> Self {
        match status {
            0 | 499 => Self::CallerLeft,
            504 => Self::TimedOut,
            _ => Self::Http(status),
        }
    }

    /// Classifies one entry of nginx's `$upstream_status`, which is `None` for `-`. nginx writes 502 or 504 there when
    /// the service does not respond, and then has no `$upstream_header_time`.
    pub fn of_nginx(status: Option<u16>, has_header_time: bool) -> Self {
        match (status, has_header_time) {
            (None, _) => Self::CallerLeft,
            (Some(502), false) => Self::ConnectFailed,
            (Some(504), false) => Self::TimedOut,
            (Some(status), _) => Self::Http(status),
        }
    }

    /// Classifies Envoy's response code, gRPC status and comma-separated response flags.
    pub fn of_envoy(status: u16, grpc: Option<u16>, flags: &str) -> Self {
        let has = |any: &[&str]| flags.split(',').any(|flag| any.contains(&flag));
        let has_caller_left = has(&["DC", "DR", "DPE"]);
        // Envoy logs UNKNOWN for a gRPC stream that ended without a status.
        let grpc = grpc.filter(|code| *code != GRPC_UNKNOWN || !(has_caller_left || has(&["SI"])));
        // The flags of earlier attempts remain, so they decide only where Envoy may have made the status itself.
        let may_be_local = grpc.map_or(matches!(status, 0 | 408 | 502..=504), |code| matches!(code, 4 | 13 | 14));
        let is_error = grpc.map_or(!(100..400).contains(&status), |code| code != 0);
        if may_be_local && has(&["UT", "SI", "DT", "UMSDR"]) {
            Self::TimedOut
        } else if may_be_local && has(&["UF", "UC", "UR", "LR", "UPE"]) {
            Self::ConnectFailed
        } else if is_error && has(&["UAEX", "NR", "NC", "RL", "RLSE", "FI", "UO", "IH", "OM", "DO", "UDO"]) {
            Self::NotForwarded
        } else if status == 0 {
            Self::CallerLeft
        } else {
            grpc.map_or(Self::Http(status), Self::Grpc)
        }
    }

    /// Classifies HAProxy's status and termination state, such as `sH--`. `status` is `None` in TCP mode, and where
    /// HAProxy logs -1. The first letter of the state names who ended the session, and the second in which phase.
    pub fn of_haproxy(status: Option<u16>, termination: &str) -> Self {
        let mut letters = termination.chars();
        match (letters.next().unwrap_or('-'), letters.next().unwrap_or('-')) {
            (_, 'R' | 'T') | ('L' | 'R' | 'I' | 'K', 'Q' | 'C' | 'H') | ('P', 'Q' | 'C') => Self::NotForwarded,
            ('C' | 'c', 'Q' | 'C' | 'H') => Self::CallerLeft,
            ('s', 'Q' | 'H') => Self::TimedOut,
            (_, 'Q' | 'C' | 'H') => Self::ConnectFailed,
            _ => status.map_or(Self::Connected, Self::Http),
        }
    }

    /// Returns what a client library would have reported.
    pub fn report(self) -> CallReport {
        self.report_with(&HeaderMap::new())
    }

    /// Like [`Self::report`], for a response with these headers.
    pub fn report_with(self, headers: &HeaderMap) -> CallReport {
        match self {
            Self::Http(status) => StatusCode::from_u16(status)
                .map_or_else(|_invalid| CallReport::of(Outcome::Ignored), |status| http_answer(status, headers)),
            Self::Grpc(code) => grpc_answer(code),
            Self::Connected => CallReport::success(),
            Self::ConnectFailed => CallReport::failure("connect"),
            Self::TimedOut => CallReport::of(Outcome::Timeout),
            Self::CallerLeft => CallReport::of(Outcome::Abandoned),
            Self::UploadCancelled | Self::NotForwarded => CallReport::of(Outcome::Cancelled),
        }
    }
}

const GRPC_UNKNOWN: u16 = 2;
