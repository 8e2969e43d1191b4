//! Explains why the agent cannot listen on an address.

use std::io::{Error, ErrorKind};
use std::net::SocketAddr;

/// Returns the error with its cause and a remedy. `setting` names where the address is set.
pub(super) fn explain(error: &Error, address: SocketAddr, setting: &str) -> String {
    let advice = match error.kind() {
        ErrorKind::AddrNotAvailable => {
            format!("this host does not have the address {}: set {setting} to one of its own", address.ip())
        }
        ErrorKind::AddrInUse => format!("another agent or program uses it: choose another address with {setting}"),
        ErrorKind::PermissionDenied => format!("this user may not open that port: choose another with {setting}"),
        _ => format!("choose another address with {setting}"),
    };
    format!("{error}; {advice}")
}
