//! Several agents on loopback, with and without keys: shared knowledge, crashes, foreign datagrams and recovery.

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
mod recovery;
mod recursive_overrides;
mod reduced_instances;
mod rejections;
mod replacement;
mod totals;
mod views;
mod warnings;
