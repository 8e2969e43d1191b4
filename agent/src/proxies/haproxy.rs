//! HAProxy: answers its agent checks, and reads from its statistics how calls went.
//!
//! `checks` accepts the connections, `weights` decides the share of calls, and `line` formats the reply. `statistics`
//! reads HAProxy's counters once a second, `counters` derives the calls between two readings, and `interleave`
//! puts them in sequence. `sessions` tells uploads from calls that wait for the server, and `latency` derives recent
//! response times.
//!
//! **Invariant:** the agent never says `ready`, `drain` or `maint`. Those words set what an operator sets at HAProxy's own
//! socket, and each check would undo it.
//!
//! Weights are relative, so the rules of `docs/haproxy.md` take a service's share from its server in the backend
//! `breakerd`. They follow the site's logins and redirects, and leave `nbsrv` unchanged. The check of the server
//! `agent` ends rejections 2 s after the agent dies, or 4 s after it hangs. Its `rise 4` lets a restarted agent update
//! all servers first.
//!
//! While waiting calls are overdue, the reply is `down` without a trip, except for about one probe a second. The first
//! answer restores the weight. Their baseline is HAProxy's average response time, and established streams and TCP
//! sessions never count as waiting. Queues and peers' overdue calls do not lower the weight, but a ramp that
//! applications or peers start lowers it at once.
//!
//! HAProxy's calls count as those of the agent's own user.
//!
//! When a server dies and calls queue at the others, the agent gives the dead server calls back. It recognizes the
//! queue once a healthy server's mean latency has risen in three readings, or once the queue makes calls time out. If
//! those timeouts have tripped the service, its traffic returns at once, without the steps of `weights`. With
//! `maxconn`, a few calls can still get a 503 after the repair, until the repaired server has its weight back.
//!
//! A call that hangs counts against its server within 2 s, because the list of sessions shows it. The agent has no such
//! list if the socket has `level user`, or HAProxy has 1,000 sessions or more. The call then counts only when it ends.
//!
//! The agent reads the statistics of at most 10,000 servers and backends.

mod checks;
mod counters;
mod interleave;
mod latency;
mod line;
mod sessions;
mod statistics;
mod weights;

pub(super) use checks::answer_checks;
pub(super) use statistics::learn;
pub use {
    checks::service as checked_service, sessions::Sessions as HaproxySessions, statistics::ask as haproxy_statistics,
};
