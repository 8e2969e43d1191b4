//! The recovery of a tripped service: first a few `probes` that the cluster shares, then a `ramp` up to all calls.

pub mod opaque_failures;
pub mod probe_history;
pub mod probe_order;
pub mod probe_round;
pub mod probes;
pub mod quota_test;
pub mod ramp;
