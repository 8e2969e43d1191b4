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
    /// Calls in the window of the host's own breaker. A cluster trip has no window. During one, these are the calls of
    /// the longest span that `spans` leaves out, such as probes. No release decides by them.
    pub total: u64,
    /// The failed calls among `total`, except those that were the host's own fault.
    pub failed: u64,
    pub flags: Flags,
    /// The host's own calls in the seven trailing spans. A longer span has at least as many calls and failures.
    pub spans: Spans,
    /// The cluster trip that the host takes part in, or has recently left by closing.
    pub participation: Option<Participation>,
    /// Acquires per 1,000 s, counted while calls may be rejected.
    pub demand: u32,
    /// The host's ramp, if it is ramping.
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

/// Further facts about a host and a service. Only `tripped` counts as a vote for a trip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// The host's own breaker is Open because of the service's failures.
    pub tripped: bool,
    /// The host is an outlier, so its evidence is excluded.
    pub outlier: bool,
    /// The host hears fewer than half of the others.
    pub isolated: bool,
    /// The host only reports its evidence, and joins no cluster trip.
    pub advisory: bool,
    /// A client on the host asked for the service in the last ten seconds.
    pub wanted: bool,
    /// The host rejects calls, and the service has asked it to wait.
    pub waiting: bool,
    /// The host limits new calls, because its own calls in flight are overdue.
    pub overdue: bool,
    /// The host has entered a ramp without a trip, and the overload continues. In Closed, the flag means that the host
    /// sees a queue, which may be its own.
    pub overloaded: bool,
    /// The host's failures are quick, and its successes have not stopped for long.
    pub tolerating: bool,
    /// The service has just answered the calls of a freeze at its usual speed. Never set together with `tolerating`.
    pub thawed: bool,
}

/// A host's participation in a cluster trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Participation {
    pub number: u64,
    pub phase: Phase,
    /// How long the host had been in that phase when the digest was made.
    pub age: Duration,
    /// What the host knows of this cluster trip's probes.
    pub probes: Probes,
}

/// The phase of a host's participation in a cluster trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Calls are rejected.
    Open,
    /// Calls are rejected, except for the probes that the host has claimed.
    HalfOpen,
    /// The host has left the trip by closing. This is reported for a while, so that peers can count its probes.
    Closed,
}

/// A host's report on itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostStatus {
    /// The host's failure domain.
    pub zone: Option<Arc<str>>,
    /// How often it calls its busiest services, in calls per 1,000 seconds, coarse; at most [`RATES_MAX`].
    pub rates: Vec<(ServiceName, u32)>,
    /// Its calls fail where others' succeed.
    pub outlier: bool,
    /// It hears fewer than half of the cluster.
    pub isolated: bool,
}

/// A peer as the membership protocol sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostView {
    pub host: HostId,
    /// [`ANY_LIFE`] if the member list was supplied from outside and has no incarnations.
    pub incarnation: u64,
    /// The time since its last message was processed, or since it became known.
    pub last_contact: Duration,
    pub liveness: Liveness,
}

/// Whether messages from a peer arrive.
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

/// The priority of an alert, which decides whether and to whom it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// A cluster trip, which is always sent, or a probe's claim or result, which is sent while the budget lasts.
    Trip,
    /// A second consecutive failure: sent while the budget lasts.
    Failing,
    /// A single failure: sent to all within a small cluster-wide budget, otherwise to a few hosts that all agree on.
    Lone,
    /// A ramp report: sent to a few random peers, which do not relay it.
    Poll,
}

impl Participation {
    /// Whether the host is still in the trip, and so rejects calls or probes.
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

    /// Returns the spans to display. In a cluster trip, the longest also includes the calls that no decision uses.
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

/// The maximum number of rates that a host publishes. They must fit in 1.5 KB.
pub const RATES_MAX: usize = 200;
