//! The recovery of a tripped service: first a few `probes` that the cluster shares, then a `ramp` up to all calls.
//!
//! With the default policy, the time from a repair to full traffic is at most the sum of the steps that apply:
//!
//! | step | at most |
//! |---|---|
//! | the wait after a local trip | until the next probe (`breaker/early_probes.rs`) |
//! | the wait after a cluster trip | about 2 s with four calling hosts, 10 s with twenty, and a minute in any cluster |
//! | hanging probes | 5 s, or longer for a slow service |
//! | hanging calls | until their timeout or the next trial (`backlog/limit.rs`) |
//! | `Retry-After` | 33 s |
//! | requests with parallel calls | the time in which six requests arrive (`probe_round`) |
//! | the probes | two rejections and three calls |
//! | the ramp, given enough capacity | usually eight stages of 0.3 s or one call, whichever is longer |
//!
//! These bounds hold even if the probes of all other hosts keep failing (`services/own_probes.rs`).

pub mod opaque_failures;
pub mod probe_history;
pub mod probe_order;
pub mod probe_round;
pub mod probes;
pub mod quota_test;
pub mod ramp;
