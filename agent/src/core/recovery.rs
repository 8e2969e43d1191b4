//! How a service comes back: a few `probes` that the cluster shares, then a `ramp` up to all calls.

pub mod probe_history;
pub mod probe_order;
pub mod probes;
pub mod ramp;
