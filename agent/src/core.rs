//! The pure half of the agent: what is true of a service, and what follows.
//!
//! Everything here is `(state, event, now, rng) -> effects`, and every state can be cloned, compared and printed.
//! Read it from the bottom up; each of these knows only those before it:
//!
//! 1. `policy` is what is asked for, `outcome` how a call went, `calls` how calls are counted.
//! 2. `breaker` is one service: its conditions, its states, and the `ramp` by which it comes back.
//! 3. `cluster` is what hosts do together: the `digest` that they tell, the `peers` that are heard, the `evidence` of all, and
//!    the `opening` that follows.
//! 4. `services` are all services of one agent, with their instances, permits and places in openings.
//!
//! Beside them stand `checks` (who pings what), `latency` and `warnings` (how long calls take, and who is slow because of whom),
//! `drill` (calls that fail on purpose, judged apart), and `guards` (what can be switched off to prove that it is needed).
//!
//! **Invariant:** nothing here imports anything but std, `rand_core` and `thiserror`: no async, no clock, no entropy, no logging, no
//! I/O, no hash map that anything iterates. A test in `tests/` reads the files to make sure.

pub mod breaker;
pub mod calls;
pub mod checks;
pub mod cluster;
pub mod digest;
pub mod drill;
pub mod fnv;
pub mod guards;
pub mod judgement;
pub mod latency;
pub mod name;
pub mod outcome;
pub mod policy;
pub mod reason;
pub mod recovery;
pub mod registry;
pub mod services;
pub mod time;
pub mod warnings;
