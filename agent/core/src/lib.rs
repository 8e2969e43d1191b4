//! The pure half of the agent: the state of each service, and the decisions that follow from it.
//!
//! Everything here is `(state, event, now, rng) -> effects`, and every state can be cloned, compared and printed. Each
//! module imports only those listed before it:
//!
//! 1. `time`, `name`, `fnv`, `switches`, `judgement` and `outcome` are plain values.
//! 2. `policy` configures a service, `calls` and `latency` count and time its calls, `baseline` learns their usual
//!    latency, and `reason` explains its state.
//! 3. `recovery` has the shared probes and the ramp. `backlog` judges calls in flight. `breaker` is the state machine
//!    of one service.
//! 4. `digest` is what hosts send each other, and `members` describes the peers. `rate_limit` divides a limit among
//!    them. `services` stores all tracked services, with their permits and cluster trips.
//! 5. `cluster` pools the reports of peers, and decides when a service enters or leaves a cluster trip.
//! 6. `admission` decides each call. `registry` is the entry point: it routes calls, reports, gossip and time to all
//!    of the above.
//! 7. The features build on these: `proxy`, `checks` (health checks), `warnings` (unusual latency or failures), `drill`
//!    (injected faults), `outage` (incidents and their cost), `instances` (their weights) and `keys` (key rotation).
//!
//! **Invariant:** nothing here imports anything but the standard library, `rand_core` and `thiserror`: no async, no
//! clock, no entropy, no logging, no I/O, no hash map that anything iterates. A test in `tests/` reads the files to
//! make sure.

pub mod admission;
pub mod backlog;
pub mod baseline;
pub mod breaker;
pub mod calls;
pub mod checks;
pub mod cluster;
pub mod digest;
pub mod drill;
pub mod fleet;
pub mod fnv;
pub mod instances;
pub mod judgement;
pub mod keys;
pub mod latency;
pub mod members;
pub mod name;
pub mod outage;
pub mod outcome;
pub mod policy;
pub mod proxy;
pub mod rate_limit;
pub mod reason;
pub mod recovery;
pub mod registry;
pub mod rule;
pub mod services;
pub mod switches;
pub mod time;
pub mod warnings;
