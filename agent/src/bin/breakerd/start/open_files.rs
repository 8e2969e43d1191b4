//! Raises the limit of open files, and divides it between HTTP and the rest of the agent.

use breaker_agent::socket::server::CONNECTIONS_MAX;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit to fit all connections, as far as the system allows. The usual 1,024 is too low once the agent's
/// own files are counted, and clients would hang waiting to be accepted.
pub(super) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|now| now >= FILES_WANTED) {
        return;
    }
    let most = limit.maximum.map_or(FILES_WANTED, |most| FILES_WANTED.min(most));
    let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(most), ..limit });
    if raised.is_err() || most < FILES_NEEDED {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(most);
        tracing::warn!(
            limit,
            wanted = FILES_WANTED,
            "cannot raise the open file limit enough for {CONNECTIONS_MAX} connections; fewer are served"
        );
    }
}

/// How many HTTP connections fit beside the agent's other files; `None` if files are not limited.
pub(super) fn left_for_http() -> Option<usize> {
    let limit = getrlimit(Resource::Nofile).current?;
    usize::try_from(limit.saturating_sub(FILES_RESERVED).max(limit / 4)).ok()
}

/// Open files for the socket's connections, and some for the agent itself: sockets, a lock, the log, the runtime's own.
const FILES_NEEDED: u64 = CONNECTIONS_MAX as u64 + 64;

/// Adds health checks, HAProxy's agent checks, and evicted HTTP connections that are not closed yet.
const FILES_RESERVED: u64 = 2_048;

/// Adds both HTTP listeners at their limits. The systemd unit sets the same number.
const FILES_WANTED: u64 = 32_768;

const _: () = assert!(FILES_WANTED >= FILES_RESERVED + 2 * breaker_agent::http::CONNECTIONS_MAX as u64);
