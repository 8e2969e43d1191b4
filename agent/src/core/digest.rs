//! What one agent says about one service: a failure digest, small and without a time stamp; and about itself: a host's
//! word.
//!
//! Both carry ages and counts, never moments, so that two machines need not share a clock; whoever passes one on or
//! keeps it adds the time it has had it. Hosts publish digests only for services that are not plainly healthy. Testimony
//! leaves out failures that were the host's own fault: those say nothing about the service.
//!
//! Of each host and service only the newest counts, by incarnation and then by sequence, whichever way it came; so
//! delay, repetition and disorder end in the same knowledge.

use std::sync::Arc;
use std::time::Duration;

use super::breaker::state::StateKind;
use super::calls::spans::Spans;
use super::name::{HostId, ServiceName};
use super::policy::Rate;
use super::recovery::probes::Probes;
use super::recovery::ramp::Delays;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Testimony {
    pub host: HostId,
    /// The life of its agent.
    pub incarnation: u64,
    /// How long ago, when this reached us, the digest was made.
    pub age: Duration,
    pub digest: FailureDigest,
}

/// One agent's word on one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureDigest {
    pub service: ServiceName,
    /// Its number among all digests of that life of the agent: a newer one has a higher.
    pub sequence: u64,
    /// What the agent does with calls to the service.
    pub state: StateKind,
    /// How long it had been in that state when the digest was made.
    pub age: Duration,
    /// Calls in the window of its own breaker.
    pub total: u64,
    /// Failed ones of these, less those that were the host's own fault.
    pub failed: u64,
    /// What else there is to know.
    pub flags: Flags,
    /// The host's own calls in the seven trailing spans. Nested: a longer span has at least as many of both.
    pub spans: Spans,
    /// The opening it is in, or has lately left by closing.
    pub stay: Option<Stay>,
    /// Calls per 1,000 s that are wanted there, while they may be refused.
    pub demand: u32,
    /// How it comes back, if it does by a share of the calls.
    pub ramp: Option<Box<RampStatus>>,
}

/// A host's place in a ramp, and what its calls met there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RampStatus {
    /// The share that goes.
    pub share: Rate,
    /// What its calls met in the last quarter of a second, of those granted since its last cut.
    pub seen: Delays,
    /// How long a call takes when there is no queue, as far as it knows.
    pub usual: Duration,
}

/// What else there is to know of a host and a service. None of it is a vote, but for `standing`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// Its own breaker is Open, by the service's failures.
    pub standing: bool,
    /// The host is sick: it counts nowhere.
    pub sick: bool,
    /// The host hears fewer than half of the others.
    pub deaf: bool,
    /// The host joins nothing: it only testifies.
    pub advisory: bool,
    /// Somebody on the host asked for the service in the last ten seconds.
    pub wanted: bool,
}

/// A host's stay in an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stay {
    pub number: u64,
    pub phase: Phase,
    /// How long it had been in that phase when the digest was made.
    pub age: Duration,
    /// What it knows of the probes of this opening.
    pub probes: Probes,
}

/// How far a stay in an opening has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Calls are refused.
    Open,
    /// Claimed probes go.
    HalfOpen,
    /// It was left by closing; said for a while, so that others can count its probes.
    Closed,
}

/// What a host says of itself, whatever the service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostStatus {
    /// The failure domain it is in.
    pub zone: Option<Arc<str>>,
    /// How often it calls its busiest services, in calls per 1,000 seconds, coarse; at most [`RATES_MAX`].
    pub rates: Vec<(ServiceName, u32)>,
    /// It is sick.
    pub sick: bool,
    /// It is deaf.
    pub deaf: bool,
}

/// What membership says of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostView {
    pub host: HostId,
    /// The life of its agent; [`ANY_LIFE`] where membership was given and nobody counts them.
    pub incarnation: u64,
    /// How long ago something from it was processed, or since when it is known.
    pub heard: Duration,
    pub liveness: Liveness,
}

/// Whether a peer is heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// Something from it was processed lately.
    Live,
    /// Nothing was, for a while.
    Silent,
    /// It said goodbye.
    Left,
}

/// News for peers, to go out beside the publishing of states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    pub urgency: Urgency,
    pub digest: FailureDigest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// An opening: always goes. Or a claim or a verdict of a probe: goes unless the budget is used up.
    Opening,
    /// A second failure in a row: goes unless the budget is used up.
    Failing,
    /// A lone failure: goes to all as a small budget of the whole cluster allows, else to a few who are the same for all.
    Lone,
    /// What was met in a ramp: a poll, told to a few drawn at random, who keep it to themselves.
    Poll,
}

impl Stay {
    /// Whether calls are refused or probed because of it: it has not been closed.
    pub fn is_in(&self) -> bool {
        self.phase != Phase::Closed
    }
}

impl FailureDigest {
    /// A digest that says nothing but a state.
    pub fn of(service: ServiceName, state: StateKind) -> Self {
        Self {
            service,
            sequence: 0,
            state,
            age: Duration::ZERO,
            total: 0,
            failed: 0,
            flags: Flags::default(),
            spans: Spans::default(),
            stay: None,
            demand: 0,
            ramp: None,
        }
    }
}

/// The incarnation of a host that is known by name alone: whatever life it speaks in, it is that host.
pub const ANY_LIFE: u64 = 0;

/// Most services whose rates a host tells: what 1.5 KB hold.
pub const RATES_MAX: usize = 200;
