//! Tells a failure of the service from an error that may be a denial, which a cache must not answer.
//!
//! Both count as failures, so this decides nothing about reports. agent/docs/libraries.md has the rule.

use std::error::Error;
use std::io::{self, ErrorKind};

use super::{begins_with, causes, is_connection_error};

/// Returns whether an error without a status or code is the service's, if it gets this `kind`. `None` if nothing says so.
pub(super) fn of_error(error: &(dyn Error + 'static), kind: &str) -> Option<bool> {
    let is_marked = !matches!(kind, "connect" | "error");
    causes(error).find_map(of_cause).or_else(|| (is_marked || is_connection_error(error)).then_some(true))
}

fn of_cause(cause: &(dyn Error + 'static)) -> Option<bool> {
    #[cfg(feature = "reqwest")]
    if super::reqwest_error(cause).is_some_and(|error| error.is_request() || error.is_body()) {
        return Some(true);
    }
    match cause.downcast_ref().map(io::Error::kind) {
        Some(ErrorKind::PermissionDenied) => Some(false),
        Some(ErrorKind::UnexpectedEof | ErrorKind::NotConnected) => Some(true),
        _ => begins_with(cause, &NETWORK).then_some(true),
    }
}

/// The messages of reqwest, hyper, h2, tonic and rustls for a failed transfer. Their error types are not available here.
const NETWORK: [&str; 13] = [
    "error sending request",
    "client error (Connect)",
    "client error (SendRequest)",
    "connection closed",
    "connection error",
    "error reading a body from connection",
    "invalid HTTP ",
    "http2 error",
    "stream error received",
    "transport error",
    "invalid peer certificate",
    "received fatal alert",
    "received corrupt message",
];
