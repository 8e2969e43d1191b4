//! The messages of the line protocol, which `agent/docs/internals/lines.md` specifies.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::instances::{Lookup, SecondAttempt, Weights};
use breaker_client::wire::waiting::WaitReport;
use breaker_client::wire::workers::{Limits, PoolReport};
use breaker_client::wire::{Failure, FallbackRule, Purpose, Rejection, Retry};
use tokio::sync::{Notify, oneshot};

use super::Choices;
use crate::core::calls::progress::Progress;
use crate::core::outcome::Call;

/// One turn of a connection. The replies include every decision that has changed since the last turn.
#[derive(Debug)]
pub struct LineExchange {
    pub requests: Vec<LineRequest>,
    pub is_heartbeat_due: bool,
    /// Wakes the session for another turn. A client that does not read therefore has no queue of decisions.
    pub changed: Arc<Notify>,
    pub replies: oneshot::Sender<Vec<LineReply>>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum LineRequest {
    Caller {
        name: String,
    },
    Serves {
        service: String,
    },
    /// `sampled_ppm` is the share that has already selected the call, or zero.
    Acquire {
        service: String,
        sampled_ppm: u32,
        wait_us: u64,
        is_lifted: bool,
        /// The permit of an outer guard, whose slot the call may borrow.
        held: Option<Ticket>,
        progress: Progress,
    },
    /// Keeps a permit's slot taken after its report, until it is released.
    Hold(Option<Ticket>),
    Release(Option<Ticket>),
    SecondAttempt(SecondAttempt),
    Waiting(WaitReport),
    /// Subscribes without a call.
    Watch {
        service: String,
    },
    Report {
        service: String,
        ticket: Option<Ticket>,
        call: Call,
    },
    /// A run of successes, with the durations of some of them.
    Succeeded {
        service: String,
        ticket: Option<Ticket>,
        calls: u32,
        durations_us: Vec<u64>,
    },
    Used {
        service: String,
        counts: UsedCounts,
    },
    Pool(PoolReport),
    Choices(Choices),
    Lookup(Lookup),
    /// The process begins a test of an instance.
    Testing {
        service: String,
        instance: String,
    },
    /// The process's own scheduler has just been late by this time.
    Lag(Duration),
    /// The application has a breaker of its own under this name.
    Claim {
        service: String,
        application: String,
    },
    /// The state of that breaker, and its rejections since the last report.
    OwnBreaker {
        service: String,
        is_rejecting: bool,
        rejected: u32,
    },
    Sync,
}

/// What a client has decided by itself since its last batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsedCounts {
    pub allowed: u32,
    pub rejected: u32,
    pub in_flight: u32,
    pub fallbacks: u32,
    pub answered: u32,
    pub uses_policy: bool,
    /// The parts of `fallbacks` and `answered` that were the policy's.
    pub policy_tried: u32,
    pub policy_answered: u32,
}

#[derive(Debug, PartialEq, Eq)]
pub enum LineReply {
    /// `permit` is the purpose of the permit that calls need. `rejection` is for the calls outside of the share.
    Decision {
        service: Arc<str>,
        terms: Terms,
        permit: Option<Purpose>,
        times_all: bool,
        rejection: Box<Rejection>,
        role: AgentRole,
    },
    Fallback {
        service: Arc<str>,
        rule: FallbackRule,
        /// The errors that the policy lists, for a cache.
        listed: Vec<String>,
    },
    Forget {
        service: Arc<str>,
    },
    Granted {
        wait_us: u64,
        terms: Terms,
    },
    Rejected {
        wait_us: u64,
        rejection: Box<Rejection>,
    },
    Error(Failure),
    Limits(Limits),
    Weights(Weights),
    Synced,
    Heartbeat,
}

/// Tells an application with a circuit breaker of its own how far the agent replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgentRole {
    /// Whether the configuration has an entry for the service.
    pub has_entry: bool,
    pub enforced_ppm: u32,
}

/// How a call is made and reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    pub ticket: Option<Ticket>,
    pub share_ppm: u32,
    pub timeout_us: Option<u64>,
    pub retry: Retry,
}

/// Says what has allowed a call. Clients return it with the outcome, and never read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// Identifies the run of the agent and the connection.
    pub issuer: u64,
    pub is_permit: bool,
    /// The permit's ID, or the decision's generation.
    pub number: u64,
}
