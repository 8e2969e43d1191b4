//! What hosts do together, against laws and in whole outages.

mod alone;
mod application;
mod busy_callers;
mod caller_shapes;
mod cascades;
mod giving_up;
mod knowledge;
mod load;
mod numbers;
mod operators;
mod outages;
mod outgoing;
mod partial_failures;
mod paths;
mod pools;
mod probing;
mod quick_recovery;
mod ramps;
mod restarts;
mod strategies;
mod stuck_calls;
mod uneven_hosts;
mod uneven_latency;
mod unused;
mod waiting;
mod world;
