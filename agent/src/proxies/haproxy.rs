//! HAProxy: answers its agent checks, and reads from its statistics how calls went.
//!
//! `checks` accepts the connections, `weights` decides the share of calls, and `line` formats the reply. `statistics`
//! reads HAProxy's counters once a second, `counters` derives the calls between two readings, and `interleave`
//! puts them in sequence. `sessions` tells uploads from calls that wait for the server.
//!
//! **Invariant:** the agent never says `ready`, `drain` or `maint`. Those words set what an operator sets at HAProxy's own
//! socket, and each check would undo it.

mod checks;
mod counters;
mod interleave;
mod line;
mod sessions;
mod statistics;
mod weights;

pub(super) use checks::answer_checks;
pub(super) use statistics::learn;
pub use {
    checks::service as checked_service, sessions::Sessions as HaproxySessions, statistics::ask as haproxy_statistics,
};
