//! The events that a watcher receives: every breaker transition and every step of a cluster-wide trip (`Opening`).
//!
//! Each host reports its own participation in a cluster trip. Probes are the host's, but the trips' numbers are the
//! cluster's, so that the streams of several hosts can be merged. The entry event carries the full evaluation of the
//! trip condition, which is not available later. The agent also keeps recent events
//! for reading afterwards.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::{DRILL, Deploy, Evidence, JudgementStatus, LimitExceeded, Reason, State};

/// An event of the agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A breaker changed state.
    Transition {
        /// The name of the service.
        service: String,
        /// The previous state.
        from: State,
        /// The new state.
        to: State,
        /// The reason for the change.
        reason: Reason,
        /// Milliseconds until calls may be retried; `null` if there is no set time.
        retry_after_ms: Option<u64>,
    },
    /// A limit was exceeded without a change of state. With the code `pool_full`, `calls_overdue`, `max_concurrent`,
    /// `rate_limited`, `permits_out`, `unconfirmed`, `waiting_turn`, `application_breaker` or `drill`, calls are
    /// rejected until an event with the code `limit_over`. With the code `outlier`, an instance is an outlier until an
    /// event with the code `outlier_over`. With any other code, a metrics-only breaker met a condition that would have
    /// tripped it.
    Exceeded {
        /// The name of the service, or `SERVICE/INSTANCE` for an outlier.
        service: String,
        /// The condition.
        reason: Reason,
    },
    /// The subscriber read too slowly and missed events.
    Missed {
        /// The number of events missed.
        events: u64,
    },
    /// This host took a step in a cluster-wide trip, which the protocol calls an opening. If the step changes the
    /// breaker's state, a `transition` event follows.
    Opening {
        /// The name of the service.
        service: String,
        /// The number of the cluster-wide trip.
        number: u64,
        /// The step.
        step: OpeningStep,
    },
    /// The ramp of a recovering service changed the share of calls that it allows.
    Share {
        /// The name of the service.
        service: String,
        /// The new share, in parts per million.
        share_ppm: u32,
        /// The reason for the change.
        why: ShareChange,
    },
    /// A warning about a service's latency or failure rate began or ended.
    Warning {
        /// The name of the service.
        service: String,
        /// The service where the problem began: this one, or one of its dependencies.
        first_cause: String,
        /// `true` if the warning is about the failure rate; `false` if it is about latency.
        failing: bool,
        /// Whether the warning has ended.
        over: bool,
    },
    /// A service exceeded a latency limit of its policy. A `warning` event marks the end.
    TooSlow {
        /// The name of the service.
        service: String,
        /// The service where the problem began: this one, or one of its dependencies.
        first_cause: String,
        /// The limit and the measured latency.
        exceeded: LimitExceeded,
    },
    /// A deploy of a service was announced.
    Deploy {
        /// The name of the service.
        service: String,
        /// Who announced the deploy, and when it ends.
        deploy: Deploy,
    },
}

/// The reason code of the event which says that a limit has stopped rejecting calls.
pub const LIMIT_OVER: &str = "limit_over";

/// The reason code of the event which says that an instance has become an outlier.
pub const OUTLIER: &str = "outlier";

/// The reason code of the event which says that an instance is no longer an outlier.
pub const OUTLIER_OVER: &str = "outlier_over";

const LIMIT_CODES: [&str; 10] = [
    "pool_full",
    "calls_overdue",
    "max_concurrent",
    "rate_limited",
    "permits_out",
    "unconfirmed",
    "waiting_turn",
    "application_breaker",
    DRILL,
    LIMIT_OVER,
];

impl Event {
    /// Returns the service that the event concerns, if any.
    #[must_use]
    pub fn service(&self) -> Option<&str> {
        match self {
            Self::Transition { service, .. }
            | Self::Exceeded { service, .. }
            | Self::Opening { service, .. }
            | Self::Share { service, .. }
            | Self::Warning { service, .. }
            | Self::TooSlow { service, .. }
            | Self::Deploy { service, .. } => Some(service),
            Self::Missed { .. } => None,
        }
    }

    /// Returns whether the event concerns this service, or an outlier among its instances.
    #[must_use]
    pub fn concerns(&self, service: &str) -> bool {
        let is_of_instance = |name: &str| name.rsplit_once('/').is_some_and(|(parent, _)| parent == service);
        self.service().is_some_and(|name| name == service || self.is_of_outlier() && is_of_instance(name))
    }

    /// Returns whether the event says that an instance has become an outlier, or is no longer one.
    #[must_use]
    pub fn is_of_outlier(&self) -> bool {
        matches!(self, Self::Exceeded { reason, .. } if [OUTLIER, OUTLIER_OVER].contains(&reason.code.as_str()))
    }

    /// Returns whether the event says that a limit or a drill has begun to reject calls, or has stopped.
    #[must_use]
    pub fn is_of_limit(&self) -> bool {
        matches!(self, Self::Exceeded { reason, .. } if LIMIT_CODES.contains(&reason.code.as_str()))
    }
}

/// Why a ramp changed the share of calls that it allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ShareChange {
    /// Increased: the service handled its traffic, or there were no calls to measure for too long.
    Borne,
    /// Reduced: latency rose above the baseline.
    Delay,
    /// Reduced: calls failed or got no response.
    Failures,
}

/// A step of this host in a cluster-wide trip, which the protocol calls an opening.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum OpeningStep {
    /// The host entered the trip.
    Entered {
        /// How the host entered it.
        how: Entry,
        /// The number of the trip that the host was in before, if any.
        from: Option<u64>,
        /// The source of the evidence: `cluster`, or `hearsay` for peer reports alone.
        evidence: Evidence,
        /// The evaluation of the trip condition at that time.
        judged: JudgementStatus,
    },
    /// The host did not enter the trip, because too many of its services are already open on peer reports alone.
    /// Current agents do not send this step.
    Capped {
        /// The number of services that are open on peer reports alone.
        refused: u64,
        /// The number of services that the host uses.
        used: u64,
    },
    /// The wait in the open state has ended, and probes are allowed.
    HalfOpen,
    /// This host claimed a probe, and sends it.
    ProbeClaimed {
        /// The number of the probe within the trip.
        probe: u32,
    },
    /// A probe from this host completed.
    ProbeOver {
        /// The number of the probe within the trip.
        probe: u32,
        /// Whether the probe succeeded.
        good: bool,
    },
    /// The host left the trip.
    Left {
        /// The reason for leaving.
        reason: Reason,
    },
}

/// How a host entered a cluster-wide trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// The host tripped on its own evaluation, and knew of no host that had tripped earlier.
    Started,
    /// The host tripped on its own evaluation, after other hosts.
    Joined,
    /// The host followed its peers, because enough of them were in the trip.
    Adopted,
}

/// The position of an event in an agent's history. Written `LIFE-NUMBER`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventId {
    /// The agent's incarnation number when it started, which identifies this run of the agent.
    pub life: u64,
    /// The event's number since that start, from 1.
    pub number: u64,
}

/// A past event that the agent has recorded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordedEvent {
    /// The ID of the event.
    pub id: EventId,
    /// Milliseconds since the event.
    pub ago_ms: u64,
    /// The event itself.
    pub event: Event,
}

/// A page of recorded events, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EventsPage {
    /// The events.
    pub events: Vec<RecordedEvent>,
    /// The number of requested events that the agent no longer keeps.
    pub missed: u64,
    /// The last event examined: the cursor for the next page.
    pub upto: EventId,
    /// Whether further events are already available after this page.
    pub more: bool,
}

impl RecordedEvent {
    /// Returns the time of the event, given the current time `now`.
    #[must_use]
    pub fn at(&self, now: SystemTime) -> SystemTime {
        now.checked_sub(Duration::from_millis(self.ago_ms)).unwrap_or(SystemTime::UNIX_EPOCH)
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.life, self.number)
    }
}

impl FromStr for EventId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('-').and_then(|(life, number)| Some((life.parse().ok()?, number.parse().ok()?)));
        let (life, number) = parts.ok_or_else(|| format!("{text:?} is not an event ID, such as 1766491200000-17"))?;
        Ok(Self { life, number })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_written() {
        let id = EventId { life: 7, number: u64::MAX };
        assert_eq!(id.to_string().parse(), Ok(id));
        for wrong in ["", "7", "7-", "-7", "7-x", "7-1-2"] {
            assert!(wrong.parse::<EventId>().is_err(), "{wrong}");
        }
    }
}
