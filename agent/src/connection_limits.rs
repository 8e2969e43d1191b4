//! Divides the process's limit of open files between the kinds of connection.
//!
//! An agent without a free descriptor can neither refuse a client, which then waits, nor reload or save. So each kind has a
//! limit of its own, and together they leave room for the agent's files.

use crate::socket::server::{CONNECTIONS_MAX, KEPT_FOR_ROOT};

/// The most connections of each kind at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// On the agent's socket. Root has [`KEPT_FOR_ROOT`] more.
    pub clients: usize,
    /// Running health checks.
    pub pings: usize,
    /// HAProxy's agent checks.
    pub agent_checks: usize,
    /// On both HTTP listeners together.
    pub http: usize,
}

impl ConnectionLimits {
    /// The limits where files are plentiful. With the default timeout, 256 concurrent pings reach 2,000 dead services in half
    /// the default interval. An agent check takes well under a millisecond, so only silent connections make others wait.
    pub const FULL: Self =
        Self { clients: CONNECTIONS_MAX, pings: 256, agent_checks: 256, http: 2 * crate::http::CONNECTIONS_MAX };

    /// Returns the limits of an agent that may open this many more files. Clients get the most, because they keep their
    /// connections, whereas checks wait for their turn and HTTP closes idle connections.
    pub fn within(files: usize) -> Self {
        let spare = files.saturating_sub(OWN_FILES + KEPT_FOR_ROOT);
        let sixteenths = |count: usize, most: usize| (spare / 16 * count).clamp(count.min(2), most);
        let clients = sixteenths(11, Self::FULL.clients);
        let (pings, agent_checks) = (sixteenths(1, Self::FULL.pings), sixteenths(1, Self::FULL.agent_checks));
        let http = spare.saturating_sub(clients + pings + agent_checks).clamp(4, Self::FULL.http);
        Self { clients, pings, agent_checks, http }
    }
}

/// Listeners, locks, the state file and the runtime's descriptors, and those that are open for a moment: for a reload, a
/// save, a lookup, a new process or a refusal.
const OWN_FILES: usize = 40;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_connections_together_leave_the_agent_its_own_files() {
        for files in (88..40_000).chain([usize::MAX]) {
            let ConnectionLimits { clients, pings, agent_checks, http } = ConnectionLimits::within(files);
            assert!(clients + KEPT_FOR_ROOT + pings + agent_checks + http + OWN_FILES <= files, "{files}");
        }
    }

    #[test]
    fn each_kind_keeps_a_connection_and_plentiful_files_limit_none() {
        assert_eq!(ConnectionLimits::within(0), ConnectionLimits { clients: 2, pings: 1, agent_checks: 1, http: 4 });
        assert_eq!(ConnectionLimits::within(32_000), ConnectionLimits::FULL);
    }
}
