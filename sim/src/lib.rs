//! Clusters of breakerd agents in simulated time, each run repeatable from its seed, and many runs side by side.
//!
//! The agents are the real ones, started through `breaker_agent::daemon::run`; what differs from a real host comes in
//! through the seams that function has. A run is named by `scenario::request`, read from YAML by `scenario::file` into
//! the plain data of `plan`, run by `engine` on a network (`fabric`) and judged by its `metric`s and invariants;
//! `outcome` is its result, `trace` what happened, `series` what it looked like. `experiments` plans many runs, and
//! `output` presents results. `capture` writes the scenario of a running cluster.
//!
//! The program adds the command line, and `entropy`, without which a run would not repeat: whatever draws from the
//! operating system is given a seed too.
//!
//! Reports cover the first eight partitions with eight sides each, and plot the twelve worst services and 200 hosts.

pub mod capture;
pub mod cluster;
pub mod describe;
pub mod engine;
pub mod experiments;
pub mod fabric;
pub mod faults;
pub mod host;
pub mod listener;
pub mod memory;
pub mod metric;
pub mod news;
pub mod outcome;
pub mod output;
pub mod partition;
pub mod plan;
pub mod ranking;
pub mod scenario;
pub mod seeds;
pub mod series;
pub mod trace;
pub mod world;
