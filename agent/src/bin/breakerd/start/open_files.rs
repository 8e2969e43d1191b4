//! Raises the limit of open files, and derives the limits on connections from it.

use breaker_agent::connection_limits::ConnectionLimits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit as far as the system allows, and returns the connections that then fit.
pub(super) fn connection_limits() -> ConnectionLimits {
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < FILES_WANTED) {
        let most = limit.maximum.map_or(FILES_WANTED, |most| FILES_WANTED.min(most));
        // If this fails, the limits follow the present value.
        setrlimit(Resource::Nofile, Rlimit { current: Some(most), ..limit }).ok();
    }
    let files = getrlimit(Resource::Nofile).current.and_then(|files| files.try_into().ok()).unwrap_or(usize::MAX);
    // The parent may have left descriptors open.
    let open = std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    let limits = ConnectionLimits::within(files.saturating_sub(open));
    if limits.clients < ConnectionLimits::FULL.clients {
        tracing::warn!(
            "the limit of {files} open files leaves room for {} clients and {} HTTP connections; raise the hard limit to \
             {FILES_WANTED} for more",
            limits.clients,
            limits.http
        );
    }
    limits
}

/// Enough for all connections at their highest limits. The systemd unit sets the same number.
const FILES_WANTED: u64 = 32_768;
