//! Calls that are decided from the agent's page in shared memory, without a request, and reported in batches.

pub(crate) mod budget;
mod earned_retries;
pub(crate) mod entry;
mod failure_run;
pub(crate) mod frame_split;
#[cfg(any(feature = "reqwest", feature = "tower"))]
mod habits;
pub(crate) mod hedging;
pub(crate) mod interleave;
mod lateness;
pub(crate) mod lineage;
pub(crate) mod liveness;
pub(crate) mod long_running;
pub(crate) mod owner;
pub(crate) mod page;
pub(crate) mod page_call;
pub(crate) mod pass;
pub(crate) mod report_batcher;
pub(crate) mod retry_account;
pub(crate) mod samples;
#[cfg(any(feature = "reqwest", feature = "tower"))]
pub(crate) mod stalls;
#[cfg(any(feature = "reqwest", feature = "tower"))]
pub(crate) mod streams;
#[cfg(any(feature = "reqwest", feature = "tower"))]
pub(crate) mod strikes;
pub(crate) mod stripes;
pub(crate) mod system;
pub(crate) mod table;
pub(crate) mod ticks;
pub(crate) mod wait_queue;
