//! The events that a watcher receives: every breaker transition and every step of an opening.
//!
//! Each host reports its own part in an opening. Probes are the host's, but opening numbers are the cluster's, so that
//! the streams of several hosts can be merged. The entry event carries the full judgement, which is not available
//! later. Since version 8 of the protocol, the agent also keeps recent events for reading afterwards.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::{Deploy, Evidence, JudgementStatus, LimitExceeded, Reason, State};

/// What a watcher is told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A breaker changed its state.
    Transition {
        /// The service.
        service: String,
        /// The state it left.
        from: State,
        /// The state it entered.
        to: State,
        /// Why.
        reason: Reason,
        /// Milliseconds until calls may be tried again, where that is a matter of time.
        retry_after_ms: Option<u64>,
    },
    /// A breaker that only measures has crossed a condition that would have tripped it.
    Exceeded {
        /// The service.
        service: String,
        /// The condition.
        reason: Reason,
    },
    /// The watcher read too slowly and missed events.
    Missed {
        /// How many.
        events: u64,
    },
    /// Something happened to an opening of a service, or in it. Where that changes what is done with calls, a
    /// [`Event::Transition`] follows.
    Opening {
        /// The service.
        service: String,
        /// The number of the opening.
        number: u64,
        /// What happened to it, or in it.
        step: OpeningStep,
    },
    /// A service that comes back is let have another share of its calls.
    Share {
        /// The service.
        service: String,
        /// The share, in parts per million.
        share_ppm: u32,
        /// Why.
        why: ShareChange,
    },
    /// Calls to a service take longer than usual, or fail more; or no longer. Since version 10.
    Warning {
        /// The service.
        service: String,
        /// The service that began it: this one, or one that it waits for.
        first_cause: String,
        /// Whether they fail; else they are slow.
        failing: bool,
        /// Whether that is over.
        over: bool,
    },
    /// Calls to a service take longer than its policy says. [`Event::Warning`] says when that is over. Since version 11.
    TooSlow {
        /// The service.
        service: String,
        /// The service that began it: this one, or one that it waits for.
        first_cause: String,
        /// By how much.
        exceeded: LimitExceeded,
    },
    /// A service is being deployed. Since version 11.
    Deploy {
        /// The service.
        service: String,
        /// Who said so, and for how long.
        deploy: Deploy,
    },
}

impl Event {
    /// The version of the protocol that brought it.
    #[must_use]
    pub fn since_version(&self) -> u16 {
        match self {
            Self::TooSlow { .. } | Self::Deploy { .. } => 11,
            Self::Warning { .. } => 10,
            Self::Transition { .. }
            | Self::Exceeded { .. }
            | Self::Missed { .. }
            | Self::Opening { .. }
            | Self::Share { .. } => 6,
        }
    }
}

/// Why a service has another share of its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ShareChange {
    /// It bore the calls it had, or there were none to judge by for too long.
    Borne,
    /// They took longer than it takes without load.
    Delay,
    /// They failed, or did not come back.
    Failures,
}

/// A step of this host in an opening.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum OpeningStep {
    /// The host entered it.
    Entered {
        /// What brought it there.
        how: Entry,
        /// The opening it was in before.
        from: Option<u64>,
        /// Whose evidence that was: [`Evidence::Cluster`] or [`Evidence::Hearsay`].
        evidence: Evidence,
        /// What was judged then.
        judged: JudgementStatus,
    },
    /// The host would have entered it, but too many of its services are refused on the word of peers alone.
    Capped {
        /// Services so refused.
        refused: u64,
        /// Services the host uses.
        used: u64,
    },
    /// The time in Open is over: claimed probes may go.
    HalfOpen,
    /// A probe was claimed here, and goes from here.
    ProbeClaimed {
        /// Its number in the opening.
        probe: u32,
    },
    /// A probe of this host came back.
    ProbeOver {
        /// Its number in the opening.
        probe: u32,
        /// Whether it succeeded.
        good: bool,
    },
    /// The host left it.
    Left {
        /// Why.
        reason: Reason,
    },
}

/// What brought a host into an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// It judged for itself and was the first it knows of.
    Started,
    /// It judged for itself; others were there before.
    Joined,
    /// Most of the others are there.
    Adopted,
}

/// The position of an event in an agent's history. Written `LIFE-NUMBER`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventId {
    /// The agent's incarnation when it started.
    pub life: u64,
    /// The event's number since that start, from 1.
    pub number: u64,
}

/// Something that has happened.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordedEvent {
    /// Its id.
    pub id: EventId,
    /// Milliseconds since then.
    pub ago_ms: u64,
    /// What it was.
    pub event: Event,
}

/// A page of what has happened, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EventsPage {
    /// The events.
    pub events: Vec<RecordedEvent>,
    /// Events that were asked for and are no longer kept.
    pub missed: u64,
    /// The last event examined: the cursor for the next page.
    pub upto: EventId,
    /// Whether there are more to read at once.
    pub more: bool,
}

impl RecordedEvent {
    /// When it happened, if the clock shows `now`.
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
