//! Several agents on loopback, with and without keys: shared knowledge, crashes and foreign datagrams.

mod checks;
mod crash;
mod drills;
mod gossip_death;
mod history;
mod host_keys;
mod keys;
mod membership;
mod namespaces;
mod outage;
mod overrides;
mod rate_limit_views;
mod rate_limits;
mod recording;
mod recursive_overrides;
mod reduced_instances;
mod rejections;
mod replacement;
mod totals;
mod views;
mod warnings;

/// Shared with the measurements, which also assert their bounds on time.
mod scenarios {
    pub(crate) mod crash;
    pub(crate) mod gossip_death;
    pub(crate) mod recording;
}
