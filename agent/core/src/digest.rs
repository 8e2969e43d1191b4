//! What agents send each other: a small failure digest per service, and a status per host.
//!
//! Both carry ages and counts, never timestamps, so that two machines need not share a clock; each host that relays or
//! stores one adds the time it held it. Hosts publish digests only for services that are not plainly healthy. A report
//! leaves out failures that were the host's own fault: those say nothing about the service.
//!
//! Only the newest digest per host and service counts, by incarnation and then by sequence, on any channel. So delay,
//! duplicates and reordering converge.

use std::sync::Arc;
use std::time::Duration;

use super::breaker::state::StateKind;
use super::calls::spans::{SPANS, Span, Spans};
use super::name::{HostId, ServiceName};
use super::policy::Rate;
use super::recovery::probes::Probes;
use super::recovery::ramp::Delays;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerReport {
    pub host: HostId,
    pub incarnation: u64,
    /// The digest's age on arrival.
    pub age: Duration,
    pub digest: FailureDigest,
}

/// One agent's report on one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureDigest {
    pub service: ServiceName,
    /// Increases with every digest of an incarnation.
    pub sequence: u64,
    /// What the agent does with calls to the service.
    pub state: StateKind,
    /// How long it had been in that state when the digest was made.
    pub age: Duration,
    /// Calls in the window of its own breaker. An opening has no window: there these are the calls of the longest span
    /// that `spans` leaves out, such as probes. No release judges by them.
    pub total: u64,
    /// Failed ones of these, less those that were the host's own fault.
    pub failed: u64,
    pub flags: Flags,
    /// The host's own calls in the seven trailing spans. Nested: a longer span has at least as many of both.
    pub spans: Spans,
    /// The opening it is in, or has lately left by closing.
    pub participation: Option<Participation>,
    /// Acquires per 1,000 s, counted while calls may be refused.
    pub demand: u32,
    /// Its ramp, if it is ramping.
    pub ramp: Option<Box<RampStatus>>,
}

/// A host's progress in a ramp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RampStatus {
    /// The share of calls admitted.
    pub share: Rate,
    /// The delays and failures of its calls in the last quarter of a second.
    pub seen: Delays,
    /// Its estimate of the latency without a queue.
    pub baseline: Duration,
}

/// Further facts about a host and a service. Only `standing` counts as a vote for a trip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// Its own breaker is Open, by the service's failures.
    pub tripped: bool,
    /// The host is an outlier, so its evidence is excluded.
    pub outlier: bool,
    /// The host hears fewer than half of the others.
    pub isolated: bool,
    /// The host joins nothing: it only testifies.
    pub advisory: bool,
    /// A client on the host asked for the service in the last ten seconds.
    pub wanted: bool,
    /// The host refuses calls, and the service has asked it to wait.
    pub waiting: bool,
    /// The host limits its calls, because its own are overdue.
    pub overdue: bool,
    /// The host has entered a ramp without a trip, and the overload lasts. In Closed, it sees a queue that may be its own.
    pub overloaded: bool,
    /// The host's failures are quick, and its successes have not stopped for long.
    pub tolerating: bool,
    /// The service has just cleared the calls of a freeze at its usual speed. Never set beside `tolerating`.
    pub thawed: bool,
}

/// A host's stay in an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Participation {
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
    /// It was left by closing; still reported for a while, so that others can count its probes.
    Closed,
}

/// A host's report on itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostStatus {
    /// The failure domain it is in.
    pub zone: Option<Arc<str>>,
    /// How often it calls its busiest services, in calls per 1,000 seconds, coarse; at most [`RATES_MAX`].
    pub rates: Vec<(ServiceName, u32)>,
    /// Its calls fail where others' succeed.
    pub outlier: bool,
    /// It hears fewer than half of the cluster.
    pub isolated: bool,
}

/// What membership says of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostView {
    pub host: HostId,
    /// [`ANY_LIFE`] if the member list was supplied from outside and has no incarnations.
    pub incarnation: u64,
    /// The time since its last message was processed, or since it became known.
    pub last_contact: Duration,
    pub liveness: Liveness,
}

/// Whether a peer is heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// A message from it was processed recently.
    Live,
    /// No message was processed for a while.
    Silent,
    /// It announced its departure.
    Left,
}

/// A digest that is pushed to peers at once, besides being published on the state plane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    pub urgency: Urgency,
    pub digest: FailureDigest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// An opening is always sent. A probe's claim or result is sent while the budget lasts.
    Trip,
    /// A second consecutive failure: sent while the budget lasts.
    Failing,
    /// A single failure: sent to all within a small cluster-wide budget, otherwise to a few hosts that all agree on.
    Lone,
    /// A ramp report: sent to a few random peers, which do not relay it.
    Poll,
}

impl Participation {
    /// Whether calls are refused or probed because of it: it has not been closed.
    pub fn is_in(&self) -> bool {
        self.phase != Phase::Closed
    }
}

impl FailureDigest {
    /// Whether it differs from `before` only in higher ages and in its sequence number.
    pub fn is_only_older_than(&self, before: &Self) -> bool {
        let participations = match (before.participation, self.participation) {
            (Some(before), Some(after)) => {
                before.age <= after.age && before == Participation { age: before.age, ..after }
            }
            (before, after) => before == after,
        };
        let aged = FailureDigest {
            age: before.age,
            sequence: before.sequence,
            participation: before.participation,
            ..self.clone()
        };
        participations && before.age <= self.age && *before == aged
    }

    /// Returns the spans to show. In an opening, the longest also has the calls that are not judged.
    pub fn shown_spans(&self) -> Spans {
        let mut spans = self.spans;
        if self.participation.is_some_and(|participation| participation.is_in()) {
            let [calls, failed] = [self.total, self.failed].map(|count| u32::try_from(count).unwrap_or(u32::MAX));
            spans[SPANS - 1] = spans[SPANS - 1] + Span { calls, failed };
        }
        spans
    }

    /// Returns an empty digest with this state.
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
            participation: None,
            demand: 0,
            ramp: None,
        }
    }
}

/// The incarnation of a host that is known only by name. It matches any incarnation.
pub const ANY_LIFE: u64 = 0;

/// Most rates that a host publishes: they must fit in 1.5 KB.
pub const RATES_MAX: usize = 200;
