//! One agent on one host, as its users meet it: the command line, the daemon's life, its configuration, replays, the
//! client library, and more clients than it takes.
//!
//! Every test starts an agent of its own, in a directory of its own. An ignored test needs root, another program or many
//! seconds.

mod access_logs;
mod advice;
mod answers;
mod balanced_client;
mod blocking;
mod busy;
mod checks;
mod clock;
mod comparison;
mod configuration;
mod crowd;
mod default_pool;
mod denials;
mod earned_retries;
mod errors;
mod http;
mod http_limits;
mod idle_connections;
mod latency;
mod layered;
mod library;
mod lifecycle;
mod manager;
mod memory;
mod metrics;
mod nested;
mod nested_slots;
mod nginx_guard;
mod outcomes;
mod overrides;
mod page;
mod permits;
mod readme;
mod released_files;
mod reload;
mod repeating;
mod replay;
mod request_scopes;
mod runbooks;
mod secrets;
mod served;
mod statuses;
mod verbs;
mod waiting;
mod walk;
mod watching;
mod wrapped;

/// Shared with the measurements, which also assert their bounds on time.
mod scenarios {
    pub(crate) mod agent_loss;
    pub(crate) mod bursts;
    pub(crate) mod commands;
    pub(crate) mod neighbours;
    pub(crate) mod shutdown;
}
